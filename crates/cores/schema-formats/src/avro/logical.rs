//! Avro's logical types: dates, times, UUIDs and decimals.

use num_bigint::{BigInt, Sign};
use prost_reflect::prost_types::Timestamp;
use serde_json::Value;
use uuid::Uuid;

use super::parser::Node;
use crate::decimal::{DIGITS_MAX, Decimal};
use crate::exact_json::ExactJson;

const DAY_SECONDS: i64 = 86_400;
/// Longer decimals are shown as bytes. These bytes hold fewer than [`DIGITS_MAX`] digits.
const DECIMAL_BYTES_MAX: usize = 4096;

/// A type for dates or times. The number is the number of units per second.
#[derive(Clone, Copy, Debug)]
pub(super) enum Time {
    /// Days since 1970.
    Date,
    /// Time of day.
    OfDay(i64),
    /// Point in time, in UTC.
    Instant(i64),
    /// Local date and time, without a time zone.
    Local(i64),
}

impl Time {
    /// Whether the underlying type can hold the number. That of dates and of times in milliseconds is `int`.
    pub(super) fn can_hold(self, number: i64) -> bool {
        !matches!(self, Time::Date | Time::OfDay(1_000)) || i32::try_from(number).is_ok()
    }

    /// What users can enter.
    pub(super) fn example(self) -> &'static str {
        match self {
            Time::Date => "a date such as 2024-02-29",
            Time::OfDay(_) => "a time such as 13:05:07",
            Time::Instant(_) => "a time such as 2024-02-29T13:05:07Z",
            Time::Local(_) => "a time such as 2024-02-29T13:05:07",
        }
    }
}

/// The logical type of `json`, whose underlying type is `kind`. Unknown logical types are shown as their underlying
/// type.
pub(super) fn logical(kind: &str, json: &ExactJson) -> Option<Node> {
    let name = json.get("logicalType")?.as_str()?;
    Some(match (kind, name) {
        ("bytes" | "fixed", "decimal") => {
            let size = |name: &str| json.get(name).and_then(ExactJson::as_integer::<usize>);
            Node::Decimal(DecimalType {
                precision: size("precision")
                    .filter(|digits| *digits > 0)
                    .unwrap_or(DIGITS_MAX),
                scale: size("scale").unwrap_or(0),
                len: None,
            })
        }
        ("fixed", "uuid") => Node::Uuid,
        ("int", "date") => Node::Time(Time::Date),
        ("int" | "long", _) => {
            let (name, unit) = name.rsplit_once('-')?;
            let units = match unit {
                "millis" => 1_000,
                "micros" => 1_000_000,
                "nanos" => 1_000_000_000,
                _ => return None,
            };
            Node::Time(match name {
                "time" => Time::OfDay(units),
                "timestamp" => Time::Instant(units),
                "local-timestamp" => Time::Local(units),
                _ => return None,
            })
        }
        _ => return None,
    })
}

/// Formats a date or time in ISO 8601.
pub(super) fn time(kind: Time, number: i64) -> Value {
    let text = |units: i64| {
        let nanos = number.rem_euclid(units) * (1_000_000_000 / units);
        let time = Timestamp {
            seconds: number.div_euclid(units),
            nanos: i32::try_from(nanos).unwrap_or(0),
        };
        time.to_string()
    };
    let of_day = 0..DAY_SECONDS;
    Value::from(match kind {
        Time::Date => {
            let Some(seconds) = number.checked_mul(DAY_SECONDS) else {
                return Value::from(number);
            };
            let time = Timestamp { seconds, nanos: 0 }.to_string();
            time.split('T').next().unwrap_or_default().to_owned()
        }
        Time::OfDay(units) if of_day.contains(&number.div_euclid(units)) => {
            let time = text(units);
            let time = time.split('T').nth(1).unwrap_or_default();
            time.trim_end_matches('Z').to_owned()
        }
        Time::OfDay(_) => return Value::from(number),
        Time::Instant(units) => text(units),
        Time::Local(units) => text(units).trim_end_matches('Z').to_owned(),
    })
}

/// Parses a date or time in the form of [`time`]. Also returns whether the type loses digits of it.
pub(super) fn parse_time(kind: Time, text: &str) -> Option<(i64, bool)> {
    let (text, units) = match kind {
        Time::Date => (format!("{text}T00:00:00Z"), 1),
        Time::OfDay(units) => (format!("1970-01-01T{text}Z"), units),
        Time::Instant(units) => (text.to_owned(), units),
        Time::Local(units) => (format!("{text}Z"), units),
    };
    let Timestamp { seconds, nanos } = text.parse().ok()?;
    match kind {
        Time::Date => Some((seconds.div_euclid(DAY_SECONDS), false)),
        _ => {
            let nanos = i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
            let unit = i128::from(1_000_000_000 / units);
            Some((i64::try_from(nanos.div_euclid(unit)).ok()?, nanos % unit != 0))
        }
    }
}

pub(super) fn uuid(bytes: [u8; 16]) -> Value {
    Value::from(Uuid::from_bytes(bytes).to_string())
}

/// A big-endian integer of `precision` digits, of which `scale` come after the decimal point.
#[derive(Clone, Copy, Debug)]
pub(super) struct DecimalType {
    pub(super) precision: usize,
    pub(super) scale: usize,
    /// The size of the underlying `fixed`, or `None` for `bytes`.
    pub(super) len: Option<usize>,
}

impl DecimalType {
    /// Returns `None` if the bytes are empty, or have more digits than the type allows.
    pub(super) fn decode(self, bytes: &[u8]) -> Option<String> {
        if bytes.is_empty() || bytes.len() > DECIMAL_BYTES_MAX || self.scale > DIGITS_MAX {
            return None;
        }
        let number = BigInt::from_signed_bytes_be(bytes);
        let digits = number.magnitude().to_string();
        if digits.len() > self.precision {
            return None;
        }
        let digits = format!("{digits:0>width$}", width = self.scale + 1);
        let (whole, fraction) = digits.split_at_checked(digits.len() - self.scale)?;
        let sign = if number.sign() == Sign::Minus { "-" } else { "" };
        let point = if self.scale > 0 { "." } else { "" };
        Some(format!("{sign}{whole}{point}{fraction}"))
    }

    /// Returns `None` if the text is not a number, or has too many digits.
    pub(super) fn encode(self, text: &str) -> Option<Vec<u8>> {
        let number = Decimal::parse(text)?.scaled(i64::try_from(self.scale).ok()?, self.precision)?;
        let shortest = number.to_signed_bytes_be();
        let len = self.len.unwrap_or(shortest.len());
        if len > DECIMAL_BYTES_MAX {
            return None;
        }
        let padding = if number.sign() == Sign::Minus { 0xff } else { 0 };
        let mut bytes = vec![padding; len.checked_sub(shortest.len())?];
        bytes.extend(shortest);
        Some(bytes)
    }
}
