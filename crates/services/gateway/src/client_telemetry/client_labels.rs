//! What identifies a client to its administrators: its name, software, address and user.

use std::net::IpAddr;

use crate::net::ConnectionInfo;

/// For clients from before Kafka 2.4, which do not name their software.
const UNKNOWN: &str = "unknown";

/// Connections with the same labels most likely belong to one application.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ClientLabels {
    pub(crate) client_id: String,
    pub(crate) address: IpAddr,
    pub(crate) principal: String,
    pub(crate) listener: String,
    pub(crate) software_name: String,
    pub(crate) software_version: String,
}

impl ClientLabels {
    pub(crate) fn of(connection: &ConnectionInfo) -> Self {
        let software = &connection.software;
        ClientLabels {
            client_id: software.client_id().to_owned(),
            address: connection.peer.ip(),
            principal: connection.login.client().principal.as_str().to_owned(),
            listener: connection.listener.name.clone(),
            software_name: software.name().unwrap_or(UNKNOWN).to_owned(),
            software_version: software.version().unwrap_or(UNKNOWN).to_owned(),
        }
    }
}
