//! Numbers and booleans in the spellings that Kubernetes accepts, and that tools such as Helm write.

use strom_config::{Kind, Scope, registry};
use strom_kafka_client::admin::units::config_value;

/// Parses `604800000`, `604_800_000`, `604800000.0`, `6.048e+08` and `0x240c8400`.
pub(super) fn whole_number(text: &str) -> Option<i64> {
    let text = text.trim().replace('_', "");
    if let Some(digits) = text.strip_prefix("0x") {
        return i64::from_str_radix(digits, 16).ok();
    }
    if let Ok(number) = text.strip_suffix(".0").unwrap_or(&text).parse::<i64>() {
        return Some(number);
    }
    let number: f64 = text.parse().ok()?;
    // Tools that keep all numbers as floats round the largest value of a config up.
    match number == i64::MAX as f64 {
        true => Some(i64::MAX),
        false => number.to_string().parse().ok(),
    }
}

/// Kubernetes reads YAML 1.1, which has more words for booleans than Kafka.
fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" | "on" => Some(true),
        "n" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// The value of a topic config as servers accept it.
pub(super) fn config_text(key: &str, text: &str) -> String {
    let plain = match registry().get(Scope::Topic, key).map(|known| known.kind) {
        Some(Kind::Short | Kind::Int | Kind::Long) => whole_number(text).map(|number| number.to_string()),
        Some(Kind::Boolean) => boolean(text).map(|value| value.to_string()),
        _ => None,
    };
    plain.unwrap_or_else(|| config_value(key, text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_converted_by_the_type_of_their_config() {
        for text in [
            "604_800_000",
            "604800000.0",
            "6.048e+08",
            "6048E5",
            "0x240c8400",
            "7d",
        ] {
            assert_eq!(config_text("retention.ms", text), "604800000", "{text}");
        }
        for (key, text, sent) in [
            ("flush.ms", "9.223372036854776e+18", "9223372036854775807"),
            ("flush.ms", "9223372036854776000", "9223372036854775807"),
            ("flush.ms", "9007199254740993.0", "9007199254740993"),
            ("flush.ms", "1.5", "1.5"),
            ("flush.ms", "1e19", "1e19"),
            ("preallocate", "No", "false"),
            ("strom.restore.topic", "1e3", "1e3"),
        ] {
            assert_eq!(config_text(key, text), sent, "{key}: {text}");
        }
    }
}
