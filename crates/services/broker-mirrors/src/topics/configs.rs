//! Decides which configs of a source topic its copy gets.

use std::collections::BTreeMap;

use strom_config::{ConfigMap, registry};
use strom_kafka_client::configs::ConfigEntry;

/// Configs of the copy itself: its replicas and how they are stored.
const OWN: &[&str] = &[
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
    "file.delete.delay.ms",
    "preallocate",
];
/// Tiered storage has other settings here.
const OWN_PREFIXES: &[&str] = &["remote.", "local.", "strom."];
/// Configs that change what consumers find in a topic. They are copied even if the source topic has the default of its
/// cluster.
const VISIBLE: &[&str] = &[
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
/// A topic with an empty `cleanup.policy` keeps all records. Values are trimmed when they are parsed, so this sets such a
/// list, while an empty value would remove the config.
const EMPTY_LIST: &str = " ";

/// The configs to change here. An empty value removes a config. `own` are the configs of the copy, and `default` returns
/// the value that a topic has here without its own.
pub(super) fn changes(
    source: &[ConfigEntry],
    own: &ConfigMap,
    default: impl Fn(&'static str) -> Option<String>,
) -> BTreeMap<String, String> {
    let is_copied =
        |key: &&str| !OWN.contains(key) && !OWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    let keys = registry().topic_keys().map(|key| key.name).filter(is_copied);
    let changes = keys.filter_map(|key| {
        // Older versions do not have all configs.
        let entry = source.iter().find(|entry| entry.key == key)?;
        let value = entry.value.as_deref().map(str::trim);
        let value = value.filter(|value| !value.is_empty() || key == "cleanup.policy");
        let is_wanted = |value: &&str| {
            let differs = || default(key).as_deref() != Some(*value);
            entry.source == "topic" || (VISIBLE.contains(&key) && differs())
        };
        let wanted = value.filter(is_wanted);
        let change = match wanted {
            Some("") => EMPTY_LIST,
            other => other.unwrap_or_default(),
        };
        (wanted != own.get(key).map(|own| own.trim())).then(|| (key.to_owned(), change.to_owned()))
    });
    changes.collect()
}

#[cfg(test)]
mod tests {
    use strom_config::{BrokerLayers, TopicConfig};

    use super::*;

    fn entry(key: &str, value: &str, source: &'static str) -> ConfigEntry {
        ConfigEntry {
            key: key.to_owned(),
            value: Some(value.to_owned()),
            source,
            is_default: source == "default",
            read_only: false,
            sensitive: false,
            kind: "string",
            documentation: None,
            synonyms: Vec::new(),
        }
    }

    fn map(configs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let configs = configs.iter();
        configs
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn an_empty_cleanup_policy_is_copied() {
        let default = |_| Some("delete".to_owned());
        for origin in ["topic", "static"] {
            let source = [entry("cleanup.policy", "", origin)];
            let created = changes(&source, &ConfigMap::new(), default);
            assert!(
                created.values().all(|value| !value.is_empty()),
                "nothing is removed"
            );
            let policy = TopicConfig::resolve(&created, BrokerLayers::default()).cleanup_policy;
            assert!(!policy.delete && !policy.compact);
            assert_eq!(changes(&source, &created, default), map(&[]));
        }
    }

    #[test]
    fn a_copy_looks_like_its_source() {
        let source = [
            entry("retention.ms", "1000", "static"),
            entry("cleanup.policy", "delete", "default"),
            entry("segment.bytes", "500", "static"),
            entry("segment.ms", "900", "topic"),
            entry("min.insync.replicas", "3", "topic"),
            entry("unknown.config", "3", "topic"),
        ];
        let default = |key: &'static str| match key {
            "cleanup.policy" => Some("delete".to_owned()),
            _ => Some("7".to_owned()),
        };
        let created = changes(&source, &ConfigMap::new(), default);
        assert_eq!(created, map(&[("retention.ms", "1000"), ("segment.ms", "900")]));
        let own = map(&[
            ("retention.ms", "1000"),
            ("segment.bytes", "5"),
            ("min.insync.replicas", "1"),
        ]);
        assert_eq!(
            changes(&source, &own, default),
            map(&[("segment.bytes", ""), ("segment.ms", "900")])
        );
    }
}
