//! Limits the memory for decoded messages, because a schema can expand each byte of a message to a megabyte.

use serde_json::{Number, Value};

use super::message::DecodeError;

/// Memory limit for the decoded values of a message.
const BYTES_MAX: usize = 16 << 20;
/// Memory that each value needs in addition to its text.
const VALUE_BYTES: usize = 80;
const DEPTH_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct DecodeBudget {
    left: usize,
}

impl DecodeBudget {
    pub(super) fn new() -> Self {
        DecodeBudget { left: BYTES_MAX }
    }

    /// Reserves memory for a value with `text` bytes at the nesting level `depth`. After the first failure, all later
    /// calls fail too.
    pub(super) fn take(&mut self, text: usize, depth: usize) -> Option<()> {
        let left = self.left.checked_sub(text.saturating_add(VALUE_BYTES));
        let left = left.filter(|_| depth <= DEPTH_MAX);
        self.left = left.unwrap_or(0);
        left.map(|_| ())
    }

    /// Why decoding has failed.
    pub(super) fn reason(&self) -> DecodeError {
        match self.left {
            0 => DecodeError::TooLarge,
            _ => DecodeError::Mismatch,
        }
    }
}

/// JSON has no number for infinity, so special values become strings.
pub(super) fn double(number: f64) -> Value {
    match Number::from_f64(number) {
        Some(number) => Value::Number(number),
        None if number.is_nan() => Value::from("NaN"),
        None if number > 0.0 => Value::from("Infinity"),
        None => Value::from("-Infinity"),
    }
}

/// Keeps the shortest digits: 1.1 does not become 1.100000023841858.
pub(super) fn single(number: f32) -> Value {
    double(number.to_string().parse().unwrap_or(f64::from(number)))
}
