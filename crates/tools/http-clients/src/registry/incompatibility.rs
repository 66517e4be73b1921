//! Explains why a registry considers a schema incompatible.
//!
//! Confluent's registry and Redpanda return texts such as `{errorType:'TYPE_MISMATCH', description:'The type (path
//! '/fields/1/type') of a field in the new schema does not match with the old schema', additionalInfo:'reader type: INT
//! not compatible with writer type: STRING'}`. The path belongs to the schema that is named first. It is the reader.

use serde::Serialize;
use serde_json::Value;

const REASONS_MAX: usize = 50;
/// The texts can contain whole schemas.
const REASON_CHARS_MAX: usize = 500;

/// A reason, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Incompatibility {
    pub reason: String,
    pub advice: Option<&'static str>,
}

/// The parts of a registry's text.
struct Difference<'a> {
    kind: &'a str,
    description: &'a str,
    info: &'a str,
}

/// Explains the `messages` of a registry about the schema with the text `new`.
pub(super) fn explain(messages: &[String], new: &str) -> Vec<Incompatibility> {
    let new = serde_json::from_str(new).unwrap_or(Value::Null);
    let old = messages.iter().find_map(|message| {
        let text = message.strip_prefix("{oldSchema: '")?.strip_suffix("'}")?;
        serde_json::from_str(text).ok()
    });
    let old = old.unwrap_or(Value::Null);
    let reasons = messages.iter().filter(|message| !is_context(message));
    let reasons = reasons.map(|message| match Difference::parse(message) {
        Some(difference) => difference.explain(&old, &new),
        // For a field without a default value, Karapace only returns its name.
        None if is_field_name(message) && new.is_object() => {
            without_default(message, has_field(&new, message))
        }
        None => Incompatibility {
            reason: shortened(message),
            advice: None,
        },
    });
    reasons.take(REASONS_MAX).collect()
}

/// Some messages only describe the old schema and the settings.
fn is_context(message: &str) -> bool {
    let contexts = [
        "{oldSchema",
        "{validateFields",
        "{compatibility",
        "{writerSchema",
        "{readerSchema",
    ];
    contexts.iter().any(|context| message.starts_with(context))
}

fn is_field_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|letter| letter.is_alphanumeric() || letter == '_')
}

/// Whether an Avro schema has a field with this name and no default value, at any depth.
fn has_field(schema: &Value, name: &str) -> bool {
    match schema {
        Value::Object(object) => {
            let is_field =
                object.get("name").is_some_and(|own| own == name) && !object.contains_key("default");
            is_field || object.values().any(|inner| has_field(inner, name))
        }
        Value::Array(items) => items.iter().any(|inner| has_field(inner, name)),
        _ => false,
    }
}

/// A field without a default value that only the new or only the old schema has.
fn without_default(field: &str, is_new: bool) -> Incompatibility {
    let (reason, advice) = match is_new {
        true => (
            format!("The new field {field} has no default value."),
            "Consumers with the new schema cannot read older messages, which lack this field. Add a default value.",
        ),
        false => (
            format!("The field {field} is missing, and has no default value in the old schema."),
            "Consumers with the old schema cannot read new messages. Keep the field.",
        ),
    };
    Incompatibility {
        reason: shortened(&reason),
        advice: Some(advice),
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(REASON_CHARS_MAX).collect()
}

impl<'a> Difference<'a> {
    fn parse(message: &'a str) -> Option<Self> {
        const QUOTES: [char; 2] = ['\'', '"'];
        let (kind, rest) = message.strip_prefix("{errorType:")?.split_once(',')?;
        let (_, rest) = rest.split_once("description:")?;
        let (description, info) = rest.split_once(", additionalInfo:").unwrap_or((rest, ""));
        let unquoted = |text: &'a str| text.trim_end_matches('}').trim_matches(QUOTES);
        Some(Difference {
            kind: kind.trim_matches(QUOTES),
            description: unquoted(description),
            info: unquoted(info),
        })
    }

    /// Whether the new schema reads messages of the old one, not the other way around.
    fn reads_old_messages(&self) -> bool {
        let new = self.description.find("new schema");
        let old = self.description.find("old schema");
        new.is_some_and(|new| old.is_none_or(|old| new < old))
    }

    fn explain(&self, old: &Value, new: &Value) -> Incompatibility {
        let is_new = self.reads_old_messages();
        let field = || {
            let reader = if is_new { new } else { old };
            let name = path_in(self.description).and_then(|path| field_at(reader, path));
            name.map_or_else(|| "a field".to_owned(), |name| format!("the field {name}"))
        };
        let (reason, advice) = match (self.kind, is_new) {
            ("READER_FIELD_MISSING_DEFAULT_VALUE", _) => return without_default(self.info, is_new),
            ("TYPE_MISMATCH", _) => {
                let change = match types(self.info, is_new) {
                    Some((before, after)) => {
                        format!("The type of {} has changed from {before} to {after}.", field())
                    }
                    None => format!("The type of {} has changed.", field()),
                };
                (change, "Keep the field as it is, and add a new field instead.")
            }
            ("NAME_MISMATCH", _) => (
                "The name of a record, enum or fixed type has changed.".to_owned(),
                "Keep the name, or add the old name to the aliases of the type.",
            ),
            ("MISSING_ENUM_SYMBOLS", true) => (
                format!("The enum no longer has the symbols {}.", self.info),
                "Older messages may contain them. Keep the symbols, or give the enum a default.",
            ),
            ("MISSING_ENUM_SYMBOLS", false) => (
                format!("The enum has new symbols: {}.", self.info),
                "Consumers with the old schema do not know them, unless the enum has a default there.",
            ),
            _ => {
                return Incompatibility {
                    reason: format!("{}.", shortened(self.description.trim_end_matches('.'))),
                    advice: None,
                };
            }
        };
        Incompatibility {
            reason: shortened(&reason),
            advice: Some(advice),
        }
    }
}

/// The types before and after the change, from "reader type: INT not compatible with writer type: STRING".
fn types(info: &str, reader_is_new: bool) -> Option<(String, String)> {
    let (reader, writer) = info
        .strip_prefix("reader type: ")?
        .split_once(" not compatible with writer type: ")?;
    let (before, after) = if reader_is_new {
        (writer, reader)
    } else {
        (reader, writer)
    };
    Some((before.to_lowercase(), after.to_lowercase()))
}

/// The JSON pointer in a description: `path '/fields/1/type'`.
fn path_in(description: &str) -> Option<&str> {
    let (_, rest) = description.split_once("path '")?;
    rest.split_once('\'').map(|(path, _)| path)
}

/// The names of the fields that a JSON pointer leads through, such as `customer.address`.
fn field_at(schema: &Value, path: &str) -> Option<String> {
    let ends = path
        .match_indices('/')
        .map(|(at, _)| at)
        .skip(1)
        .chain([path.len()]);
    let mut names = Vec::new();
    for part in ends.filter_map(|end| path.get(..end)) {
        let mut segments = part.rsplit('/');
        segments.next();
        if segments.next() == Some("fields") {
            names.push(schema.pointer(part)?.get("name")?.as_str()?);
        }
    }
    (!names.is_empty()).then(|| names.join("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"},
        {"name": "customer", "type": {"type": "record", "name": "Customer", "fields": [{"name": "age", "type": "int"}]}}]}"#;

    fn explained(messages: &[&str]) -> Vec<(String, bool)> {
        let messages: Vec<String> = messages.iter().map(|&message| message.to_owned()).collect();
        let reasons = explain(&messages, NEW).into_iter();
        reasons.map(|one| (one.reason, one.advice.is_some())).collect()
    }

    #[test]
    fn reasons_of_confluents_registry_are_explained() {
        let found = explained(&[
            "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'vat' at path '/fields/2' in the new schema has no default value and is missing in the old schema', additionalInfo:'vat'}",
            "{errorType:'TYPE_MISMATCH', description:'The type (path '/fields/1/type/fields/0/type') of a field in the new schema does not match with the old schema', additionalInfo:'reader type: INT not compatible with writer type: STRING'}",
            "{oldSchemaVersion: 3}",
            "{oldSchema: '{\"type\":\"string\"}'}",
            "{validateFields: 'false', compatibility: 'BACKWARD'}",
        ]);
        assert_eq!(
            found,
            [
                ("The new field vat has no default value.".to_owned(), true),
                (
                    "The type of the field customer.age has changed from string to int.".to_owned(),
                    true
                ),
            ]
        );
    }

    #[test]
    fn the_direction_of_a_difference_is_recognized() {
        let found = explained(&[
            "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'vat' at path '/fields/2' in the old schema has no default value and is missing in the new schema', additionalInfo:'vat'}",
            "{errorType:'TYPE_MISMATCH', description:'The type (path '/fields/0/type') of a field in the old schema does not match with the new schema', additionalInfo:'reader type: LONG not compatible with writer type: STRING'}",
            "{oldSchema: '{\"fields\": [{\"name\": \"total\"}]}'}",
        ]);
        assert_eq!(
            found,
            [
                (
                    "The field vat is missing, and has no default value in the old schema.".to_owned(),
                    true
                ),
                (
                    "The type of the field total has changed from long to string.".to_owned(),
                    true
                ),
            ]
        );
    }

    #[test]
    fn names_of_fields_from_karapace_are_explained() {
        let texts = [
            "The new field age has no default value.",
            "The field vat is missing, and has no default value in the old schema.",
        ];
        assert_eq!(
            explained(&["age", "vat"]),
            texts.map(|text| (text.to_owned(), true))
        );
    }

    #[test]
    fn other_reasons_stay_as_they_are() {
        let found = explained(&[
            "{errorType:\"FIELD_SCALAR_KIND_CHANGED\", description:\"The kind of a SCALAR field at path '#/Order/2' in the new schema does not match its kind in the old schema\"}",
            "type string is not compatible with type int",
            "{errorType:",
        ]);
        let texts = [
            "The kind of a SCALAR field at path '#/Order/2' in the new schema does not match its kind in the old schema.",
            "type string is not compatible with type int",
            "{errorType:",
        ];
        assert_eq!(found, texts.map(|text| (text.to_owned(), false)));
    }
}
