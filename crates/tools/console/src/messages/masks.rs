//! Masks the values of confidential JSON fields.

use bytes::Bytes;
use serde_json::Value;
use strom_schema_formats::json_tokens;

use crate::config::Mask;

const HIDDEN: &str = "\"***\"";
/// Limits the work for one message.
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
        let (shown, hidden) = self.hide(std::str::from_utf8(bytes).ok()?)?;
        Some(if hidden == 0 { bytes.clone() } else { shown })
    }

    /// Masks the fields of a decoded message, and returns how many there were.
    pub(crate) fn hide_in_decoded(&self, json: &Value) -> Option<(Bytes, usize)> {
        let text = serde_json::to_string(json).ok()?;
        if self.0.is_empty() {
            return Some((text.into(), 0));
        }
        // A text may itself be JSON with a masked field. In an Avro union, it can be inside the name of its branch.
        let branch = json.as_object().filter(|fields| fields.len() == 1);
        let branch = branch.and_then(|fields| fields.get("string").or(fields.get("bytes")));
        if branch.unwrap_or(json).is_string() {
            return None;
        }
        self.hide(&text)
    }

    /// Also returns the number of masked fields. Copies the other tokens, so that numbers keep their digits.
    fn hide(&self, json: &str) -> Option<(Bytes, usize)> {
        let mut tokens = json_tokens(json).ok()?;
        let (mut shown, mut hidden, mut previous) = (String::new(), 0, "");
        while let Some(token) = tokens.next() {
            shown.push_str(token);
            if token == ":" && self.0.contains(&serde_json::from_str::<String>(previous).ok()?) {
                skip_value(&mut tokens);
                shown.push_str(HIDDEN);
                hidden += 1;
            }
            previous = token;
        }
        Some((shown.into(), hidden))
    }
}

fn skip_value<'a>(tokens: impl Iterator<Item = &'a str>) {
    let mut depth = 0_usize;
    for token in tokens {
        match token {
            "{" | "[" => depth += 1,
            "}" | "]" => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth == 0 {
            return;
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
        let decoded = |json: Value| masks.of_topic("people").hide_in_decoded(&json);
        assert_eq!(
            decoded(json!([{"email": 1}])).unwrap(),
            (r#"[{"email":"***"}]"#.into(), 1)
        );
        assert_eq!(decoded(json!(r#"{"email": 1}"#)), None);
        assert_eq!(decoded(json!({"string": r#"{"email": 1}"#})), None);
    }

    #[test]
    fn other_fields_stay_as_they_were_written() {
        let masks = MaskedFields(vec!["card".to_owned()]);
        let text = r#"{"a": 19.90, "b": {"c\u0061rd": [[7], {}]}, "b": 23958446825181076828}"#;
        assert_eq!(
            masks.hide_in(&Bytes::from(text)).unwrap(),
            r#"{"a":19.90,"b":{"c\u0061rd":"***"},"b":23958446825181076828}"#
        );
    }
}
