//! The cluster's subscriptions to client metrics, and what they request from a client.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use strom_config::{ALL_METRICS, ClientMetricsSubscription, ClientProperty};
use strom_metadata::{DynamicConfigs, Image, SHARE_GROUPS_LEVEL};
use strom_types::kafka_uuid;
use tracing::warn;
use uuid::Uuid;

use super::client_labels::ClientLabels;

/// How often clients without a subscription ask for one.
const INTERVAL_MS_DEFAULT: i32 = 300_000;

/// What a client is asked to send. Equal on all gateways.
#[derive(Debug)]
pub(crate) struct RequestedMetrics {
    /// Prefixes of metric names, sorted. Empty if no subscription selects the client.
    pub(crate) metrics: Vec<String>,
    pub(crate) interval_ms: i32,
    pub(crate) subscription_id: i32,
}

/// What the gateway remembers of a client's [`RequestedMetrics`]. Their names would take too much memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct SelectedMetrics {
    /// The version of the subscriptions.
    pub(super) version: u64,
    /// The port of the client's first connection.
    pub(super) port: u16,
    pub(super) interval_ms: i32,
    pub(super) subscription_id: i32,
}

impl SelectedMetrics {
    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.interval_ms).unwrap_or_default())
    }
}

/// The subscriptions of the cluster, with compiled patterns.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// Changes with each change of a subscription.
    version: u64,
    stored: Vec<(String, DynamicConfigs)>,
    valid: Vec<ClientMetricsSubscription>,
}

impl Subscriptions {
    /// Compiles the subscriptions again if they have changed.
    pub(super) fn update(current: &mut Arc<Subscriptions>, image: &Image) {
        // At a lower level, some gateways may not receive metrics.
        let is_enabled = image.feature_level() >= SHARE_GROUPS_LEVEL;
        let stored = image.client_metrics().filter(|_| is_enabled);
        if stored
            .clone()
            .eq(current.stored.iter().map(|(name, configs)| (name, configs)))
        {
            return;
        }
        let stored: Vec<(String, DynamicConfigs)> = stored
            .map(|(name, configs)| (name.clone(), configs.clone()))
            .collect();
        let compiled = stored.iter().filter_map(|(name, configs)| {
            let configs = configs.iter().map(|(key, value)| (key.clone(), value.clone()));
            let compiled = ClientMetricsSubscription::new(&configs.collect());
            // Older versions did not check the patterns.
            compiled
                .inspect_err(|error| warn!(name, %error, "ignoring a subscription to client metrics"))
                .ok()
        });
        *current = Arc::new(Subscriptions {
            version: current.version + 1,
            valid: compiled.collect(),
            stored,
        });
    }

    /// What the subscriptions request from a client. `known` is the result of the last call for this client. It keeps
    /// the port of the client's first connection, as in Kafka.
    pub(super) fn select(
        &self,
        client: &ClientLabels,
        port: u16,
        id: Uuid,
        known: Option<SelectedMetrics>,
    ) -> SelectedMetrics {
        match known {
            Some(known) if known.version == self.version => known,
            known => {
                let port = known.map_or(port, |known| known.port);
                let requested = self.requested_from(client, port, id);
                SelectedMetrics {
                    version: self.version,
                    port,
                    interval_ms: requested.interval_ms,
                    subscription_id: requested.subscription_id,
                }
            }
        }
    }

    /// What all matching subscriptions request together. The shortest interval applies.
    pub(super) fn requested_from(&self, client: &ClientLabels, port: u16, id: Uuid) -> RequestedMetrics {
        let property = |property| match property {
            ClientProperty::ClientInstanceId => kafka_uuid(id),
            ClientProperty::ClientId => client.client_id.clone(),
            ClientProperty::SoftwareName => client.software_name.clone(),
            ClientProperty::SoftwareVersion => client.software_version.clone(),
            ClientProperty::SourceAddress => client.address.to_string(),
            ClientProperty::SourcePort => port.to_string(),
        };
        let matching: Vec<_> = self
            .valid
            .iter()
            .filter(|subscription| subscription.selects(property))
            .collect();
        let metrics: BTreeSet<&String> = matching.iter().flat_map(|one| &one.metrics).collect();
        let metrics: Vec<String> = match metrics.iter().any(|metric| *metric == ALL_METRICS) {
            true => vec![ALL_METRICS.to_owned()],
            false => metrics.into_iter().cloned().collect(),
        };
        let intervals = matching.iter().map(|subscription| subscription.interval_ms);
        let interval_ms = intervals
            .min()
            .unwrap_or(INTERVAL_MS_DEFAULT)
            .min(INTERVAL_MS_DEFAULT);
        RequestedMetrics {
            subscription_id: subscription_id(&metrics, interval_ms, id),
            metrics,
            interval_ms,
        }
    }
}

/// FNV-1a, so that all gateways agree whatever their version is.
fn subscription_id(metrics: &[String], interval_ms: i32, id: Uuid) -> i32 {
    // A client without metrics never sends this id. With any other one, librdkafka logs its new instance id.
    if metrics.is_empty() {
        return 0;
    }
    let names = metrics.iter().flat_map(|name| name.bytes().chain([0]));
    let bytes = names.chain(interval_ms.to_be_bytes()).chain(id.into_bytes());
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    hash.cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(client_id: &str) -> ClientLabels {
        ClientLabels {
            client_id: client_id.to_owned(),
            address: [10, 0, 0, 7].into(),
            principal: "User:ANONYMOUS".to_owned(),
            listener: "PLAINTEXT".to_owned(),
            software_name: "librdkafka".to_owned(),
            software_version: "2.16.0".to_owned(),
        }
    }

    fn subscriptions(all: &[&[(&str, &str)]]) -> Subscriptions {
        let subscription = |pairs: &&[(&str, &str)]| {
            let configs = pairs
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            ClientMetricsSubscription::new(&configs.collect()).unwrap()
        };
        Subscriptions {
            version: 1,
            stored: Vec::new(),
            valid: all.iter().map(subscription).collect(),
        }
    }

    fn requested(all: &[&[(&str, &str)]], client_id: &str) -> (Vec<String>, i32) {
        let id = Uuid::from_u128(7);
        let requested = subscriptions(all).requested_from(&client(client_id), 4711, id);
        (requested.metrics, requested.interval_ms)
    }

    #[test]
    fn matching_subscriptions_are_united() {
        let all: &[&[(&str, &str)]] = &[
            &[("metrics", "b,a"), ("interval.ms", "20000")],
            &[
                ("metrics", "c,a"),
                ("interval.ms", "10000"),
                ("match", "client_id=x"),
            ],
            &[
                ("metrics", "*"),
                ("interval.ms", "900000"),
                ("match", "client_id=y"),
            ],
            &[("metrics", "d"), ("match", "client_software_name=apache.*")],
        ];
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        assert_eq!(requested(all, "x"), (names(&["a", "b", "c"]), 10_000));
        assert_eq!(requested(all, "y"), (names(&["*"]), 20_000));
        assert_eq!(requested(all, "z"), (names(&["a", "b"]), 20_000));
        // As in Kafka, a longer interval than the default has no effect.
        assert_eq!(requested(&all[2..3], "y"), (names(&["*"]), 300_000));
        assert_eq!(requested(&all[3..], "x"), (vec![], 300_000), "none matches");
    }

    /// Clients use several connections.
    #[test]
    fn the_port_of_the_first_connection_counts() {
        let first: &[&[(&str, &str)]] = &[&[("metrics", "a"), ("match", "client_source_port=1")]];
        let (mut subscriptions, id) = (subscriptions(first), Uuid::from_u128(7));
        let selected = subscriptions.select(&client("x"), 1, id, None);
        for _ in 0..2 {
            let again = subscriptions.select(&client("x"), 2, id, Some(selected));
            assert_eq!((again.port, again.subscription_id), (1, selected.subscription_id));
            subscriptions.version += 1;
        }
        let other = subscriptions.select(&client("x"), 2, id, None);
        assert_ne!(other.subscription_id, selected.subscription_id);
    }

    /// Small requests with new ids must not fill the memory with names of metrics.
    #[test]
    fn remembered_selections_own_no_memory() {
        assert!(!std::mem::needs_drop::<SelectedMetrics>());
    }

    #[test]
    fn subscription_ids_depend_on_metrics_interval_and_client_only() {
        let id = |all: &[&[(&str, &str)]], client_id, instance| {
            let subscriptions = subscriptions(all);
            let instance = Uuid::from_u128(instance);
            subscriptions
                .requested_from(&client(client_id), 4711, instance)
                .subscription_id
        };
        let both: &[&[(&str, &str)]] = &[&[("metrics", "a")], &[("metrics", "b")]];
        let together: &[&[(&str, &str)]] = &[&[("metrics", "b,a")]];
        let other: &[&[(&str, &str)]] = &[&[("metrics", "ba")]];
        let faster: &[&[(&str, &str)]] = &[&[("metrics", "b,a"), ("interval.ms", "100")]];
        assert_eq!(id(&[], "x", 1), 0, "librdkafka stays quiet");
        // Gateways of all versions must return this number.
        assert_eq!(id(both, "x", 1), -1_938_575_242);
        assert_eq!(id(together, "y", 1), id(both, "x", 1));
        for different in [id(other, "x", 1), id(faster, "x", 1), id(both, "x", 2)] {
            assert_ne!(different, id(both, "x", 1));
        }
    }
}
