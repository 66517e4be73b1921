//! Avro's logical types: dates, times, UUIDs and decimals.

use prost_reflect::prost_types::Timestamp;
use serde_json::Value;
use uuid::Uuid;

use super::parser::Node;

const DAY_SECONDS: i64 = 86_400;
/// Maximum number of bytes that a decimal of a fixed size has in addition to its digits.
const PADDING_MAX: usize = 1000;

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
pub(super) fn logical(kind: &str, json: &Value) -> Option<Node> {
    let name = json.get("logicalType")?.as_str()?;
    Some(match (kind, name) {
        ("bytes" | "fixed", "decimal") => {
            let scale = json.get("scale").and_then(Value::as_u64).unwrap_or(0);
            Node::Decimal {
                scale: usize::try_from(scale).ok()?,
                len: None,
            }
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

/// Parses a date or time in the form of [`time`].
pub(super) fn parse_time(kind: Time, text: &str) -> Option<i64> {
    let (text, units) = match kind {
        Time::Date => (format!("{text}T00:00:00Z"), 1),
        Time::OfDay(units) => (format!("1970-01-01T{text}Z"), units),
        Time::Instant(units) => (text.to_owned(), units),
        Time::Local(units) => (format!("{text}Z"), units),
    };
    let Timestamp { seconds, nanos } = text.parse().ok()?;
    match kind {
        Time::Date => Some(seconds.div_euclid(DAY_SECONDS)),
        _ => seconds
            .checked_mul(units)?
            .checked_add(i64::from(nanos) / (1_000_000_000 / units)),
    }
}

pub(super) fn uuid(bytes: [u8; 16]) -> Value {
    Value::from(Uuid::from_bytes(bytes).to_string())
}

/// Formats a big-endian integer with `scale` digits after the decimal point. Returns `None` if it has more than 38
/// digits.
pub(super) fn decimal(bytes: &[u8], scale: usize) -> Option<String> {
    let is_negative = *bytes.first()? >= 0x80;
    let padding = if is_negative { 0xff } else { 0 };
    let bytes = match bytes.len().checked_sub(size_of::<i128>()) {
        None | Some(0) => bytes,
        Some(more) => {
            let (front, rest) = bytes.split_at_checked(more)?;
            let is_padding = front.iter().all(|byte| *byte == padding);
            let keeps_sign = rest.first().is_some_and(|byte| (*byte >= 0x80) == is_negative);
            (is_padding && keeps_sign).then_some(rest)?
        }
    };
    if scale > 38 {
        return None;
    }
    let start = if is_negative { -1_i128 } else { 0 };
    let number = bytes
        .iter()
        .fold(start, |number, byte| (number << 8) | i128::from(*byte));
    let digits = format!("{:0width$}", number.unsigned_abs(), width = scale + 1);
    let (whole, part) = digits.split_at_checked(digits.len() - scale)?;
    let sign = if is_negative { "-" } else { "" };
    let point = if scale > 0 { "." } else { "" };
    Some(format!("{sign}{whole}{point}{part}"))
}

/// The opposite of [`decimal`]: a big-endian integer, with `len` bytes or as few as possible. Returns `None` if the number
/// has more than `scale` digits after the decimal point, or does not fit.
pub(super) fn decimal_bytes(text: &str, scale: usize, len: Option<usize>) -> Option<Vec<u8>> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    let part = part.trim_end_matches('0');
    let zeros = scale.checked_sub(part.len()).filter(|zeros| *zeros <= 38)?;
    if !part.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let number: i128 = format!("{whole}{part}{}", "0".repeat(zeros)).parse().ok()?;
    let padding = if number < 0 { 0xff } else { 0 };
    let bytes = number.to_be_bytes();
    // The first byte of the number must keep its sign.
    let is_padding =
        |pair: &[u8]| matches!(pair, [first, second] if *first == padding && (second ^ padding) < 0x80);
    let spare = bytes.windows(2).take_while(|pair| is_padding(pair)).count();
    let shortest = bytes.get(spare..)?;
    let front = match len {
        Some(len) => len
            .checked_sub(shortest.len())
            .filter(|front| *front <= PADDING_MAX)?,
        None => 0,
    };
    Some([vec![padding; front].as_slice(), shortest].concat())
}
