//! The addresses of brokers that depend on all gateways. They are computed again only when the gateways change.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use itertools::Itertools;
use strom_kafka_codec::ByteStr;
use strom_locks::RwLock;
use strom_metadata::{DirectAddress, GatewayImage, Image};
use strom_types::BrokerId;

/// By the name of the listener.
#[derive(Default)]
pub(crate) struct BrokerAddresses(RwLock<HashMap<String, Arc<ListenerAddresses>>>);

pub(crate) struct ListenerAddresses {
    gateways: Vec<Arc<GatewayImage>>,
    direct: HashMap<BrokerId, DirectAddress>,
    hosts: Vec<ByteStr>,
    /// Filled on demand, because most listeners are not shared.
    shared_hosts: RwLock<HashMap<BrokerId, ByteStr>>,
}

impl BrokerAddresses {
    /// Compares one pointer for each gateway, so call it once for all brokers.
    pub(crate) fn of(&self, image: &Image, listener: &str) -> Arc<ListenerAddresses> {
        let cached = self.0.read().get(listener).cloned();
        let is_current = |cached: &Arc<ListenerAddresses>| {
            cached
                .gateways
                .iter()
                .map(Arc::as_ptr)
                .eq(image.gateways().map(Arc::as_ptr))
        };
        cached.filter(is_current).unwrap_or_else(|| {
            let addresses = Arc::new(ListenerAddresses::new(image, listener));
            self.0.write().insert(listener.to_owned(), addresses.clone());
            addresses
        })
    }
}

impl ListenerAddresses {
    fn new(image: &Image, listener: &str) -> Self {
        let direct = image.gateways().flat_map(|gateway| &gateway.direct_addresses);
        let direct = direct.filter(|direct| direct.listener == listener);
        let direct = direct.into_group_map_by(|direct| direct.broker).into_iter();
        // The metadata keeps a stopped gateway for a few seconds, so it can have an old address beside the new one.
        let undisputed =
            direct.filter_map(|(id, all)| Some((id, all.into_iter().all_equal_value().ok()?.clone())));
        let listeners = image.gateways().flat_map(|gateway| &gateway.listeners);
        let same = listeners.filter(|other| other.name == listener);
        ListenerAddresses {
            gateways: image.gateways().cloned().collect(),
            direct: undisputed.collect(),
            hosts: same.map(|other| ByteStr::from(other.host.clone())).collect(),
            shared_hosts: RwLock::default(),
        }
    }

    /// The address of the gateway in the broker's process.
    pub(crate) fn direct(&self, broker: BrokerId) -> Option<&DirectAddress> {
        self.direct.get(&broker)
    }

    /// Chooses the host for a broker so that every gateway returns the same one. Otherwise, clients would reconnect each
    /// time they ask another gateway. When a gateway joins or leaves, only few brokers get another host.
    pub(crate) fn shared_host(&self, broker: BrokerId) -> Option<ByteStr> {
        let cached = self.shared_hosts.read().get(&broker).cloned();
        cached.or_else(|| {
            let host = self.hosts.iter().max_by_key(|host| (rank(host, broker), *host))?;
            self.shared_hosts.write().insert(broker, host.clone());
            Some(host.clone())
        })
    }
}

/// All releases must compute the same value.
fn rank(host: &str, broker: BrokerId) -> u64 {
    let mut hasher = DefaultHasher::new();
    (host, broker.get()).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use strom_proto::v1::{self, metadata_record::Record};
    use strom_types::MetadataOffset;

    use super::*;

    const LISTENER: &str = "CLIENTS";

    /// One gateway for each host. All claim to be in the process of broker 0.
    fn image(hosts: &[&str]) -> Image {
        let records = (1..).zip(hosts).map(|(id, host): (u8, &&str)| {
            let gateway = v1::GatewayRecord {
                gateway_id: Bytes::from(vec![id; 16]),
                listeners: vec![v1::GatewayListener {
                    name: LISTENER.to_owned(),
                    host: (*host).to_owned(),
                    bootstrap_port: 9092,
                    per_broker_port_base: 0,
                }],
                direct_addresses: vec![v1::DirectAddress {
                    broker_id: 0,
                    listener: LISTENER.to_owned(),
                    host: (*host).to_owned(),
                    port: 9092,
                }],
                ..Default::default()
            };
            v1::MetadataRecord {
                record: Some(Record::Gateway(gateway)),
            }
        });
        Image::from_records(MetadataOffset(1), records).unwrap()
    }

    #[test]
    fn addresses_are_computed_once_while_the_gateways_stay() {
        let (cache, first) = (BrokerAddresses::default(), image(&["a", "b"]));
        let addresses = cache.of(&first, LISTENER);
        assert!(addresses.shared_host(BrokerId(1)).is_some());
        assert_eq!(cache.of(&first, "OTHER").shared_host(BrokerId(1)), None);
        let mut later = first.clone();
        later.index = MetadataOffset(2);
        assert!(Arc::ptr_eq(&addresses, &cache.of(&later, LISTENER)));
        let changed = cache.of(&image(&["c", "c"]), LISTENER);
        assert_eq!(changed.shared_host(BrokerId(1)).as_deref(), Some("c"));
    }

    #[test]
    fn a_broker_with_two_different_direct_addresses_has_none() {
        let of = |hosts: &[&str]| {
            let addresses = ListenerAddresses::new(&image(hosts), LISTENER);
            addresses.direct(BrokerId(0)).map(|direct| direct.host.clone())
        };
        assert_eq!(of(&["b0", "b0"]).as_deref(), Some("b0"));
        assert_eq!(of(&["b0", "b0", "old"]), None);
        assert_eq!(of(&[]), None);
    }

    #[test]
    fn gateways_agree_on_a_brokers_host_and_few_brokers_move() {
        let hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
        let of =
            |hosts: &[&str], id| ListenerAddresses::new(&image(hosts), LISTENER).shared_host(BrokerId(id));
        let mut used = BTreeSet::new();
        for id in 0..30 {
            let host = of(&hosts, id);
            assert_eq!(of(&["10.0.0.3", "10.0.0.1", "10.0.0.2", "10.0.0.1"], id), host);
            if host.as_deref() != Some(hosts[2]) {
                assert_eq!(of(&hosts[..2], id), host, "its gateway is still there");
            }
            used.insert(host.map(String::from));
        }
        assert_eq!(used.len(), 3);
        assert_eq!(of(&[], 0), None);
    }
}
