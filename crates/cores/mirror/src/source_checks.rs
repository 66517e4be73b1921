//! The checks that a topic of the source applies to a batch, according to its configs.

use strom_config::CleanupPolicy;
use strom_types::WallMs;

/// The source's clock may be this far behind.
const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// Each cluster has its own configs, so the source may refuse a batch that this cluster has accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SourceChecks {
    bytes_max: usize,
    /// How far a timestamp may be in the future.
    ahead_ms_max: i64,
    requires_keys: bool,
}

impl SourceChecks {
    /// Takes the effective configs of the topic. `None` if only the source knows whether it accepts a batch.
    pub fn of(configs: &[(&str, &str)]) -> Option<Self> {
        let value = |name: &str| {
            configs
                .iter()
                .find(|(key, _)| *key == name)
                .map(|(_, value)| *value)
        };
        let limit = |name| value(name).and_then(|limit| limit.parse::<i64>().ok());
        // Before Kafka 3.6, one config has both limits.
        let time_limit = |name| {
            let limits = [limit(name), limit("message.timestamp.difference.max.ms")];
            limits.into_iter().flatten().fold(i64::MAX, i64::min)
        };
        // Confluent and Redpanda have their own names for these configs.
        let validates_schemas = configs
            .iter()
            .any(|(key, value)| key.ends_with(".validation") && !value.eq_ignore_ascii_case("false"));
        // The header of a batch does not have its earliest timestamp.
        if validates_schemas || time_limit("message.timestamp.before.max.ms") < i64::MAX {
            return None;
        }
        let bytes_max = limit("max.message.bytes")?.min(limit("segment.bytes").unwrap_or(i64::MAX));
        Some(SourceChecks {
            bytes_max: usize::try_from(bytes_max).ok()?,
            ahead_ms_max: time_limit("message.timestamp.after.max.ms"),
            requires_keys: CleanupPolicy::parse(value("cleanup.policy")?).compact,
        })
    }

    /// Whether a batch with this size and this latest timestamp passes. `has_keys` reads its records.
    pub fn passes(
        &self,
        now: WallMs,
        bytes: usize,
        timestamp: WallMs,
        has_keys: impl FnOnce() -> bool,
    ) -> bool {
        let ahead_ms = timestamp
            .0
            .saturating_sub(now.0)
            .saturating_add(CLOCK_SKEW_MS_MAX);
        bytes <= self.bytes_max && ahead_ms <= self.ahead_ms_max && (!self.requires_keys || has_keys())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULTS: [(&str, &str); 5] = [
        ("cleanup.policy", "delete"),
        ("max.message.bytes", "1048588"),
        ("message.timestamp.before.max.ms", "9223372036854775807"),
        ("message.timestamp.after.max.ms", "3600000"),
        ("confluent.value.schema.validation", "false"),
    ];

    #[test]
    fn a_batch_passes_only_if_no_config_can_refuse_it() {
        let passes = |config: (&str, &str), has_keys: bool| {
            let checks = SourceChecks::of(&[&[config][..], &DEFAULTS[..]].concat());
            checks.is_some_and(|checks| checks.passes(WallMs(5_000), 2_000, WallMs(5_000), || has_keys))
        };
        assert!(passes(("retention.ms", "1"), false));
        assert!(passes(("cleanup.policy", "compact"), true));
        let refusing = [
            ("cleanup.policy", "compact,delete"),
            ("max.message.bytes", "1999"),
            ("segment.bytes", "1999"),
            ("message.timestamp.after.max.ms", "1000"),
            ("message.timestamp.before.max.ms", "86400000"),
            ("message.timestamp.difference.max.ms", "86400000"),
            ("confluent.key.schema.validation", "true"),
            ("redpanda.value.schema.id.validation", "true"),
        ];
        for config in refusing {
            assert!(!passes(config, false), "{config:?}");
        }
        assert_eq!(SourceChecks::of(&[]), None);
    }
}
