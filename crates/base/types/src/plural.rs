//! Numbers with a noun in the singular or plural, for messages.

use std::fmt::Display;

/// Such as `1 record` or `5 records`.
pub fn quantity<T: Copy + Display + PartialEq + From<u8>>(count: T, noun: &str) -> String {
    let plural = if count == T::from(1) { "" } else { "s" };
    format!("{count} {noun}{plural}")
}
