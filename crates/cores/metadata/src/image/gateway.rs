//! A gateway in the image, with its addresses for clients.

use strom_proto::convert::MalformedField;
use strom_proto::v1;
use strom_types::BrokerId;
use uuid::Uuid;

use super::partition::{uuid, uuid_bytes};
use crate::features::FeatureRange;

/// One Kafka listener of a gateway.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GatewayListener {
    pub name: String,
    /// The advertised host.
    pub host: String,
    pub bootstrap_port: u16,
    /// Broker `b` has the port `per_broker_port_base + b`. `None` = all brokers have the bootstrap port.
    pub per_broker_port_base: Option<u16>,
}

/// The address at which clients of a listener reach the gateway in a broker's process, and no other gateway.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirectAddress {
    pub broker: BrokerId,
    pub listener: String,
    pub host: String,
    pub port: u16,
}

impl DirectAddress {
    fn from_proto(address: &v1::DirectAddress) -> Result<Self, MalformedField> {
        if address.host.is_empty() {
            return Err(MalformedField { field: "host" });
        }
        Ok(DirectAddress {
            broker: BrokerId(address.broker_id),
            listener: address.listener.clone(),
            host: address.host.clone(),
            port: port(address.port)?,
        })
    }

    pub fn to_proto(&self) -> v1::DirectAddress {
        v1::DirectAddress {
            broker_id: self.broker.get(),
            listener: self.listener.clone(),
            host: self.host.clone(),
            port: i32::from(self.port),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GatewayImage {
    pub id: Uuid,
    pub listeners: Vec<GatewayListener>,
    pub rack: Option<String>,
    /// Levels of `strom.version` that its process supports.
    pub features: FeatureRange,
    pub direct_addresses: Vec<DirectAddress>,
}

impl GatewayImage {
    pub(crate) fn from_record(record: &v1::GatewayRecord) -> Result<Self, MalformedField> {
        let direct_addresses = record.direct_addresses.iter().map(DirectAddress::from_proto);
        Ok(GatewayImage {
            id: uuid(&record.gateway_id)?,
            listeners: record.listeners.iter().map(listener).collect::<Result<_, _>>()?,
            rack: (!record.rack.is_empty()).then(|| record.rack.clone()),
            features: FeatureRange::from_proto(record.features),
            direct_addresses: direct_addresses.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn to_record(&self) -> v1::GatewayRecord {
        let listener = |listener: &GatewayListener| v1::GatewayListener {
            name: listener.name.clone(),
            host: listener.host.clone(),
            bootstrap_port: i32::from(listener.bootstrap_port),
            per_broker_port_base: listener.per_broker_port_base.map_or(0, i32::from),
        };
        v1::GatewayRecord {
            gateway_id: uuid_bytes(&self.id),
            listeners: self.listeners.iter().map(listener).collect(),
            rack: self.rack.clone().unwrap_or_default(),
            features: Some(self.features.to_proto()),
            direct_addresses: self
                .direct_addresses
                .iter()
                .map(DirectAddress::to_proto)
                .collect(),
        }
    }
}

fn port(number: i32) -> Result<u16, MalformedField> {
    u16::try_from(number).map_err(|_| MalformedField { field: "port" })
}

fn listener(record: &v1::GatewayListener) -> Result<GatewayListener, MalformedField> {
    let base = port(record.per_broker_port_base)?;
    Ok(GatewayListener {
        name: record.name.clone(),
        host: record.host.clone(),
        bootstrap_port: port(record.bootstrap_port)?,
        per_broker_port_base: (base != 0).then_some(base),
    })
}
