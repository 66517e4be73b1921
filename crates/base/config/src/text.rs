//! Decodes text files whose encoding is unknown.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The text of a file without its byte-order mark. Never fails, since bytes that are not UTF-8 are read as ISO-8859-1.
///
/// Java writes ISO-8859-1, editors write UTF-8, and PowerShell's `>` writes UTF-16. ISO-8859-1 text with characters
/// beyond ASCII is almost never valid UTF-8, so the two can be distinguished. UTF-16 without a mark is recognized by
/// its first character, which is ASCII in every configuration file (YAML 1.2, section 5.2).
pub fn decode_text(bytes: &[u8]) -> Cow<'_, str> {
    decode_marked(bytes).unwrap_or_else(|| match bytes {
        [first, 0, ..] if *first != 0 => UTF_16LE.decode_without_bom_handling(bytes).0,
        [0, second, ..] if *second != 0 => UTF_16BE.decode_without_bom_handling(bytes).0,
        _ => {
            std::str::from_utf8(bytes).map_or_else(|_| encoding_rs::mem::decode_latin1(bytes), Cow::Borrowed)
        }
    })
}

/// The text without its byte-order mark, if it has one.
pub fn decode_marked(bytes: &[u8]) -> Option<Cow<'_, str>> {
    // Detects the encoding by the mark.
    Encoding::for_bom(bytes).map(|_| UTF_8.decode(bytes).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "name: Z\u{fc}rich\r\n";
        let utf_16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        let (little, big) = (utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes));
        for (encoding, bytes) in [
            ("ISO-8859-1", text.chars().map(|letter| letter as u8).collect()),
            ("UTF-8", text.as_bytes().to_vec()),
            ("UTF-8 with a mark", [b"\xef\xbb\xbf", text.as_bytes()].concat()),
            ("UTF-16 LE with a mark", [b"\xff\xfe", &little[..]].concat()),
            ("UTF-16 BE with a mark", [b"\xfe\xff", &big[..]].concat()),
            ("UTF-16 LE", little),
            ("UTF-16 BE", big),
        ] {
            assert_eq!(decode_text(&bytes), text, "{encoding}");
        }
        assert_eq!(decode_text(b""), "");
        assert_eq!(decode_text(b"a"), "a");
    }
}
