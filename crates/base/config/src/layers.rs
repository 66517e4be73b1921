//! The layers of configuration, and Kafka's codes for them.

use std::collections::BTreeMap;

/// Config names and values, as they are stored and sent.
pub type ConfigMap = BTreeMap<String, String>;

static EMPTY: ConfigMap = BTreeMap::new();

/// Kafka's `DescribeConfigsResponse.ConfigSource`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Source {
    Topic,
    DynamicBroker,
    DynamicDefaultBroker,
    StaticBroker,
    Default,
    BrokerLogger,
    ClientMetrics,
    Group,
}

impl Source {
    /// The number in DescribeConfigs responses.
    pub const fn wire_id(self) -> i8 {
        match self {
            Source::Topic => 1,
            Source::DynamicBroker => 2,
            Source::DynamicDefaultBroker => 3,
            Source::StaticBroker => 4,
            Source::Default => 5,
            Source::BrokerLogger => 6,
            Source::ClientMetrics => 7,
            Source::Group => 8,
        }
    }
}

/// The broker-level layers below the own values of a topic, group or broker. The highest precedence comes first.
#[derive(Clone, Copy, Debug)]
pub struct BrokerLayers<'a> {
    /// Set by IncrementalAlterConfigs for this broker.
    pub dynamic_broker: &'a ConfigMap,
    /// Set by IncrementalAlterConfigs for all brokers (empty resource name).
    pub dynamic_default: &'a ConfigMap,
    /// The values of the cluster settings, on which the nodes have voted. They replace those of `static_broker`, also
    /// if they are absent. `None` = the cluster has not voted.
    pub voted: Option<&'a ConfigMap>,
    /// Read when the process started.
    pub static_broker: &'a ConfigMap,
}

impl Default for BrokerLayers<'_> {
    fn default() -> Self {
        BrokerLayers {
            dynamic_broker: &EMPTY,
            dynamic_default: &EMPTY,
            voted: None,
            static_broker: &EMPTY,
        }
    }
}

impl<'a> BrokerLayers<'a> {
    /// Without dynamic configs, which a process only knows after it has read the cluster's metadata.
    pub fn of_static(static_broker: &'a ConfigMap) -> Self {
        BrokerLayers {
            static_broker,
            ..BrokerLayers::default()
        }
    }

    /// The layers that apply to a cluster setting.
    pub(crate) fn of_cluster_setting(self) -> Self {
        BrokerLayers {
            static_broker: self.voted.unwrap_or(self.static_broker),
            ..self
        }
    }

    pub(crate) fn in_order(self) -> [(Source, &'a ConfigMap); 3] {
        [
            (Source::DynamicBroker, self.dynamic_broker),
            (Source::DynamicDefaultBroker, self.dynamic_default),
            (Source::StaticBroker, self.static_broker),
        ]
    }
}
