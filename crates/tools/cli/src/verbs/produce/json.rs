//! Parses the lines of `strom produce --json`.
//!
//! Keys, values and headers are copied as text. `serde_json::Value` would round their numbers.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::encoder::Encoders;
use super::line::{Header, Line};
use crate::json_text::{JsonFields, items};
use crate::text_file::json_error;

/// All or some fields that `consume --json` prints.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonLine {
    #[serde(rename = "key")]
    _key: Option<IgnoredAny>,
    key_base64: Option<String>,
    #[serde(rename = "value")]
    _value: Option<IgnoredAny>,
    value_base64: Option<String>,
    headers: Option<JsonHeaders>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    /// `consume` prints topic and offset. They are ignored here.
    #[serde(rename = "topic")]
    _topic: Option<String>,
    #[serde(rename = "offset")]
    _offset: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonHeader {
    key: String,
    key_base64: Option<String>,
    #[serde(rename = "value")]
    _value: Option<IgnoredAny>,
    value_base64: Option<String>,
}

/// A list of headers, or an object, which is shorter to write. An untagged enum would give worse errors.
struct JsonHeaders(Vec<JsonHeader>);

impl<'de> Deserialize<'de> for JsonHeaders {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(JsonHeaders(Vec::new()))
    }
}

impl<'de> Visitor<'de> for JsonHeaders {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list of headers")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(header) = list.next_element()? {
            self.0.push(header);
        }
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((key, _value)) = map.next_entry()? {
            self.0.push(JsonHeader {
                key,
                key_base64: None,
                _value,
                value_base64: None,
            });
        }
        Ok(self)
    }
}

pub(super) fn parse_json(line: &[u8], encoders: &Encoders) -> Result<Line, String> {
    let text = str::from_utf8(line).map_err(|_| {
        "the text is not UTF-8; convert the file, for example with `iconv -f WINDOWS-1252 -t UTF-8`"
            .to_owned()
    })?;
    // Files that were concatenated can each start with a byte order mark.
    let text = text.trim_start_matches('\u{feff}');
    if text.trim_start().starts_with('[') {
        return Err("expected one object on each line, not a list; `jq -c '.[]'` converts it".to_owned());
    }
    let read: JsonLine = serde_json::from_str(text).map_err(|error| match error.is_eof() {
        true => "the object does not end on this line; `jq -c .` puts each object on one line".to_owned(),
        false => json_error(text, &error).replace(" at line 1 column ", " at column "),
    })?;
    let texts = JsonFields::of(text)?;
    let headers = read.headers.into_iter().flat_map(|headers| headers.0);
    let headers = headers.zip(header_values(texts.get("headers").unwrap_or("[]"))?);
    // An encoder needs JSON, so strings keep their quotes.
    let part = |name, base64: Option<String>, has_encoder: bool| match texts.get(name) {
        Some(json) if has_encoder => Ok(Some(json.into())),
        json => field(json, base64.as_deref()),
    };
    Ok(Line {
        key: part("key", read.key_base64, encoders.key.is_some())?,
        value: part("value", read.value_base64, encoders.value.is_some())?,
        headers: headers.map(header).collect::<Result<_, String>>()?,
        partition: read.partition,
        timestamp: read.timestamp,
    })
}

fn header_values(headers: &str) -> Result<Vec<String>, String> {
    if let Ok(JsonFields(fields)) = JsonFields::of(headers) {
        return Ok(fields.into_iter().map(|(_, value)| value).collect());
    }
    let value = |header: &String| Ok(JsonFields::of(header)?.get("value").unwrap_or("null").to_owned());
    items(headers).iter().map(value).collect()
}

fn header((json, value): (JsonHeader, String)) -> Result<Header, String> {
    let name = field(None, json.key_base64.as_deref())?;
    let value = field(Some(&value), json.value_base64.as_deref())?;
    Ok((name.unwrap_or_else(|| json.key.into_bytes()), value))
}

/// The bytes in base64 if they are set. Otherwise the characters of a string, or the JSON of another value.
fn field(value: Option<&str>, encoded: Option<&str>) -> Result<Option<Vec<u8>>, String> {
    let bytes = match (encoded, value) {
        (Some(text), _) => STANDARD
            .decode(text)
            .map_err(|error| format!("{text:?} is not valid base64: {error}"))?,
        (None, Some(json)) if json.starts_with('"') => serde_json::from_str::<String>(json)
            .map_err(|_| "a string has half of a surrogate pair (\\ud800 to \\udfff)".to_owned())?
            .into_bytes(),
        (None, None | Some("null")) => return Ok(None),
        (None, Some(json)) => json.into(),
    };
    Ok(Some(bytes))
}
