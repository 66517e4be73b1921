//! Formats records with the `%` formats of kcat, or as JSON.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use strom_records::Record;

use super::decoder::DecodedRecord;
use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::json_text;
use crate::kafka::TopicPartition;
use crate::output::{Output, Tone, lines};

/// The parsed value of `--format`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Template(Vec<FormatToken>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum FormatToken {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    Value,
    Headers,
    Timestamp,
    Time,
    KeyLength,
    ValueLength,
    Length,
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut plain = Vec::new();
        let mut rest = text.chars();
        while let Some(letter) = rest.next() {
            let piece = match letter {
                '\\' => {
                    plain.push(
                        escape(&mut rest)
                            .ok_or_else(|| format!("{text:?}: invalid escape sequence after \\"))?,
                    );
                    continue;
                }
                '%' => match rest.next() {
                    Some('%') => {
                        plain.push(b'%');
                        continue;
                    }
                    letter => piece(letter).ok_or_else(|| unknown(text, letter))?,
                },
                other => {
                    plain.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
            };
            if !plain.is_empty() {
                pieces.push(FormatToken::Text(std::mem::take(&mut plain)));
            }
            pieces.push(piece);
        }
        if !plain.is_empty() {
            pieces.push(FormatToken::Text(plain));
        }
        Ok(Self(pieces))
    }
}

fn unknown(text: &str, letter: Option<char>) -> String {
    let shown = letter.map_or_else(String::new, String::from);
    format!("{text:?}: %{shown} is unknown; %t %p %o %k %s %h %T %D %K %S %R and %% are known")
}

fn piece(letter: Option<char>) -> Option<FormatToken> {
    Some(match letter? {
        't' => FormatToken::Topic,
        'p' => FormatToken::Partition,
        'o' => FormatToken::Offset,
        'k' => FormatToken::Key,
        's' | 'v' => FormatToken::Value,
        'h' => FormatToken::Headers,
        'T' => FormatToken::Timestamp,
        'D' => FormatToken::Time,
        'K' => FormatToken::KeyLength,
        'S' => FormatToken::ValueLength,
        'R' => FormatToken::Length,
        _ => return None,
    })
}

/// Parses an escape sequence after its backslash.
fn escape(rest: &mut std::str::Chars<'_>) -> Option<u8> {
    Some(match rest.next()? {
        'n' => b'\n',
        't' => b'\t',
        'r' => b'\r',
        '0' => 0,
        '\\' => b'\\',
        'x' => {
            let (high, low) = (rest.next()?.to_digit(16)?, rest.next()?.to_digit(16)?);
            u8::try_from(high * 16 + low).ok()?
        }
        _ => return None,
    })
}

/// Formats a length like kcat: null has the length -1.
fn length(bytes: Option<&bytes::Bytes>) -> String {
    bytes.map_or_else(|| "-1".to_owned(), |bytes| bytes.len().to_string())
}

impl Template {
    pub(super) fn write(
        &self,
        output: &mut Output,
        key: &TopicPartition,
        record: &Record,
    ) -> Result<(), Error> {
        for piece in &self.0 {
            match piece {
                FormatToken::Text(text) => output.raw(text)?,
                FormatToken::Topic => output.raw(key.topic.as_bytes())?,
                FormatToken::Partition => output.raw(key.partition.to_string().as_bytes())?,
                FormatToken::Offset => output.raw(record.offset.to_string().as_bytes())?,
                FormatToken::Key => output.raw(record.key.as_deref().unwrap_or_default())?,
                FormatToken::Value => output.raw(record.value.as_deref().unwrap_or_default())?,
                FormatToken::Headers => output.raw(&headers(record))?,
                FormatToken::Timestamp => output.raw(record.timestamp.to_string().as_bytes())?,
                FormatToken::Time => output.raw(rfc3339(record.timestamp).as_bytes())?,
                FormatToken::KeyLength => output.raw(length(record.key.as_ref()).as_bytes())?,
                FormatToken::ValueLength => output.raw(length(record.value.as_ref()).as_bytes())?,
                FormatToken::Length => {
                    let sum = record.key.as_ref().map_or(0, bytes::Bytes::len)
                        + record.value.as_ref().map_or(0, bytes::Bytes::len);
                    output.raw(sum.to_string().as_bytes())?;
                }
            }
        }
        Ok(())
    }
}

/// Writes the value on a line, as scripts expect. On a terminal the key comes first, and control characters are escaped.
pub(super) fn write_line(output: &mut Output, record: &Record) -> Result<(), Error> {
    let value = record.value.as_deref().unwrap_or_default();
    let Some(terminal) = output.terminal() else {
        output.raw(value)?;
        return output.raw(b"\n");
    };
    let text = |bytes: &[u8]| lines(&String::from_utf8_lossy(bytes)).into_owned();
    let key = record
        .key
        .as_deref()
        .map(|key| terminal.paint(&text(key), Tone::Heading) + "  ");
    let line = key.unwrap_or_default() + &text(value) + "\n";
    output.raw(line.as_bytes())
}

/// Formats headers like kcat: `a=1,b=2`, with `NULL` for a null value.
fn headers(record: &Record) -> Vec<u8> {
    let mut text = Vec::new();
    for header in record.headers.iter() {
        if !text.is_empty() {
            text.push(b',');
        }
        text.extend_from_slice(&header.key);
        text.push(b'=');
        text.extend_from_slice(header.value.as_deref().unwrap_or(b"NULL"));
    }
    text
}

/// A record as JSON. Bytes that are not valid UTF-8 are in the `_base64` fields, which are left out otherwise.
#[derive(Serialize)]
struct JsonRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    headers: Vec<JsonHeader>,
}

#[derive(Serialize)]
struct JsonHeader {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// The bytes as text if they are valid UTF-8, otherwise in base64.
pub(crate) fn text_of(bytes: Option<&bytes::Bytes>) -> (Option<&str>, Option<String>) {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => (None, None),
        Some((Ok(text), _)) => (Some(text), None),
        Some((Err(_), bytes)) => (None, Some(STANDARD.encode(bytes))),
    }
}

pub(super) fn write_item(
    output: &mut Output,
    at: &TopicPartition,
    record: &Record,
    decoded: &DecodedRecord,
) -> Result<(), Error> {
    let (key, key_base64) = text_of(record.key.as_ref().filter(|_| decoded.key.is_none()));
    let (value, value_base64) = text_of(record.value.as_ref().filter(|_| decoded.value.is_none()));
    let headers = record.headers.iter().map(|header| {
        let (value, value_base64) = text_of(header.value.as_ref());
        JsonHeader {
            key: String::from_utf8_lossy(&header.key).into_owned(),
            key_base64: text_of(Some(&header.key)).1,
            value: value.map(str::to_owned),
            value_base64,
        }
    });
    let item = JsonRecord {
        topic: &at.topic,
        partition: at.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key,
        key_base64,
        value,
        value_base64,
        headers: headers.collect(),
    };
    if decoded.key.is_none() && decoded.value.is_none() {
        return output.item(&item);
    }
    let json = serde_json::to_string(&item).map_err(|error| Error::Output(error.into()))?;
    let items = json_text::items(&json);
    let fields = items.as_chunks().0.iter().map(|[name, value]| {
        let replacement = match name.trim_matches('"') {
            "key" => decoded.key.as_ref(),
            "value" => decoded.value.as_ref(),
            _ => None,
        };
        format!("{name}:{}", replacement.unwrap_or(value))
    });
    output.json_item(&format!("{{{}}}", fields.collect::<Vec<_>>().join(",")))
}

#[cfg(test)]
mod tests;
