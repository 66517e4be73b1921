//! The listeners for Kafka clients and their serializers, as the process passes them to the gateway.

use std::net::SocketAddr;
use std::sync::Arc;

use strom_metadata::DirectAddress;
use strom_settings::{HostPort, SecurityProtocol, Settings};
use strom_types::BrokerId;
use tokio::net::TcpListener;

use crate::error::BuildError;
use crate::net::{Address, BrokerHosts};
use crate::server::{BoundListener, ListenerSecurity};

/// A bound Kafka listener and the address that it advertises.
#[derive(Debug)]
pub struct KafkaListener {
    pub name: String,
    pub socket: TcpListener,
    /// Host and port for clients; `None` = the address that each client connected to.
    pub advertised: Option<(String, u16)>,
    /// The broker in this process, and an address that leads to this process only.
    pub direct: Option<(BrokerId, HostPort)>,
    /// Clients reach broker id `b` at this port + `b`. `None` = at the bootstrap port.
    pub broker_ports: Option<u16>,
    /// How clients authenticate.
    pub protocol: SecurityProtocol,
    /// The host name under which clients reach a single broker at the bootstrap port. `{id}` stands for the broker id.
    /// Requires TLS.
    pub broker_hosts: Option<String>,
}

impl KafkaListener {
    pub(crate) fn into_bound(self, settings: &Settings) -> Result<BoundListener, BuildError> {
        let KafkaListener {
            name,
            socket,
            advertised,
            direct,
            broker_ports,
            protocol,
            broker_hosts,
        } = self;
        let security = ListenerSecurity::from_settings(settings, &name, protocol)?;
        let broker_hosts = broker_hosts.map(|pattern| {
            let hosts = BrokerHosts::parse(&pattern).filter(|_| protocol.has_tls());
            hosts.ok_or(BuildError::BrokerHosts(pattern))
        });
        let bound = bound_address(&socket, &name)?;
        let or_bound = |port| if port == 0 { bound.port() } else { port };
        let (host, port) = advertised.unwrap_or_default();
        let direct = direct.map(|(broker, HostPort { host, port })| DirectAddress {
            broker,
            listener: name.clone(),
            host,
            port: or_bound(port),
        });
        Ok(BoundListener {
            socket,
            bound,
            serves_schemas: false,
            security: Arc::new(security),
            address: Arc::new(Address {
                is_shared: settings.list("strom.kafka.shared.listeners").contains(&name),
                name,
                host,
                port: or_bound(port),
                direct,
                broker_ports,
                broker_hosts: broker_hosts.transpose()?,
            }),
        })
    }
}

/// The bound listener of the schema registry.
#[derive(Debug)]
pub struct SchemaRegistryListener {
    /// Selects the security settings, like the name of a Kafka listener.
    pub name: String,
    pub socket: TcpListener,
    pub protocol: SecurityProtocol,
}

impl SchemaRegistryListener {
    /// Shares certificates and keys with the Kafka listener of the same name.
    pub(crate) fn into_bound(
        self,
        settings: &Settings,
        kafka: &[BoundListener],
    ) -> Result<BoundListener, BuildError> {
        let security = match kafka.iter().find(|listener| listener.address.name == self.name) {
            Some(namesake) => namesake.security.clone(),
            None => Arc::new(ListenerSecurity::from_settings(
                settings,
                &self.name,
                self.protocol,
            )?),
        };
        Ok(BoundListener {
            bound: bound_address(&self.socket, &self.name)?,
            socket: self.socket,
            serves_schemas: true,
            security,
            address: Arc::new(Address {
                name: self.name,
                ..Address::default()
            }),
        })
    }
}

fn bound_address(socket: &TcpListener, name: &str) -> Result<SocketAddr, BuildError> {
    let name = name.to_owned();
    socket
        .local_addr()
        .map_err(|source| BuildError::Listener { name, source })
}
