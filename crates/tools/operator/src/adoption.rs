//! Keeps the adoption of an existing topic from deleting its records.
//!
//! A mirror turns the defaults of its source cluster into configs of the copy. The resource has never needed these
//! configs, so the operator would reset them.

use strom_config::{CleanupPolicy, Scope, SourceConfig, registry};
use strom_kafka_client::admin::configs::ConfigEntry;

use crate::status::{Failure, Reason};

const CLEANUP_POLICY: &str = "cleanup.policy";
/// A higher value keeps more records, and a negative one keeps all.
const LIMITS: [&str; 4] = [
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// Fails if the reset of an undeclared config could delete records earlier. `configs` must have their synonyms.
pub(crate) fn check_retention(
    topic: &str,
    configs: &[ConfigEntry],
    is_declared: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    let needed: Vec<String> = configs
        .iter()
        .filter(|config| SourceConfig::from(*config).is_own && !is_declared(&config.key))
        .filter(|config| is_reset_harmless(config) != Some(true))
        .map(|config| format!("{}={}", config.key, config.value.as_deref().unwrap_or_default()))
        .collect();
    match needed.is_empty() {
        true => Ok(()),
        false => Err(Reason::RetentionShortened.because(format!(
            "topic {topic} has {}, and the cluster's defaults could delete records earlier; set each of these configs \
             in spec.config, or change the defaults",
            needed.join(" and ")
        ))),
    }
}

/// `None` if the value or the default is unknown.
fn is_reset_harmless(config: &ConfigEntry) -> Option<bool> {
    let key = config.key.as_str();
    if key != CLEANUP_POLICY && !LIMITS.contains(&key) {
        return Some(true);
    }
    let (_, broker_key, default) = config
        .synonyms
        .iter()
        .find(|(source, ..)| *source != config.source)?;
    let (value, default) = (config.value.as_deref()?, default.as_deref()?);
    if key == CLEANUP_POLICY {
        let (now, then) = (CleanupPolicy::parse(value), CleanupPolicy::parse(default));
        return Some((now.delete || !then.delete) && (now.compact || !then.compact));
    }
    let mut synonyms = registry().get(Scope::Topic, key)?.synonyms.iter();
    let factor = synonyms
        .find(|synonym| synonym.name == broker_key.as_str())?
        .factor;
    Some(limit(default, factor)? >= limit(value, 1)?)
}

fn limit(text: &str, factor: i64) -> Option<u64> {
    let number = text.trim().parse::<i64>().ok()?.saturating_mul(factor);
    Some(u64::try_from(number).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(key: &str, value: &str, broker_key: &str, default: &str) -> ConfigEntry {
        let synonym =
            |source: &'static str, key: &str, value: &str| (source, key.to_owned(), Some(value.to_owned()));
        ConfigEntry {
            key: key.to_owned(),
            value: Some(value.to_owned()),
            source: "topic",
            is_default: false,
            read_only: false,
            sensitive: false,
            kind: "long",
            documentation: None,
            synonyms: vec![
                synonym("topic", key, value),
                synonym("static", broker_key, default),
            ],
        }
    }

    #[test]
    fn an_adoption_resets_no_config_whose_default_keeps_fewer_records() {
        for (key, value, broker_key, default, is_harmless) in [
            ("retention.ms", "3600000", "log.retention.hours", "1", true),
            ("retention.ms", "3600001", "log.retention.hours", "1", false),
            ("retention.ms", "-1", "log.retention.ms", "5", false),
            ("retention.ms", "-1", "log.retention.hours", "-1", true),
            ("retention.ms", "5", "log.retention.days", "1", false),
            ("retention.bytes", "5", "log.retention.bytes", "-1", true),
            (
                "delete.retention.ms",
                "5",
                "log.cleaner.delete.retention.ms",
                "4",
                false,
            ),
            ("cleanup.policy", "compact", "log.cleanup.policy", "delete", false),
            (
                "cleanup.policy",
                "delete",
                "log.cleanup.policy",
                "compact,delete",
                false,
            ),
            (
                "cleanup.policy",
                "compact,delete",
                "log.cleanup.policy",
                "delete",
                true,
            ),
            ("segment.ms", "5", "log.roll.ms", "4", true),
        ] {
            let configs = [own(key, value, broker_key, default)];
            let checked = check_retention("orders", &configs, |_| false);
            assert_eq!(
                checked.is_ok(),
                is_harmless,
                "{key}={value}, {broker_key}={default}"
            );
            assert_eq!(
                check_retention("orders", &configs, |declared| declared == key),
                Ok(())
            );
        }
    }
}
