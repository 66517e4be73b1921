//! Records the connections that the gateway refuses or closes, and finds the clients that hold the most.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use itertools::Itertools;
use strom_history::ClientEvent;
use strom_proto::v1::ConnectionUsage;
use strom_proto::v1::client_problem::Kind;
use strom_security::quota::QuotaKey;

use super::ClientProblemLog;
use crate::net::{CloseReason, ConnectionInfo, RequestFailure};

const USER_CHARS_MAX: usize = 256;

impl ClientProblemLog {
    /// A limit has refused or delayed a connection. The client id and the value are empty if they are unknown.
    pub(crate) fn record_limit(&self, host: Option<IpAddr>, client_id: &str, key: &str, value: &str) {
        self.add(&ClientEvent {
            kind: Kind::ConnectionLimit,
            client_id,
            operation: key,
            host,
            detail: value,
            ..ClientEvent::default()
        });
    }

    /// `connection` is `None` if the connection has ended before it could send requests.
    pub(crate) fn record_close(
        &self,
        host: IpAddr,
        listener: &str,
        connection: Option<&ConnectionInfo>,
        reason: &CloseReason,
    ) {
        match reason {
            CloseReason::EndOfStream | CloseReason::Io(_) => {
                if let Some(connection) = connection {
                    self.record_if_abandoned(connection);
                }
            }
            CloseReason::TooManyNew => {
                self.record_limit(Some(host), "", QuotaKey::ConnectionCreationRate.name(), "");
            }
            // These are normal, or were recorded with more details.
            CloseReason::Idle
            | CloseReason::Stopped
            | CloseReason::LoginFailed
            | CloseReason::SlowFrame
            | CloseReason::Request(RequestFailure::SteppedAside | RequestFailure::UnacknowledgedProduce) => {}
            _ => {
                let event = ClientEvent {
                    operation: reason.name(),
                    resource: listener,
                    host: Some(host),
                    detail: &reason.to_string(),
                    ..ClientEvent::default()
                };
                self.record_broken(connection, &event);
            }
        }
    }

    /// A connection was closed or has stalled. The resource of the event is its listener.
    pub(crate) fn record_broken(&self, connection: Option<&ConnectionInfo>, event: &ClientEvent<'_>) {
        let event = ClientEvent {
            kind: Kind::ClosedConnection,
            client_id: connection.map_or("", |connection| connection.software.client_id()),
            resource_type: "LISTENER",
            ..*event
        };
        match connection {
            Some(connection) => self.record(connection, &event),
            None => self.add(&event),
        }
    }
}

/// `None` if no client is connected.
pub(super) fn connection_usage(connections: &[Arc<ConnectionInfo>]) -> Option<ConnectionUsage> {
    let hosts = connections.iter().counts_by(|connection| connection.peer.ip());
    let (host, of_host) = hosts.into_iter().max_by_key(|(host, count)| (*count, *host))?;
    let mut clients = BTreeMap::new();
    for connection in connections {
        let client_id = connection.software.client_id();
        // Java numbers the producers and consumers of a process.
        let name = client_id.replace(|letter: char| letter.is_ascii_digit(), "");
        let user = connection.login.client().principal.as_str();
        clients.entry((user, name)).or_insert((0, client_id)).0 += 1;
    }
    let ((user, _), (client_connections, client_id)) =
        clients.into_iter().max_by_key(|(_, (count, _))| *count)?;
    Some(ConnectionUsage {
        open: u64::try_from(connections.len()).ok()?,
        host: host.to_string(),
        host_connections: u64::try_from(of_host).ok()?,
        user: user.chars().take(USER_CHARS_MAX).collect(),
        client_id: client_id.to_owned(),
        client_connections,
    })
}
