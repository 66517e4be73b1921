//! Adds units to the values of configs and quotas.

use crate::kafka::admin::units::config_value;

/// The largest of each kind first.
const UNITS: [(&str, u64); 8] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("min", 60_000),
    ("s", 1000),
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
];

/// A duration or size as `604800000 (7d)`, with a unit that can also be typed. Other values stay unchanged.
pub(crate) fn with_unit(key: &str, value: &str) -> String {
    let key = if key.ends_with("_byte_rate") { "bytes" } else { key };
    let number = value.parse::<u64>().ok().filter(|number| *number > 0);
    let short = number.and_then(|number| {
        let mut candidates = UNITS
            .iter()
            .map(|(unit, size)| format!("{}{unit}", number / size));
        candidates.find(|short| config_value(key, short) == value)
    });
    short.map_or_else(|| value.to_owned(), |short| format!("{value} ({short})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_durations_and_sizes_get_a_unit() {
        for (key, value, shown) in [
            ("retention.ms", "604800000", "604800000 (7d)"),
            ("retention.ms", "90000", "90000 (90s)"),
            ("segment.bytes", "1073741824", "1073741824 (1GiB)"),
            ("producer_byte_rate", "10485760", "10485760 (10MiB)"),
            ("max.message.bytes", "1048588", "1048588"),
            ("group.max.size", "1024", "1024"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "0", "0"),
        ] {
            assert_eq!(with_unit(key, value), shown);
        }
    }
}
