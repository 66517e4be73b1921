//! Converts bytes to readable text.

use std::fmt::Write;

/// The bytes as UTF-8 text, or `None` if they contain control characters. Escape codes are allowed, because they are
/// common in log messages.
pub fn printable(bytes: &[u8]) -> Option<&str> {
    let is_odd = |c: char| c.is_control() && !matches!(c, '\n' | '\r' | '\t' | '\x1b');
    let text = std::str::from_utf8(bytes).ok()?;
    (!text.chars().any(is_odd)).then_some(text)
}

pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// Text if the bytes are printable, otherwise `0x` and hexadecimal digits. Text that looks like the second form gets
/// that form too.
pub(crate) fn printable_or_hex(bytes: &[u8]) -> String {
    let text = printable(bytes).filter(|text| from_prefixed_hex(text).is_none());
    let text = text.map(str::to_owned);
    text.unwrap_or_else(|| format!("0x{}", hex(bytes)))
}

/// The bytes of a text in the form of [`printable_or_hex`].
pub fn from_printable_or_hex(text: &str) -> Vec<u8> {
    from_prefixed_hex(text).unwrap_or_else(|| text.as_bytes().to_vec())
}

pub(crate) fn from_prefixed_hex(text: &str) -> Option<Vec<u8>> {
    text.strip_prefix("0x").and_then(from_hex)
}

pub(crate) fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let (pairs, rest) = digits.as_bytes().as_chunks::<2>();
    let byte = |pair: &[u8; 2]| {
        let pair = std::str::from_utf8(pair).ok()?;
        u8::from_str_radix(pair, 16)
            .ok()
            .filter(|_| !pair.starts_with('+'))
    };
    let bytes = pairs.iter().map(byte).collect();
    if rest.is_empty() { bytes } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_data_can_be_written_as_text() {
        for bytes in [&b""[..], b"abc", b"\x00\xff", b"0x41", b"0x"] {
            assert_eq!(from_printable_or_hex(&printable_or_hex(bytes)), bytes);
        }
        assert_eq!(from_printable_or_hex("0xz"), b"0xz");
        assert_eq!(
            (from_hex("0"), from_hex("+1"), from_hex("0aF0")),
            (None, None, Some(vec![10, 0xf0]))
        );
    }
}
