//! Puts the definition of each named type where the type is first used, as Java prints a schema since Avro 1.12.

use std::collections::{BTreeMap, BTreeSet};

use super::canonical::Form;
use super::inlining::{defined_name, inner_types, set_namespace, take_definition};
use super::parser::{DEPTH_MAX, NAME_BYTES_MAX, Parser, full_name, primitive, split_name};
use crate::exact_json::ExactJson;

/// Changes only a schema that uses a type before its definition. `parser` has the types of the schema's references.
pub(super) fn resolve_forward_references(json: ExactJson, parser: &Parser) -> Result<ExactJson, String> {
    let mut types = UnplacedTypes {
        parser,
        declared: BTreeSet::new(),
        definitions: BTreeMap::new(),
        has_forward_reference: false,
        has_long_name: false,
    };
    let mut ordered = json.clone();
    types.extract(&mut ordered, "");
    // The parser reports a long name.
    if !types.has_forward_reference || types.has_long_name {
        return Ok(json);
    }
    types.place(&mut ordered, "", 0)?;
    Ok(ordered)
}

struct UnplacedTypes<'a> {
    parser: &'a Parser,
    declared: BTreeSet<String>,
    /// The first definition for each full name.
    definitions: BTreeMap<String, ExactJson>,
    has_forward_reference: bool,
    has_long_name: bool,
}

impl UnplacedTypes<'_> {
    fn is_declared(&self, full: &str) -> bool {
        self.declared.contains(full) || self.parser.defines(full)
    }

    fn is_placed(&self, full: &str) -> bool {
        self.is_declared(full) && !self.definitions.contains_key(full)
    }

    /// Replaces first definitions by names. A leading dot marks a name without a namespace.
    fn extract(&mut self, json: &mut ExactJson, namespace: &str) {
        if let Some(name) = referenced_name(json) {
            if !self.is_declared(&full_name(name, namespace)) {
                match self.is_declared(name) {
                    true => *json = ExactJson::Text(format!(".{name}")),
                    false => self.has_forward_reference = true,
                }
            }
            return;
        }
        let full = defined_name(json, namespace);
        if full.as_ref().is_some_and(|full| full.len() > NAME_BYTES_MAX) {
            self.has_long_name = true;
            return;
        }
        let namespace = full.as_deref().map_or(namespace, |full| split_name(full).0);
        let first = full
            .as_ref()
            .filter(|full| !self.is_declared(full) && primitive(full).is_none());
        self.declared.extend(first.cloned());
        for inner in inner_types(json) {
            self.extract(inner, namespace);
        }
        if let Some(full) = first {
            self.definitions.insert(full.clone(), take_definition(json, full));
        }
    }

    fn place(&mut self, json: &mut ExactJson, namespace: &str, depth: usize) -> Result<(), String> {
        if depth > DEPTH_MAX {
            return Err(format!(
                "with each type defined at its first use, the schema has more than {DEPTH_MAX} levels of nested types"
            ));
        }
        if let Some(name) = referenced_name(json) {
            let (full, written) = match name.rsplit_once('.') {
                Some(("", short)) => (short.to_owned(), short),
                _ => (full_name(name, namespace), name),
            };
            let meant = full_name(written, namespace);
            if meant != full && self.is_placed(&full) && self.is_placed(&meant) {
                return Err(format!(
                    "with each type defined at its first use, the name {full} means {meant}. Give {full} a namespace"
                ));
            }
            let reference = ExactJson::Text(written.to_owned());
            *json = self.definitions.remove(&full).unwrap_or(reference);
        }
        let full = defined_name(json, namespace);
        let namespace = full.as_deref().map_or(namespace, |full| split_name(full).0);
        inner_types(json)
            .into_iter()
            .try_for_each(|inner| self.place(inner, namespace, depth + 1))
    }
}

/// Replaces repeated definitions by names. If two definitions differ in more than `doc`, the schema stays as it is,
/// because its messages could otherwise change their meaning. `parser` must have parsed `json`.
pub(super) fn fold_repeated_definitions(json: &mut ExactJson, parser: &Parser) {
    let can_fold = parser.has_repeated_definition
        && parser.violation.is_none()
        && definitions_agree(&mut Form::Normalized.rewrite(json), "", &mut BTreeMap::new());
    if can_fold {
        fold(json, "", parser, &mut BTreeSet::new());
    }
}

/// Reduces each definition to its name once it is compared, so that nested types are compared only once.
fn definitions_agree(
    json: &mut ExactJson,
    outer_namespace: &str,
    texts: &mut BTreeMap<String, String>,
) -> bool {
    let full = defined_name(json, outer_namespace);
    let namespace = full.as_deref().map_or(outer_namespace, |full| split_name(full).0);
    if !inner_types(json)
        .into_iter()
        .all(|inner| definitions_agree(inner, namespace, texts))
    {
        return false;
    }
    let Some(full) = full.as_deref() else {
        return true;
    };
    set_namespace(json, namespace);
    remove_docs(json);
    let text = json.compact(true);
    let name = if namespace == outer_namespace {
        split_name(full).1
    } else {
        full
    };
    *json = ExactJson::Text(name.to_owned());
    *texts.entry(full.to_owned()).or_insert_with(|| text.clone()) == text
}

/// From a type and its fields.
fn remove_docs(json: &mut ExactJson) {
    if let ExactJson::Object(object) = json {
        object.swap_remove("doc");
        if let Some(ExactJson::Array(fields)) = object.get_mut("fields") {
            fields.iter_mut().for_each(remove_docs);
        }
    }
}

fn fold(json: &mut ExactJson, namespace: &str, parser: &Parser, declared: &mut BTreeSet<String>) {
    let full = defined_name(json, namespace);
    if let Some(full) = &full {
        // Inside a namespace, the name of a type without one can mean another type.
        let own = full_name(full, namespace);
        if !declared.insert(full.clone()) && (own == *full || !parser.defines(&own)) {
            *json = ExactJson::Text(full.clone());
            return;
        }
    }
    let namespace = full.as_deref().map_or(namespace, |full| split_name(full).0);
    for inner in inner_types(json) {
        fold(inner, namespace, parser, declared);
    }
}

/// The name as it is written, if `json` refers to a named type.
fn referenced_name(json: &ExactJson) -> Option<&str> {
    let name = match json.get("type").and_then(ExactJson::as_str) {
        Some("record" | "error" | "enum" | "fixed" | "array" | "map") => None,
        name => name.or(json.as_str()),
    };
    name.filter(|name| primitive(name).is_none())
}
