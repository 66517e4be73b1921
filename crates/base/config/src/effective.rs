//! Effective values. Resolves layers, synonyms and units as Kafka does.

use std::time::Duration;

use crate::key::{Key, SynonymOf};
use crate::layers::{BrokerLayers, ConfigMap, Source};
use crate::registry::registry;
use crate::scope::Scope;
use crate::value::Value;

/// A value of a key in one of the layers.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct LayerValue<'a> {
    pub(crate) name: &'a str,
    pub(crate) text: &'a str,
    pub(crate) source: Source,
    /// What to multiply the value by to get the key's unit.
    pub(crate) factor: i64,
}

/// The effective configuration of one resource. It is cheap to create, but each read is a tree lookup. Hot paths should
/// keep the values that they read.
#[derive(Clone, Copy, Debug)]
pub struct Effective<'a> {
    scope: Scope,
    own: Option<(Source, &'a ConfigMap)>,
    layers: BrokerLayers<'a>,
}

impl<'a> Effective<'a> {
    pub fn broker(layers: BrokerLayers<'a>) -> Self {
        Effective {
            scope: Scope::Broker,
            own: None,
            layers,
        }
    }

    /// `own` has the topic's overrides.
    pub fn topic(own: &'a ConfigMap, layers: BrokerLayers<'a>) -> Self {
        Effective {
            scope: Scope::Topic,
            own: Some((Source::Topic, own)),
            layers,
        }
    }

    pub fn group(own: &'a ConfigMap, layers: BrokerLayers<'a>) -> Self {
        Effective {
            scope: Scope::Group,
            own: Some((Source::Group, own)),
            layers,
        }
    }

    pub fn client_metrics(own: &'a ConfigMap) -> Self {
        Effective {
            scope: Scope::ClientMetrics,
            own: Some((Source::ClientMetrics, own)),
            layers: BrokerLayers::default(),
        }
    }

    pub(crate) fn scope(&self) -> Scope {
        self.scope
    }

    /// All values of the key, the highest precedence first: the resource's own value, the synonyms in each layer, then
    /// the defaults of the synonyms (Kafka's `ConfigHelper.configSynonyms`). `name` is `key.name`, possibly with a
    /// listener prefix.
    pub(crate) fn layer_values(&self, key: &'static Key, name: &'a str) -> Vec<LayerValue<'a>> {
        let mut found = Vec::new();
        if let Some((source, own)) = self.own
            && let Some(text) = own.get(name)
        {
            found.push(LayerValue {
                name,
                text,
                source,
                factor: 1,
            });
        }
        let synonyms = self.broker_names(key, name);
        let broker_key = synonyms
            .first()
            .and_then(|(name, _)| registry().get(Scope::Broker, name));
        let layers = match broker_key.is_some_and(|key| key.cluster_setting.is_some()) {
            true => self.layers.of_cluster_setting(),
            false => self.layers,
        };
        for (source, map) in layers.in_order() {
            found.extend(synonyms.iter().filter_map(|&(name, factor)| {
                map.get(name).map(|text| LayerValue {
                    name,
                    text,
                    source,
                    factor,
                })
            }));
        }
        found.extend(synonyms.iter().filter_map(|&(name, factor)| {
            let text = registry().get(Scope::Broker, name)?.default?;
            // Only the key without the listener prefix has a default.
            (registry().get(Scope::Broker, name)?.name == name).then_some(LayerValue {
                name,
                text,
                source: Source::Default,
                factor,
            })
        }));
        found
    }

    /// The broker keys that the value can come from, with their unit factors.
    fn broker_names(&self, key: &'static Key, name: &'a str) -> Vec<(&'a str, i64)> {
        // Broker keys are shown in their own unit.
        let factor = |of: i64| if self.scope == Scope::Broker { 1 } else { of };
        let of = |synonym: &SynonymOf| (synonym.name, factor(synonym.factor));
        match (self.scope, key.synonyms.is_empty()) {
            (Scope::Broker, true) if name != key.name => vec![(name, 1), (key.name, 1)],
            (Scope::Broker, true) => vec![(name, 1)],
            _ => key.synonyms.iter().map(of).collect(),
        }
    }

    /// The effective value and its source. `None` means null. A stored value that does not parse is skipped. Values are
    /// checked when they are set, so this only happens with damaged or newer data.
    pub fn value(&self, name: &'a str) -> Option<(Value, Source)> {
        let key = registry()
            .get(self.scope, name)
            .unwrap_or_else(|| panic!("{name} is not a {:?} key of the registry", self.scope));
        self.value_of(key, name)
    }

    pub(crate) fn value_of(&self, key: &'static Key, name: &'a str) -> Option<(Value, Source)> {
        // A broker key does not use its synonyms: log.retention.ms stays null if only log.retention.hours is set.
        let own_names_only = self.scope == Scope::Broker;
        self.layer_values(key, name)
            .into_iter()
            .filter(|found| !own_names_only || found.name == name || found.name == key.name)
            .find_map(|found| {
                let from = registry().get(self.scope, found.name).unwrap_or(key);
                let value = match found.source {
                    Source::Default => Value::parse(found.name, key.kind, found.text),
                    _ if found.factor == 1 => from.parse(found.text),
                    // The key's bounds do not apply to a number in another unit.
                    _ => Value::parse(found.name, key.kind, found.text),
                };
                Some((value.ok()?.scaled(found.factor), found.source))
            })
            .or_else(|| Some((key.default_value()?, Source::Default)))
    }

    /// A BOOLEAN; false when null.
    ///
    /// These typed methods panic if the registry lacks the name or has it with another type. That is a bug in the
    /// caller, never a problem of the configuration.
    pub fn bool(&self, name: &'a str) -> bool {
        match self.value(name) {
            Some((Value::Bool(value), _)) => value,
            None => false,
            Some((other, _)) => panic!("{name} is not a BOOLEAN: {other:?}"),
        }
    }

    /// An INT, SHORT or LONG; `None` when null.
    pub fn opt_int(&self, name: &'a str) -> Option<i64> {
        match self.value(name)?.0 {
            Value::Int(value) => Some(value),
            other => panic!("{name} is not an integer: {other:?}"),
        }
    }

    /// An INT, SHORT or LONG; -1 when null.
    pub fn int(&self, name: &'a str) -> i64 {
        self.opt_int(name).unwrap_or(-1)
    }

    /// An integer for which the registry only allows positive values.
    pub(crate) fn positive(&self, name: &'a str) -> u64 {
        u64::try_from(self.int(name)).unwrap_or(1)
    }

    /// A positive number of milliseconds.
    pub(crate) fn millis(&self, name: &'a str) -> Duration {
        Duration::from_millis(self.positive(name))
    }

    /// A DOUBLE; 0 when null.
    pub fn double(&self, name: &'a str) -> f64 {
        match self.value(name) {
            Some((Value::Double(value), _)) => value,
            None => 0.0,
            Some((other, _)) => panic!("{name} is not a DOUBLE: {other:?}"),
        }
    }

    /// A STRING, CLASS or PASSWORD; `None` when null.
    pub fn text(&self, name: &'a str) -> Option<String> {
        match self.value(name)?.0 {
            Value::Text(value) => Some(value),
            Value::Secret(secret) => Some(secret.reveal().to_owned()),
            other => panic!("{name} is not a STRING: {other:?}"),
        }
    }

    /// A LIST; empty when null.
    pub fn list(&self, name: &'a str) -> Vec<String> {
        match self.value(name) {
            Some((Value::List(items), _)) => items,
            None => Vec::new(),
            Some((other, _)) => panic!("{name} is not a LIST: {other:?}"),
        }
    }
}
