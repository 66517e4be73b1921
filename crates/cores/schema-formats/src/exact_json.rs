//! JSON whose numbers keep all their digits, unlike those of `serde_json::Value`.

use indexmap::IndexMap;
use serde::de::{Error as _, IgnoredAny};
use serde_json::Error;

/// The same limit as in `serde_json`.
const DEPTH_MAX: usize = 128;

pub(crate) type JsonObject = IndexMap<String, ExactJson>;

#[derive(Clone, Debug)]
pub(crate) enum ExactJson {
    Null,
    Boolean(bool),
    /// The number as it was written.
    Number(String),
    Text(String),
    Array(Vec<ExactJson>),
    Object(JsonObject),
}

impl ExactJson {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let mut tokens = json_tokens(text)?.filter(|token| !matches!(*token, "," | ":"));
        let first = tokens.next().unwrap_or_default();
        Self::read(first, &mut tokens, 0)
    }

    fn read<'a>(first: &str, rest: &mut impl Iterator<Item = &'a str>, depth: usize) -> Result<Self, Error> {
        Ok(match first {
            "[" | "{" if depth >= DEPTH_MAX => return Err(Error::custom("it is nested too deeply")),
            "[" => {
                let mut items = Vec::new();
                while let Some(first) = rest.next().filter(|token| *token != "]") {
                    items.push(Self::read(first, rest, depth + 1)?);
                }
                Self::Array(items)
            }
            "{" => {
                let mut fields = JsonObject::new();
                while let Some(name) = rest.next().filter(|token| *token != "}") {
                    let first = rest.next().unwrap_or_default();
                    fields.insert(serde_json::from_str(name)?, Self::read(first, rest, depth + 1)?);
                }
                Self::Object(fields)
            }
            "null" => Self::Null,
            "true" | "false" => Self::Boolean(first == "true"),
            _ if first.starts_with('"') => Self::Text(serde_json::from_str(first)?),
            _ => Self::Number(first.to_owned()),
        })
    }

    /// A field of an object.
    pub(crate) fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub(crate) fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Boolean(value) => Some(*value),
            _ => None,
        }
    }

    pub(crate) fn as_number(&self) -> Option<&str> {
        match self {
            Self::Number(text) => Some(text),
            _ => None,
        }
    }

    /// A number without a decimal point or an exponent, if it fits into `T`.
    pub(crate) fn as_integer<T: TryFrom<i128>>(&self) -> Option<T> {
        T::try_from(self.as_number()?.parse::<i128>().ok()?).ok()
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn as_array(&self) -> Option<&[Self]> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    pub(crate) fn as_object(&self) -> Option<&JsonObject> {
        match self {
            Self::Object(fields) => Some(fields),
            _ => None,
        }
    }

    /// The text without whitespace.
    pub(crate) fn compact(&self, sort_keys: bool) -> String {
        let mut text = String::new();
        self.write(&mut text, sort_keys);
        text
    }

    fn write(&self, text: &mut String, sort_keys: bool) {
        let quoted = |plain: &str| serde_json::Value::from(plain).to_string();
        match self {
            Self::Null => text.push_str("null"),
            Self::Boolean(value) => text.push_str(&value.to_string()),
            Self::Number(number) => text.push_str(number),
            Self::Text(plain) => text.push_str(&quoted(plain)),
            Self::Array(items) => {
                text.push('[');
                for (index, item) in items.iter().enumerate() {
                    text.extend((index > 0).then_some(','));
                    item.write(text, sort_keys);
                }
                text.push(']');
            }
            Self::Object(fields) => {
                let mut fields: Vec<_> = fields.iter().collect();
                if sort_keys {
                    fields.sort_by_key(|(name, _)| *name);
                }
                text.push('{');
                for (index, (name, value)) in fields.into_iter().enumerate() {
                    text.extend((index > 0).then_some(','));
                    text.push_str(&quoted(name));
                    text.push(':');
                    value.write(text, sort_keys);
                }
                text.push('}');
            }
        }
    }

    /// A short description for error messages.
    pub(crate) fn summary(&self) -> String {
        let text = match self {
            Self::Null => "null".to_owned(),
            Self::Boolean(value) => value.to_string(),
            Self::Number(text) => text.clone(),
            Self::Text(text) => serde_json::Value::from(text.as_str()).to_string(),
            Self::Array(_) => "a list".to_owned(),
            Self::Object(_) => "an object".to_owned(),
        };
        text.chars().take(100).collect()
    }
}

/// Checks that `text` is JSON, and splits it into punctuation, texts in quotes, numbers and keywords.
pub fn json_tokens(text: &str) -> Result<impl Iterator<Item = &str>, Error> {
    serde_json::from_str::<IgnoredAny>(text)?;
    let mut rest = text;
    Ok(std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let is_end = |c: char| c.is_ascii_whitespace() || ",]}".contains(c);
        let len = match rest.bytes().next()? {
            b'{' | b'}' | b'[' | b']' | b',' | b':' => 1,
            b'"' => quoted_len(rest)?,
            _ => rest.find(is_end).unwrap_or(rest.len()),
        };
        let (token, after) = rest.split_at_checked(len)?;
        rest = after;
        Some(token)
    }))
}

/// Whether `text` is JSON with more than `limit` tokens. It needs no memory, unlike parsing.
pub fn has_more_tokens(text: &str, limit: usize) -> bool {
    text.len() > limit && json_tokens(text).is_ok_and(|mut tokens| tokens.nth(limit).is_some())
}

/// The length of the quoted text at the start of `text`, with its quotes. Backslashes escape quotes.
pub(crate) fn quoted_len(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().enumerate();
    let (_, quote) = bytes.next()?;
    while let Some((at, byte)) = bytes.next() {
        if byte == quote {
            return Some(at + 1);
        }
        if byte == b'\\' {
            bytes.next();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        let text = r#" {"a\"]" : [19.90 ,23958446825181076828,1e999], "b": {}, "c": "\\\u00e4"} "#;
        let json = ExactJson::parse(text).unwrap();
        let numbers = json.get("a\"]").unwrap().as_array().unwrap();
        let numbers: Vec<_> = numbers.iter().filter_map(ExactJson::as_number).collect();
        assert_eq!(numbers, ["19.90", "23958446825181076828", "1e999"]);
        assert!(json.get("b").unwrap().as_object().unwrap().is_empty());
        assert_eq!(json.get("c").unwrap().as_str(), Some("\\ä"));
    }

    #[test]
    fn compact_text_keeps_numbers_and_the_order_of_keys() {
        let json = ExactJson::parse(r#"{ "b": [1.50, null, true], "a": {"z": "\"", "y": {}} }"#).unwrap();
        assert_eq!(
            json.compact(false),
            r#"{"b":[1.50,null,true],"a":{"z":"\"","y":{}}}"#
        );
        assert_eq!(
            json.compact(true),
            r#"{"a":{"y":{},"z":"\""},"b":[1.50,null,true]}"#
        );
    }

    #[test]
    fn invalid_json_is_refused() {
        let deep = format!("{}{}", "[".repeat(10_000), "]".repeat(10_000));
        for text in ["", "[1 2]", "{\"a\"}", "01", "\"\\ud800\"", deep.as_str()] {
            assert!(ExactJson::parse(text).is_err(), "{text:.20}");
        }
    }
}
