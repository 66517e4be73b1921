//! The brokers as clients see them: ids, addresses, racks, and offline replicas.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use strom_kafka_codec::ByteStr;
use strom_metadata::{BrokerImage, Image, PartitionState, replica_is_online};
use strom_types::BrokerId;

use super::Call;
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
        let listener = &call.connection.listener;
        let (host, port) = listener.of_broker(broker.id);
        let shared = listener
            .is_shared
            .then(|| shared_host(&call.gateway.metadata().image(), &listener.name, broker.id));
        Node {
            id: broker.id.get(),
            host: shared.flatten().unwrap_or_else(|| text(&host)),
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

fn shared_host(image: &Image, listener: &str, broker: BrokerId) -> Option<ByteStr> {
    let listeners = image.gateways().flat_map(|gateway| &gateway.listeners);
    let same = listeners.filter(|other| other.name == listener);
    agreed_host(same.map(|other| other.host.as_str()), broker).map(text)
}

/// Chooses the host for a broker so that every gateway returns the same one. Otherwise, clients would reconnect each
/// time they ask another gateway. When a gateway joins or leaves, only few brokers get another host.
fn agreed_host<'a>(hosts: impl Iterator<Item = &'a str>, broker: BrokerId) -> Option<&'a str> {
    hosts.max_by_key(|host| {
        let mut hasher = DefaultHasher::new();
        (host, broker.get()).hash(&mut hasher);
        (hasher.finish(), *host)
    })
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn gateways_agree_on_a_brokers_host_and_few_brokers_move() {
        let hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
        let of = |hosts: &[&'static str], id| agreed_host(hosts.iter().copied(), BrokerId(id));
        let mut used = BTreeSet::new();
        for id in 0..30 {
            let host = of(&hosts, id);
            assert_eq!(of(&["10.0.0.3", "10.0.0.1", "10.0.0.2", "10.0.0.1"], id), host);
            if host != Some(hosts[2]) {
                assert_eq!(of(&hosts[..2], id), host, "its gateway is still there");
            }
            used.insert(host);
        }
        assert_eq!(used.len(), 3);
        assert_eq!(of(&[], 0), None);
    }
}
