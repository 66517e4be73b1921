//! Replaces the references of an Avro schema by the definitions of their types.

use std::collections::BTreeMap;

use super::canonical::Form;
use super::parser::{DEPTH_MAX, Parser, declared_name, primitive, split_name};
use crate::definition::Source;
use crate::exact_json::ExactJson;

/// Returns one text for a valid schema and its references. Each type is defined where it is first used.
pub fn resolve_avro(sources: &[Source]) -> Result<String, String> {
    let (mut parser, mut unused) = (Parser::default(), Definitions::default());
    let mut root = ExactJson::Null;
    for source in sources {
        root = Form::Plain.rewrite(&parser.add(source)?.1);
        unused.extract(&mut root, "");
    }
    unused.insert(&mut root, 0)?;
    Ok(Form::Plain.rewrite(&root).compact(false))
}

/// Named types by their full names. They refer to each other by full name, too.
#[derive(Default)]
struct Definitions(BTreeMap<String, ExactJson>);

impl Definitions {
    /// Leaves only the full names of named types in `json`.
    fn extract(&mut self, json: &mut ExactJson, namespace: &str) {
        if let ExactJson::Text(name) = json {
            if primitive(name).is_none() && !name.contains('.') {
                // A short name can also mean a type without a namespace.
                let [own, global] = [namespace, ""].map(|namespace| format!("{namespace}.{name}"));
                *name = if self.0.contains_key(&global) && !self.0.contains_key(&own) {
                    global
                } else {
                    own
                };
            }
            return;
        }
        let Some(full) = defined_name(json, namespace) else {
            return inner_types(json)
                .into_iter()
                .for_each(|inner| self.extract(inner, namespace));
        };
        let (key, namespace) = (absolute_name(&full), split_name(&full).0);
        // The fields of a record can refer to the record itself.
        self.0.entry(key.clone()).or_insert(ExactJson::Null);
        inner_types(json)
            .into_iter()
            .for_each(|inner| self.extract(inner, namespace));
        self.0.insert(key, take_definition(json, &full));
    }

    fn insert(&mut self, json: &mut ExactJson, depth: usize) -> Result<(), String> {
        if depth > DEPTH_MAX {
            return Err("with its references, the schema is nested too deeply".to_owned());
        }
        if let Some(definition) = json.as_str().and_then(|name| self.0.remove(name)) {
            *json = definition;
        }
        inner_types(json)
            .into_iter()
            .try_for_each(|inner| self.insert(inner, depth + 1))
    }
}

/// Has the same meaning in every namespace. A leading dot marks a name without one.
fn absolute_name(full: &str) -> String {
    let (namespace, name) = split_name(full);
    format!("{namespace}.{name}")
}

/// Replaces the definition of the type `full` by its absolute name. The returned definition fits into any namespace.
pub(super) fn take_definition(json: &mut ExactJson, full: &str) -> ExactJson {
    set_namespace(json, split_name(full).0);
    std::mem::replace(json, ExactJson::Text(absolute_name(full)))
}

pub(super) fn set_namespace(json: &mut ExactJson, namespace: &str) {
    if let ExactJson::Object(object) = json {
        object.insert("namespace".to_owned(), ExactJson::Text(namespace.to_owned()));
    }
}

/// The full name, if `json` is the definition of a named type.
pub(super) fn defined_name(json: &ExactJson, namespace: &str) -> Option<String> {
    match json.get("type")?.as_str()? {
        "record" | "error" | "enum" | "fixed" => declared_name(json, namespace),
        _ => None,
    }
}

/// The branches of a union, the items of an array or map, or the types of a record's fields.
pub(super) fn inner_types(json: &mut ExactJson) -> Vec<&mut ExactJson> {
    let key = match json.get("type").and_then(ExactJson::as_str) {
        Some("array") => "items",
        Some("map") => "values",
        Some("record" | "error") => "fields",
        _ => "",
    };
    let inner = match json {
        ExactJson::Array(branches) => return branches.iter_mut().collect(),
        ExactJson::Object(object) if !key.is_empty() => object.get_mut(key),
        _ => None,
    };
    match (key, inner) {
        ("fields", Some(ExactJson::Array(fields))) => fields.iter_mut().filter_map(type_of_field).collect(),
        (_, inner) => inner.into_iter().collect(),
    }
}

fn type_of_field(field: &mut ExactJson) -> Option<&mut ExactJson> {
    match field {
        ExactJson::Object(field) => field.get_mut("type"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(texts: &[&str]) -> String {
        let source = |text: &&str| Source {
            name: String::new(),
            text: (*text).to_owned(),
        };
        resolve_avro(&texts.iter().map(source).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn a_type_is_defined_where_it_is_first_used() {
        let address = r#"{"type":"record","name":"a.Address","fields":[{"name":"kind","type":{"type":"enum","name":"Kind","symbols":["X"]}}]}"#;
        let user = r#"{"type":"record","name":"b.User","fields":[
            {"name":"kinds","type":{"type":"array","items":"a.Kind"}}, {"name":"home","type":["null","a.Address","User"]}]}"#;
        let expected = concat!(
            r#"{"type":"record","name":"User","namespace":"b","fields":["#,
            r#"{"name":"kinds","type":{"type":"array","items":{"type":"enum","name":"Kind","namespace":"a","symbols":["X"]}}},"#,
            r#"{"name":"home","type":["null",{"type":"record","name":"Address","namespace":"a","fields":"#,
            r#"[{"name":"kind","type":"Kind"}]},"User"]}]}"#
        );
        assert_eq!(resolve(&[address, user]), expected);
    }

    #[test]
    fn a_type_without_a_namespace_replaces_no_type_with_the_same_short_name() {
        let global = r#"{"type":"fixed","name":"A","size":1}"#;
        let recursive =
            r#"{"type":"record","name":"A","namespace":"a","fields":[{"name":"next","type":["null","A"]}]}"#;
        assert_eq!(resolve(&[global, recursive]), recursive);
        let own = r#"{"type":"fixed","name":"A","size":2}"#;
        let record = |first: &str, second: &str| {
            format!(
                r#"{{"type":"record","name":"R","namespace":"a","fields":[{{"name":"x","type":{first}}},{{"name":"y","type":{second}}}]}}"#
            )
        };
        assert_eq!(resolve(&[global, &record("\"a.A\"", own)]), record(own, "\"A\""));
    }

    #[test]
    fn types_without_a_namespace_keep_their_names() {
        let id = r#"{"type":"fixed","name":"Id","size":2}"#;
        let pair = |first: &str| {
            format!(
                r#"{{"type":"record","name":"Pair","fields":[{{"name":"a","type":{first}}},{{"name":"b","type":"Id"}}]}}"#
            )
        };
        assert_eq!(resolve(&[id, &pair("\"Id\"")]), pair(id));
    }
}
