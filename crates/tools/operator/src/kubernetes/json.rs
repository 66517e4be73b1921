//! Parses responses whose objects may be nested deeper than `serde_json` accepts.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

const DEPTH_MAX: usize = 32;

/// Replaces values below [`DEPTH_MAX`] levels with null. Otherwise one such object would make a whole list unreadable.
pub(super) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, serde_json::Error> {
    let mut text = serde_json::Deserializer::from_slice(bytes);
    let value = LevelsLeft(DEPTH_MAX).deserialize(&mut text)?;
    text.end()?;
    serde_json::from_value(value)
}

#[derive(Clone, Copy)]
struct LevelsLeft(usize);

impl<'de> DeserializeSeed<'de> for LevelsLeft {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, text: D) -> Result<Value, D::Error> {
        match self.0.checked_sub(1) {
            Some(levels) => text.deserialize_any(LevelsLeft(levels)),
            None => text.deserialize_ignored_any(IgnoredAny).map(|_| Value::Null),
        }
    }
}

impl<'de> Visitor<'de> for LevelsLeft {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(self)? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut entries = Map::new();
        while let Some(key) = map.next_key()? {
            entries.insert(key, map.next_value_seed(self)?);
        }
        Ok(entries.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_deep_value_does_not_affect_its_neighbours() {
        let plain = json!({"a": [1, -2, 0.5, true, null, "x\n"]});
        let text = format!("[{}{}, {plain}]", "[".repeat(9_000), "]".repeat(9_000));
        let items: Vec<Value> = parse(text.as_bytes()).unwrap();
        assert_eq!(items[0].to_string().matches('[').count(), DEPTH_MAX - 1);
        assert_eq!(items[1], plain);
        assert!(parse::<Value>(b"{} x").is_err());
    }
}
