//! The brokers as clients see them: ids, addresses, racks, and offline replicas.

use std::sync::Arc;

use strom_kafka_codec::ByteStr;
use strom_metadata::{BrokerImage, DirectAddress, Image, PartitionState, replica_is_online};
use strom_types::BrokerId;

use super::Call;
use crate::broker_addresses::ListenerAddresses;
use crate::brokers::Broker;

/// The address of a broker, as returned to clients.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub id: i32,
    pub host: ByteStr,
    pub port: i32,
    pub rack: Option<ByteStr>,
    pub fenced: bool,
}

impl Node {
    pub(super) fn of(call: &Call, broker: &BrokerImage) -> Self {
        Node::at(call, &addresses(call, &call.gateway.metadata().peek()), broker)
    }

    /// The same for many brokers of this image.
    pub(super) fn all<'a>(
        call: &Call,
        image: &Image,
        brokers: impl Iterator<Item = &'a Arc<BrokerImage>>,
    ) -> Vec<Self> {
        let addresses = addresses(call, image);
        brokers.map(|broker| Node::at(call, &addresses, broker)).collect()
    }

    fn at(call: &Call, addresses: &ListenerAddresses, broker: &BrokerImage) -> Self {
        let (host, port) = address(call, addresses, broker);
        Node {
            id: broker.id.get(),
            host,
            port: i32::from(port),
            rack: broker.rack.as_deref().map(text),
            fenced: broker.fenced,
        }
    }

    /// Kafka's `Node.noNode()`.
    pub(super) fn none() -> Self {
        Node {
            id: -1,
            host: ByteStr::new(),
            port: -1,
            rack: None,
            fenced: false,
        }
    }
}

pub(super) fn addresses(call: &Call, image: &Image) -> Arc<ListenerAddresses> {
    call.gateway
        .broker_addresses()
        .of(image, &call.connection.listener.name)
}

fn address(call: &Call, addresses: &ListenerAddresses, broker: &BrokerImage) -> (ByteStr, u16) {
    if let Some(direct) = direct_address(call, addresses, broker) {
        return (text(&direct.host), direct.port);
    }
    let listener = &call.connection.listener;
    let (host, port) = listener.of_broker(broker.id);
    let shared = listener.is_shared.then(|| addresses.shared_host(broker.id));
    (shared.flatten().unwrap_or_else(|| text(&host)), port)
}

/// The address of the gateway in the broker's process, if this client should use it.
pub(super) fn direct_address<'a>(
    call: &Call,
    addresses: &'a ListenerAddresses,
    broker: &BrokerImage,
) -> Option<&'a DirectAddress> {
    let config = call.gateway.config();
    let racks = config.rack.as_deref().zip(broker.rack.as_deref());
    // A gateway takes its own rack for the client's, so the client must not meet gateways in other racks.
    if config.reads_from_own_rack && racks.is_some_and(|(own, other)| own != other) {
        return None;
    }
    addresses.direct(broker.id)
}

/// The brokers that Metadata returns: the live ones, as in Kafka. If none is live, all registered brokers are returned.
/// Their addresses lead to gateways, and librdkafka never reconnects after an empty list.
pub(super) fn listed(image: &Image) -> impl Iterator<Item = &Arc<BrokerImage>> {
    let none_live = image.live_brokers().next().is_none();
    image.brokers().filter(move |broker| none_live || !broker.fenced)
}

/// The id of the node to which clients send changes. Every gateway accepts them, so this is a listed broker: the one
/// that the client is connected to, if it is live.
pub(super) fn controller_id(call: &Call, image: &Image) -> i32 {
    let live = |id: &BrokerId| is_live(image, *id);
    call.addressed_broker()
        .filter(live)
        .or_else(|| listed(image).next().map(|broker| broker.id))
        .map_or(-1, BrokerId::get)
}

pub(super) fn is_live(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// The brokers that answer a request about one node: the one whose address the client used. A bootstrap address names
/// no broker, so all live brokers answer.
pub(super) fn addressed_brokers(call: &Call, image: &Image) -> Vec<Broker> {
    let ids: Vec<BrokerId> = match call.addressed_broker() {
        Some(id) => vec![id],
        None => image.live_brokers().map(|broker| broker.id).collect(),
    };
    ids.into_iter()
        .filter_map(|id| call.gateway.brokers().get(image, id))
        .collect()
}

pub(super) fn offline_replicas(image: &Image, state: &PartitionState) -> Vec<i32> {
    let offline = |id: &&BrokerId| {
        image
            .broker(**id)
            .is_none_or(|broker| broker.fenced || !replica_is_online(broker, state))
    };
    state.replicas.iter().filter(offline).map(|id| id.get()).collect()
}

pub(super) fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.get()).collect()
}

pub(super) fn text(text: &str) -> ByteStr {
    ByteStr::from(text.to_owned())
}
