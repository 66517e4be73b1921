//! A listener with its bootstrap socket, which is closed while the gateway has stepped aside.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use strom_settings::{HostPort, SecurityProtocol};
use tokio::net::TcpListener;
use tokio::time::sleep;
use tracing::warn;

use super::listener_security::ListenerSecurity;
use crate::net::Address;

const REOPEN_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct BoundListener {
    pub socket: TcpListener,
    pub bound: SocketAddr,
    /// Clients speak HTTP to the schema registry, instead of Kafka's protocol.
    pub serves_schemas: bool,
    pub address: Arc<Address>,
    pub security: Arc<ListenerSecurity>,
}

impl BoundListener {
    /// The port and the protocol, if this is the listener of the schema registry.
    pub(crate) fn schema_registry(&self) -> Option<(u16, SecurityProtocol)> {
        self.serves_schemas
            .then(|| (self.bound.port(), self.security.protocol()))
    }

    /// Each one once, although listeners can share it.
    pub(crate) fn securities(listeners: &[BoundListener]) -> Vec<Arc<ListenerSecurity>> {
        let distinct = listeners.iter().unique_by(|listener| &listener.address.name);
        distinct.map(|listener| listener.security.clone()).collect()
    }

    /// The future opens the same port again. Run it after this listener has been dropped.
    pub(super) fn reopened(&self) -> impl Future<Output = BoundListener> + use<> {
        let (bound, serves_schemas) = (self.bound, self.serves_schemas);
        let (address, security) = (self.address.clone(), self.security.clone());
        async move {
            let (host, port) = (bound.ip().to_string(), bound.port());
            let same = HostPort { host, port };
            loop {
                match strom_transport::bind(&same).await {
                    Ok(socket) => {
                        return BoundListener {
                            socket,
                            bound,
                            serves_schemas,
                            address,
                            security,
                        };
                    }
                    Err(error) => warn!(address = %bound, %error, "cannot open a port again; retrying"),
                }
                sleep(REOPEN_PAUSE).await;
            }
        }
    }
}
