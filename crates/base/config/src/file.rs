//! Parses configuration files: `server.properties` like Kafka, or TOML, in any common encoding.

use std::borrow::Cow;

use encoding_rs::UTF_8;
use java_properties::PropertiesIter;
use thiserror::Error;
use toml::{Table, Value};

use crate::text::decode_text;

/// `(key, value)` pairs in the order of the file. If a key occurs twice, the last value wins.
pub type Entries = Vec<(String, String)>;

#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct SyntaxError(String);

/// Parses properties like `java.util.Properties`. Removes spaces around values, as Kafka does.
pub fn parse_properties(bytes: &[u8]) -> Result<Entries, SyntaxError> {
    let text = join_surrogates(decode_text(bytes));
    let mut entries = Vec::new();
    PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8)
        .read_into(|key, value| entries.push((key, value.trim().to_owned())))
        .map_err(|error| SyntaxError(error.to_string()))?;
    Ok(entries)
}

/// Formats properties so that [`parse_properties`] and Java read the same keys and values.
pub fn format_properties<'a>(entries: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let line = |(key, value)| format!("{}={}\n", escaped(key, true), escaped(value, false));
    entries.into_iter().map(line).collect()
}

fn escaped(text: &str, is_key: bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            ' ' if is_key || at == 0 => escaped.push_str("\\ "),
            '=' | ':' | '#' | '!' if is_key => escaped.extend(['\\', c]),
            '\\' => escaped.push_str("\\\\"),
            // Java reads the file as ISO-8859-1.
            c if !c.is_ascii() || c.is_control() => {
                let mut units = [0; 2];
                let units = c.encode_utf16(&mut units).iter();
                escaped.extend(units.map(|unit| format!("\\u{unit:04x}")));
            }
            c => escaped.push(c),
        }
    }
    escaped
}

/// Parses TOML. Tables and dotted names mean the same: `[num] partitions = 3` is `num.partitions`.
pub fn parse_toml(bytes: &[u8]) -> Result<Entries, SyntaxError> {
    let text = decode_text(bytes);
    let table: Table = text.parse().map_err(|error: toml::de::Error| {
        let cause = if text.lines().any(|line| line.contains('\r')) {
            "a line ends with CR alone; TOML needs LF or CR LF\n"
        } else if text.contains('\u{a0}') {
            "the file has a no-break space; TOML needs ordinary spaces\n"
        } else {
            ""
        };
        SyntaxError(format!("{cause}{error}"))
    })?;
    let mut entries = Vec::new();
    flatten("", table, &mut entries);
    Ok(entries)
}

/// Java escapes a character above U+FFFF as two UTF-16 surrogates, which the parser would read as two characters.
fn join_surrogates(text: Cow<'_, str>) -> Cow<'_, str> {
    let mut joined = String::new();
    let (mut rest, mut is_escaped) = (&*text, false);
    while let Some(letter) = rest.chars().next() {
        let (character, length) = match surrogate_pair(rest) {
            Some(character) if !is_escaped => (character, 12),
            _ => (letter, letter.len_utf8()),
        };
        is_escaped = letter == '\\' && length == 1 && !is_escaped;
        joined.push(character);
        rest = rest.get(length..).unwrap_or_default();
    }
    match joined.len() == text.len() {
        true => text,
        false => joined.into(),
    }
}

/// The character of `\ud83d\ude00`, if `text` begins with such a pair.
fn surrogate_pair(text: &str) -> Option<char> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix("\\u")?;
        u16::from_str_radix(digits, 16).ok()
    };
    let units = [unit(0)?, unit(6)?];
    let mut characters = char::decode_utf16(units);
    characters
        .next()?
        .ok()
        .filter(|character| character.len_utf16() == 2)
}

fn flatten(prefix: &str, table: Table, into: &mut Entries) {
    for (name, value) in table {
        let key = match prefix {
            "" => name,
            prefix => format!("{prefix}.{name}"),
        };
        match value {
            Value::Table(inner) => flatten(&key, inner, into),
            other => into.push((key, text(&other))),
        }
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn all_encodings_give_the_same_entries() {
        let text = "# Z\u{fc}rich\r\nbroker.rack = Z\u{fc}rich \r\nlog.dirs=/a,\\\r\n   /b\r\n";
        let latin_1: Vec<u8> = text.chars().map(|letter| letter as u8).collect();
        let utf_16 = |mark: [u8; 2], order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            mark.into_iter()
                .chain(text.encode_utf16().flat_map(order))
                .collect()
        };
        let escaped = text.replace('\u{fc}', "\\u00fc");
        for (encoding, bytes) in [
            ("ISO-8859-1", latin_1),
            ("UTF-8", text.as_bytes().to_vec()),
            ("UTF-8 with a mark", [b"\xef\xbb\xbf", text.as_bytes()].concat()),
            ("UTF-16 LE", utf_16([0xff, 0xfe], u16::to_le_bytes)),
            ("UTF-16 BE", utf_16([0xfe, 0xff], u16::to_be_bytes)),
            ("escapes", escaped.into_bytes()),
            ("unix line ends", text.replace('\r', "").into_bytes()),
        ] {
            let read = parse_properties(&bytes).unwrap();
            let wanted = [entry("broker.rack", "Z\u{fc}rich"), entry("log.dirs", "/a,/b")];
            assert_eq!(read, wanted, "{encoding}");
        }
        let toml = [
            b"\xef\xbb\xbf".as_slice(),
            b"[broker]\r\nrack = \"Z\xc3\xbcrich\"\r\n",
        ]
        .concat();
        assert_eq!(parse_toml(&toml).unwrap(), [entry("broker.rack", "Z\u{fc}rich")]);
    }

    #[test]
    fn escaped_surrogate_pairs_are_joined() {
        let read = parse_properties(b"broker.rack=a \\uD83D\\uDE00\\ud83d\\ude00 \\\\uD83D").unwrap();
        assert_eq!(read, [entry("broker.rack", "a \u{1f600}\u{1f600} \\uD83D")]);
        assert!(parse_properties(b"a=\\uD83D").is_err());
    }

    #[test]
    fn formatted_properties_are_read_again() {
        let entries = [
            entry("sasl.jaas.config", "X required password=\"a\\b\\\\c\";"),
            entry("a key: #1!", "Z\u{fc}rich \u{1f600}\n\tx"),
            entry("empty", ""),
        ];
        let text = format_properties(entries.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        assert!(text.is_ascii());
        assert_eq!(parse_properties(text.as_bytes()).unwrap(), entries);
    }

    #[test]
    fn syntax_errors_name_the_line() {
        let broken = parse_properties(b"a=1\nb=\\u12x4\n").unwrap_err();
        assert!(broken.to_string().contains('2'), "{broken}");
        assert!(parse_toml(b"a = = 1").is_err());
    }

    #[test]
    fn invisible_mistakes_in_toml_are_named() {
        for (text, cause) in [("a = 1\rb = 2", "CR alone"), ("a\u{a0}= 1\r\n", "no-break space")] {
            let error = parse_toml(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
