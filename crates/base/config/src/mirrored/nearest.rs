//! Finds the valid value of a topic config that is nearest to the value of another cluster.

use super::{ConfigCopy, Omission};
use crate::key::Key;
use crate::kind::Kind;
use crate::valid::Valid;

/// Limits that a negative number switches off. Redpanda reports a disabled limit as -1.
const LIMITS: &[&str] = &[
    "delete.retention.ms",
    "flush.messages",
    "flush.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "segment.bytes",
    "segment.ms",
];

pub(super) fn nearest_value(key: &Key, text: Option<&str>) -> ConfigCopy {
    let valid = |text: &str| key.parse(text).ok().map(|value| value.to_string());
    if let Some(same) = text.and_then(|text| valid(text).or_else(|| valid(&respelled(key, text)?))) {
        return ConfigCopy::Same(same);
    }
    let near = text.and_then(|text| approximated(key, text.trim()));
    let near = near.or_else(|| keeping_all_records(key.name));
    match near.and_then(|near| valid(&near)) {
        Some(near) => ConfigCopy::Nearest(near),
        None => ConfigCopy::Omitted(Omission::Invalid),
    }
}

/// The same value in Kafka's spelling.
fn respelled(key: &Key, text: &str) -> Option<String> {
    match &key.valid {
        Valid::OneOf(names) => {
            let word = text.trim().replace(['_', '-'], "");
            let name = names.iter().find(|name| name.eq_ignore_ascii_case(&word))?;
            Some((*name).to_owned())
        }
        // Redpanda's name for an empty `cleanup.policy`.
        Valid::EachOf(_) if words(text) == ["none"] => Some(String::new()),
        Valid::EachOf(_) => Some(words(text).join(",")),
        _ => None,
    }
}

/// The elements of a list in lower case, without brackets and quotes.
fn words(text: &str) -> Vec<String> {
    let words = text
        .split([',', ' ', '[', ']', '"'])
        .filter(|word| !word.is_empty());
    words.map(str::to_ascii_lowercase).collect()
}

fn approximated(key: &Key, text: &str) -> Option<String> {
    if let Valid::EachOf(names) = &key.valid {
        let mut words = words(text);
        words.retain(|word| names.contains(&word.as_str()));
        return Some(words.join(","));
    }
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?;
    let (min, max) = match key.valid {
        Valid::Range { min, max } => (min, max),
        Valid::RangeOrMinusOne { min, max } => (min, Some(max)),
        _ => (-1, None),
    };
    let max = match key.kind {
        Kind::Int => max.unwrap_or(i64::from(i32::MAX)),
        Kind::Long | Kind::Double => max.unwrap_or(i64::MAX),
        _ => return None,
    };
    // Rounding up keeps records longer. Rust formats a whole number without an exponent, so only its size can be wrong.
    let whole = match format!("{:.0}", number.ceil()).parse::<i64>() {
        _ if number < 0.0 && LIMITS.contains(&key.name) => max,
        Ok(whole) if number >= 0.0 => whole,
        Ok(whole) => whole.min(-1),
        Err(_) if number < 0.0 => min,
        Err(_) => max,
    };
    Some(whole.clamp(min, max).to_string())
}

/// The value for a config that decides when records are deleted, if the source's value is not understood.
fn keeping_all_records(key: &str) -> Option<String> {
    match key {
        "cleanup.policy" => Some(String::new()),
        "retention.bytes" | "retention.ms" => Some("-1".to_owned()),
        "delete.retention.ms" | "max.compaction.lag.ms" | "min.compaction.lag.ms" => {
            Some(i64::MAX.to_string())
        }
        _ => None,
    }
}
