//! Masks the values of confidential JSON fields.

use bytes::Bytes;
use serde_json::Value;

use crate::config::Mask;

const HIDDEN: &str = "***";
/// Parsed JSON needs many times its size in memory.
const JSON_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Masks(Vec<Mask>);

/// Names of the fields to mask in one topic. There are usually none.
#[derive(Clone, Debug, Default)]
pub(crate) struct MaskedFields(Vec<String>);

impl Masks {
    pub(crate) fn new(masks: Vec<Mask>) -> Self {
        Masks(masks)
    }

    pub(crate) fn of_topic(&self, topic: &str) -> MaskedFields {
        let applies = |mask: &&Mask| mask.topic.as_ref().is_none_or(|name| name == topic);
        let fields = self.0.iter().filter(applies);
        MaskedFields(fields.map(|mask| mask.field.clone()).collect())
    }
}

impl MaskedFields {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    /// Masks the fields in `bytes`. Returns `None` if `bytes` is not valid JSON: masked fields cannot be found in it,
    /// so it must stay hidden.
    pub(crate) fn hide_in(&self, bytes: &Bytes) -> Option<Bytes> {
        if self.0.is_empty() || bytes.is_empty() {
            return Some(bytes.clone());
        }
        if bytes.len() > JSON_MAX {
            return None;
        }
        let mut json: Value = serde_json::from_slice(bytes).ok()?;
        match self.hide(&mut json) {
            0 => Some(bytes.clone()),
            _ => serde_json::to_vec(&json).ok().map(Bytes::from),
        }
    }

    /// Masks the fields of a decoded message, and returns how many there were.
    pub(crate) fn hide_in_decoded(&self, mut json: Value) -> Option<(Bytes, usize)> {
        // The text may itself be JSON with a masked field.
        if json.is_string() && !self.0.is_empty() {
            return None;
        }
        let hidden = self.hide(&mut json);
        Some((serde_json::to_vec(&json).ok()?.into(), hidden))
    }

    /// Returns the number of masked fields.
    fn hide(&self, json: &mut Value) -> usize {
        match json {
            Value::Array(items) => items.iter_mut().map(|item| self.hide(item)).sum(),
            Value::Object(fields) => {
                let fields = fields.iter_mut().map(|(name, value)| {
                    if !self.0.contains(name) {
                        return self.hide(value);
                    }
                    *value = Value::from(HIDDEN);
                    1
                });
                fields.sum()
            }
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_are_masked_at_any_depth() {
        let masks = Masks::new(vec!["people:email".parse().unwrap(), "*:card".parse().unwrap()]);
        let hide = |topic, text: &'static str| {
            let hidden = masks
                .of_topic(topic)
                .hide_in(&Bytes::from_static(text.as_bytes()));
            hidden.map(|bytes| String::from_utf8(bytes.to_vec()).unwrap())
        };
        let text = r#"{"z": 1, "to": [{"email": "a@b.example", "name": "Ann"}], "card": {"no": 7}}"#;
        assert_eq!(
            hide("people", text).unwrap(),
            r#"{"z":1,"to":[{"email":"***","name":"Ann"}],"card":"***"}"#
        );
        assert!(hide("orders", text).unwrap().contains("a@b.example"));
        // Without masked fields, the text stays unchanged.
        assert_eq!(hide("orders", "[1,  2]").unwrap(), "[1,  2]");
        assert_eq!(hide("people", "email=a@b.example"), None);
        assert!(Masks::new(Vec::new()).of_topic("people").is_empty());
        let decoded = |json| masks.of_topic("people").hide_in_decoded(json);
        assert_eq!(
            decoded(json!([{"email": 1}])).unwrap(),
            (r#"[{"email":"***"}]"#.into(), 1)
        );
        assert_eq!(decoded(json!(r#"{"email": 1}"#)), None);
    }
}
