//! A gateway in the image, with its addresses for clients.

use strom_proto::convert::MalformedField;
use strom_proto::v1;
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

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GatewayImage {
    pub id: Uuid,
    pub listeners: Vec<GatewayListener>,
    pub rack: Option<String>,
    /// Levels of `strom.version` that its process supports.
    pub features: FeatureRange,
}

impl GatewayImage {
    pub(crate) fn from_record(record: &v1::GatewayRecord) -> Result<Self, MalformedField> {
        Ok(GatewayImage {
            id: uuid(&record.gateway_id)?,
            listeners: record.listeners.iter().map(listener).collect::<Result<_, _>>()?,
            rack: (!record.rack.is_empty()).then(|| record.rack.clone()),
            features: FeatureRange::from_proto(record.features),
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
        }
    }
}

fn listener(record: &v1::GatewayListener) -> Result<GatewayListener, MalformedField> {
    let port = |number: i32| u16::try_from(number).map_err(|_| MalformedField { field: "port" });
    let base = port(record.per_broker_port_base)?;
    Ok(GatewayListener {
        name: record.name.clone(),
        host: record.host.clone(),
        bootstrap_port: port(record.bootstrap_port)?,
        per_broker_port_base: (base != 0).then_some(base),
    })
}
