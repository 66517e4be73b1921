//! Takes valid JSON apart as text, because `serde_json::Value` would round its numbers.

use strom_schema_formats::json_tokens;

/// The items of a list, without the spaces between tokens. For an object, names and values alternate.
pub(crate) fn items(json: &str) -> Vec<String> {
    let (mut items, mut depth) = (Vec::<String>::new(), 0);
    for token in json_tokens(json).into_iter().flatten() {
        depth -= usize::from(matches!(token, "}" | "]"));
        match (depth, token, items.last_mut()) {
            (0, ..) | (1, "," | ":", _) => {}
            (1, "}" | "]", Some(item)) | (2.., _, Some(item)) => item.push_str(token),
            _ => items.push(token.to_owned()),
        }
        depth += usize::from(matches!(token, "{" | "["));
    }
    items
}

/// The fields of an object, in their order. Each value is JSON.
pub(crate) struct JsonFields(pub(crate) Vec<(String, String)>);

impl JsonFields {
    pub(crate) fn of(json: &str) -> Result<Self, String> {
        if !json.trim_start().starts_with('{') {
            return Err("expected an object".to_owned());
        }
        let (mut items, mut fields) = (items(json).into_iter(), Vec::new());
        while let Some((name, value)) = items.next().zip(items.next()) {
            let name = serde_json::from_str(&name).map_err(|error| error.to_string())?;
            fields.push((name, value));
        }
        Ok(JsonFields(fields))
    }

    /// `None` if the field is missing or `null`.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|field| field.0 == name)?;
        (value != "null").then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_digits_and_lose_their_spaces() {
        let fields =
            JsonFields::of(r#" {"\u0061": [19.90, {"b": "] ,"}, []], "c": null, "d": 1e999} "#).unwrap();
        let values = ["a", "c", "d"].map(|name| fields.get(name));
        assert_eq!(values, [Some(r#"[19.90,{"b":"] ,"},[]]"#), None, Some("1e999")]);
    }
}
