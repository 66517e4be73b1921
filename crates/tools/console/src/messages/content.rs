//! The text of a key, value or header.

use bytes::Bytes;
use serde::Serialize;
use strom_schema_formats::{hex, printable};

use super::deserializer::{Payload, SchemaInfo};
use super::format::{Format, is_json};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Content {
    pub(crate) format: Format,
    pub(crate) text: String,
    /// Size of the encoded data, in bytes.
    pub(crate) size: usize,
    /// Whether `text` is truncated.
    pub(crate) cut: bool,
    masked: bool,
    schema_id: Option<u32>,
    schema: Option<SchemaInfo>,
    /// Why the data could not be decoded.
    problem: Option<String>,
}

impl Content {
    /// `size` is the size of the encoded payload. The text is truncated to `limit` bytes.
    pub(crate) fn of(payload: Payload, size: usize, limit: usize) -> Self {
        let (format, text, cut) = match (&payload.shown, payload.format) {
            (None, _) => (Format::Hidden, String::new(), false),
            (Some(shown), decoded) => match readable(shown, decoded) {
                Some((format, text)) => {
                    let end = text.floor_char_boundary(limit);
                    let text = text.get(..end).unwrap_or_default();
                    (format, text.to_owned(), end < shown.len())
                }
                None => {
                    let part = shown.get(..limit / 2).unwrap_or(shown);
                    (Format::Hex, hex(part), part.len() < shown.len())
                }
            },
        };
        Content {
            format,
            text,
            size,
            cut,
            masked: payload.masked,
            schema_id: payload.schema_id,
            schema: payload.schema,
            // JSON is readable without its schema.
            problem: payload
                .problem
                .filter(|_| format != Format::Json || payload.schema_id.is_none()),
        }
    }

    /// For bytes without a schema or masks.
    pub(crate) fn plain(bytes: &Bytes, limit: usize) -> Self {
        let payload = Payload {
            shown: Some(bytes.clone()),
            ..Payload::default()
        };
        Content::of(payload, bytes.len(), limit)
    }
}

fn readable(bytes: &[u8], decoded: Option<Format>) -> Option<(Format, &str)> {
    let text = std::str::from_utf8(bytes).ok()?;
    match decoded {
        Some(Format::Hex) => return None,
        Some(format) => return Some((format, text)),
        None => {}
    }
    if is_json(bytes) {
        return Some((Format::Json, text));
    }
    printable(bytes).map(|text| (Format::Text, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(bytes: &'static [u8], limit: usize) -> (Format, String, bool) {
        let content = Content::plain(&Bytes::from_static(bytes), limit);
        assert_eq!(content.size, bytes.len());
        (content.format, content.text, content.cut)
    }

    #[test]
    fn formats_are_detected() {
        let whole = |format, text: &str| (format, text.to_owned(), false);
        for (bytes, format, text) in [
            (&b"{\"a\":  1}"[..], Format::Json, "{\"a\":  1}"),
            (b"{\"a\":", Format::Text, "{\"a\":"),
            (
                b"<script>alert(1)</script>",
                Format::Text,
                "<script>alert(1)</script>",
            ),
            (b"\x1b[31mred", Format::Text, "\x1b[31mred"),
            (b"\x00\x01\xff", Format::Hex, "0001ff"),
            (b"a\x00b", Format::Hex, "610062"),
            (b"", Format::Text, ""),
        ] {
            assert_eq!(content(bytes, 100), whole(format, text));
        }
    }

    #[test]
    fn long_text_is_truncated_between_characters() {
        assert_eq!(content("aä".as_bytes(), 2), (Format::Text, "a".to_owned(), true));
        assert_eq!(
            content(b"\xff\xfe\xfd", 4),
            (Format::Hex, "fffe".to_owned(), true)
        );
    }
}
