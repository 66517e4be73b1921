//! The addresses that clients get for one listener.

use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use strom_metadata::DirectAddress;
use strom_types::BrokerId;

use super::broker_hosts::BrokerHosts;

/// Clients get the addresses of the listener that they are connected to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Address {
    pub name: String,
    /// Empty if it is not configured. Clients then get the address that they connected to.
    pub host: String,
    pub port: u16,
    /// Set if this process also runs a broker, and clients are sent here for it.
    pub direct: Option<DirectAddress>,
    /// Broker id `b` has this port + `b`. `None` = the bootstrap port, for all brokers.
    pub broker_ports: Option<u16>,
    /// Each broker id has its own host at the bootstrap port. TLS shows which one a client wants to reach.
    pub broker_hosts: Option<BrokerHosts>,
    /// Every gateway's host may lead to any gateway, as with Kubernetes node ports.
    pub is_shared: bool,
}

impl Address {
    /// Fills in the host that the client used: its TLS server name, or the local address of the connection.
    pub(crate) fn as_reached(
        self: &Arc<Self>,
        server_name: Option<&str>,
        local: io::Result<SocketAddr>,
    ) -> Arc<Self> {
        if !self.host.is_empty() {
            return self.clone();
        }
        let local = || Some(local.ok()?.ip().to_canonical().to_string());
        match server_name.map(str::to_owned).or_else(local) {
            Some(host) => Arc::new(Address {
                host,
                ..Address::clone(self)
            }),
            None => self.clone(),
        }
    }

    /// The only broker for which clients are sent to the bootstrap address.
    pub(crate) fn own_broker(&self) -> Option<BrokerId> {
        let others_are_elsewhere = self.broker_ports.is_some() || self.broker_hosts.is_some();
        self.direct
            .as_ref()
            .filter(|_| others_are_elsewhere)
            .map(|direct| direct.broker)
    }

    pub(crate) fn of_broker(&self, id: BrokerId) -> (Cow<'_, str>, u16) {
        if let Some(hosts) = &self.broker_hosts {
            return (hosts.host(id).into(), self.port);
        }
        let offset = u16::try_from(id.get()).ok();
        let port = self
            .broker_ports
            .zip(offset)
            .and_then(|(base, offset)| base.checked_add(offset));
        (self.host.as_str().into(), port.unwrap_or(self.port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bootstrap_port_belongs_to_the_own_broker_only_if_others_have_their_ports() {
        let address = |broker_ports| Address {
            name: "PLAINTEXT".into(),
            host: "b1".into(),
            port: 9092,
            direct: Some(DirectAddress {
                broker: BrokerId(1),
                listener: "PLAINTEXT".into(),
                host: "b1".into(),
                port: 9092,
            }),
            broker_ports,
            broker_hosts: None,
            is_shared: false,
        };
        assert_eq!(address(Some(9100)).own_broker(), Some(BrokerId(1)));
        assert_eq!(address(None).own_broker(), None);
    }
}
