//! Durations and sizes with units, such as `7d` and `10MiB`.

use std::borrow::Cow;
use std::str::FromStr;

/// Parses a duration to milliseconds, which are also its default unit.
pub fn milliseconds(text: &str) -> Option<u64> {
    let (number, unit) = number_and_unit(text)?;
    number.checked_mul(match unit.as_str() {
        "" | "ms" => 1,
        "s" => 1000,
        "m" | "min" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        "w" => 604_800_000,
        _ => return None,
    })
}

/// Parses a size. All units are powers of 1024: `10k`, `10kB` and `10KiB` are equal.
pub fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = number_and_unit(text)?;
    let power = match unit.as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 1,
        "m" | "mb" | "mib" => 2,
        "g" | "gb" | "gib" => 3,
        "t" | "tb" | "tib" => 4,
        _ => return None,
    };
    number.checked_mul(1 << (10 * power))
}

/// The value of a quota: a number, or a size with a unit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaValue(pub f64);

impl FromStr for QuotaValue {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.parse().ok().filter(|number: &f64| number.is_finite());
        number
            .or_else(|| bytes(text).map(|size| size as f64))
            .map(Self)
            .ok_or_else(|| format!("{text:?} is not a number: expected e.g. 20, 0.5, 10MiB"))
    }
}

fn number_and_unit(text: &str) -> Option<(u64, String)> {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    Some((number.parse().ok()?, unit.trim_start().to_ascii_lowercase()))
}

/// The value of a config as servers accept it, which is a number without a unit: `7d` is 604800000 for `retention.ms`
/// and 168 for `log.retention.hours`. Values without a known unit stay unchanged.
pub fn config_value<'a>(key: &str, value: &'a str) -> Cow<'a, str> {
    let number = match milliseconds_per_unit(key) {
        _ if value.bytes().all(|digit| digit.is_ascii_digit()) => None,
        Some(unit) => milliseconds(value)
            .filter(|ms| ms % unit == 0)
            .map(|ms| ms / unit),
        None if is_size(key) => bytes(value),
        None => None,
    };
    number.map_or(Cow::Borrowed(value), |number| Cow::Owned(number.to_string()))
}

/// The unit of a config for durations, which its name ends with.
fn milliseconds_per_unit(key: &str) -> Option<u64> {
    match key.rsplit('.').next()? {
        "ms" => Some(1),
        "seconds" => Some(1000),
        "minutes" => Some(60_000),
        "hours" => Some(3_600_000),
        _ => None,
    }
}

/// Whether a config is a number of bytes. Other keys that end with `size` count threads or members.
fn is_size(key: &str) -> bool {
    key.split('.').any(|word| word == "bytes")
        || key.ends_with(".buffer.size")
        || key.ends_with(".throttled.rate")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_have_units() {
        for (text, ms) in [
            ("250", Some(250)),
            ("250ms", Some(250)),
            ("2 min", Some(120_000)),
            ("7d", Some(604_800_000)),
            ("1M", Some(60_000)),
            ("", None),
            ("d", None),
            ("-1d", None),
            ("1.5h", None),
            ("99999999999999999w", None),
        ] {
            assert_eq!(milliseconds(text), ms, "{text:?}");
        }
        for (text, size) in [
            ("100", Some(100)),
            ("10MiB", Some(10 << 20)),
            ("2 gb", Some(2 << 30)),
            ("1t", Some(1 << 40)),
            ("1d", None),
            ("99999999t", None),
        ] {
            assert_eq!(bytes(text), size, "{text:?}");
        }
    }

    #[test]
    fn quotas_are_numbers_or_sizes() {
        for (text, number) in [
            ("10", 10.0),
            ("0.5", 0.5),
            ("10MiB", 10_485_760.0),
            ("2g", 2_147_483_648.0),
        ] {
            assert_eq!(text.parse(), Ok(QuotaValue(number)), "{text}");
        }
        for bad in ["", "fast", "NaN", "inf", "-"] {
            assert!(bad.parse::<QuotaValue>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn configs_get_plain_numbers() {
        for (key, value, sent) in [
            ("retention.ms", "7d", "604800000"),
            ("log.retention.hours", "7d", "168"),
            ("log.retention.hours", "90s", "90s"),
            ("segment.bytes", "1GiB", "1073741824"),
            ("leader.replication.throttled.rate", "50m", "52428800"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "0010", "0010"),
            ("retention.ms", "soon", "soon"),
            ("group.max.size", "10m", "10m"),
            ("cleanup.policy", "1d", "1d"),
        ] {
            assert_eq!(config_value(key, value), sent, "{key}={value}");
        }
    }
}
