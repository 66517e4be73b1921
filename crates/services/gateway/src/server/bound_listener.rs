//! A listener with its bootstrap socket, which is closed while the gateway has stepped aside.

use std::io;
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
    /// Clients speak HTTP to the schema registry, instead of Kafka's protocol.
    pub serves_schemas: bool,
    pub address: Arc<Address>,
    pub security: Arc<ListenerSecurity>,
}

impl BoundListener {
    /// The port and the protocol, if this is the listener of the schema registry.
    pub(crate) fn schema_registry(&self) -> Option<(u16, SecurityProtocol)> {
        let port = self.socket.local_addr().ok()?.port();
        self.serves_schemas.then(|| (port, self.security.protocol()))
    }

    /// Each one once, although listeners can share it.
    pub(crate) fn securities(listeners: &[BoundListener]) -> Vec<&ListenerSecurity> {
        let distinct = listeners.iter().unique_by(|listener| &listener.address.name);
        distinct.map(|listener| &*listener.security).collect()
    }

    /// The future opens the same port again. Run it after this listener has been dropped.
    pub(super) fn reopened(&self) -> io::Result<impl Future<Output = BoundListener> + use<>> {
        let bound = self.socket.local_addr()?;
        let (host, port) = (bound.ip().to_string(), bound.port());
        let (serves_schemas, address, security) =
            (self.serves_schemas, self.address.clone(), self.security.clone());
        Ok(async move {
            let bound = HostPort { host, port };
            loop {
                match strom_transport::bind(&bound).await {
                    Ok(socket) => {
                        return BoundListener {
                            socket,
                            serves_schemas,
                            address,
                            security,
                        };
                    }
                    Err(error) => warn!(address = %bound, %error, "cannot open a port again; retrying"),
                }
                sleep(REOPEN_PAUSE).await;
            }
        })
    }
}
