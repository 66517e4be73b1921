//! Compiles a schema and its references from the registry, without the rules that the library refuses.

use std::collections::HashSet;
use std::sync::Arc;

use jsonschema::paths::Location;
use jsonschema::{Draft, Registry, ValidationError, Validator, uri};
use serde_json::{Value, json};

use super::numbers::{Numbers, with_limits};
use super::pattern::with_java_patterns;

/// Limits the work for a schema with many mistakes. Beyond it, all remaining rules are skipped.
const SKIPPED_MAX: usize = 20;

pub(super) struct Documents {
    /// The schema itself is last.
    contents: Vec<(Draft, Value)>,
    /// The names and `$id`s of the documents, with their indexes.
    names: Vec<(String, usize)>,
    rules: Vec<RuleLocation>,
    skipped: Vec<RuleLocation>,
    numbers: Arc<Numbers>,
}

/// A keyword that can be skipped.
struct RuleLocation {
    document: usize,
    schema: Location,
    keyword: String,
}

/// Nobody knows whether the skipped rules hold, so there is a validator for each case.
pub(super) struct CompiledSchema {
    pub(super) if_skipped_hold: Validator,
    pub(super) if_skipped_fail: Option<Validator>,
    pub(super) first_skipped: Option<String>,
}

impl Documents {
    pub(super) fn new(parsed: Vec<(&str, Value)>, numbers: Arc<Numbers>) -> Self {
        let mut names: Vec<(String, usize)> = Vec::new();
        for (index, (name, document)) in parsed.iter().enumerate() {
            let id = document.get("$id").and_then(Value::as_str).unwrap_or_default();
            names.extend([*name, id].map(|name| (name.to_owned(), index)));
        }
        names.retain(|(name, _)| !name.is_empty());
        let mut documents = Documents {
            contents: Vec::new(),
            names,
            rules: Vec::new(),
            skipped: Vec::new(),
            numbers,
        };
        for (_, mut document) in parsed {
            // The default of Confluent's serializers.
            let draft = match Draft::Draft7.detect(&document) {
                Draft::Unknown => Draft::Draft7,
                draft => draft,
            };
            documents.adapt(&mut document, draft, &Location::new());
            documents.contents.push((draft, document));
        }
        // With references first, the search blames a mistake and not the reference to it.
        documents.rules.sort_by_key(|rule| !rule.keyword.starts_with('$'));
        documents
    }

    /// Rewrites what the library reads differently than serializers do, and lists the rules.
    fn adapt(&mut self, schema: &mut Value, draft: Draft, location: &Location) {
        if let Value::Array(items) = schema {
            for (index, item) in items.iter_mut().enumerate() {
                self.adapt(item, draft, &location.join(index));
            }
        }
        let Value::Object(schema) = schema else { return };
        schema.retain(|keyword, value| match (keyword.as_str(), &*value) {
            ("$schema" | "format" | "contentEncoding" | "contentMediaType", Value::String(_)) => false,
            ("required", Value::Bool(_)) => false,
            ("$id" | "id", Value::String(id)) => uri::from_str(id).is_ok(),
            _ => true,
        });
        let anchor = schema
            .get("$id")
            .and_then(Value::as_str)
            .and_then(|id| id.strip_prefix('#'));
        if let Some(anchor) = anchor.filter(|_| draft >= Draft::Draft201909).map(Value::from) {
            schema.insert("$anchor".to_owned(), anchor);
            schema.shift_remove("$id");
        }
        for (keyword, value) in schema.iter_mut() {
            self.add_rule(location, keyword, value);
            let location = location.join(keyword.as_str());
            match (keyword.as_str(), value) {
                ("$ref", Value::String(reference)) => *reference = self.resolve(reference),
                ("required", Value::Array(names)) => {
                    // The library never finds a name for the second time.
                    let mut seen = HashSet::new();
                    names.retain(|name| seen.insert(name.to_string()));
                }
                ("const" | "enum" | "default" | "examples" | "dependentRequired", _) => {}
                (
                    "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies"
                    | "dependentSchemas",
                    Value::Object(named),
                ) => {
                    for (name, inner) in named.iter_mut() {
                        self.adapt(inner, draft, &location.join(name.as_str()));
                    }
                }
                (_, inner) => self.adapt(inner, draft, &location),
            }
        }
    }

    fn add_rule(&mut self, schema: &Location, keyword: &str, value: &Value) {
        let has_schemas = value.is_object()
            || value
                .as_array()
                .is_some_and(|items| items.iter().any(Value::is_object));
        let is_rule = match keyword {
            "$ref" | "$dynamicRef" | "$recursiveRef" | "patternProperties" => true,
            _ => !has_schemas && !keyword.starts_with('$') && Draft::Draft202012.is_known_keyword(keyword),
        };
        let rule = RuleLocation {
            document: self.contents.len(),
            schema: schema.clone(),
            keyword: keyword.to_owned(),
        };
        if keyword == "$ref"
            && value.as_str().and_then(|text| text.strip_prefix('#')) == Some(schema.as_str())
        {
            // It refers to itself.
            self.skipped.push(rule);
        } else if is_rule {
            self.rules.push(rule);
        }
    }

    /// A reference in the registry usually has the name in the `$ref`. One of the two can also be a longer path.
    fn resolve(&self, reference: &str) -> String {
        let (path, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let ends_with = |long: &str, short: &str| {
            format!("/{long}").ends_with(&format!("/{}", short.trim_start_matches(['.', '/'])))
        };
        let similar = self
            .names
            .iter()
            .filter(|(name, _)| ends_with(name, path) || ends_with(path, name));
        let mut similar: Vec<usize> = similar.map(|(_, index)| *index).collect();
        similar.dedup();
        match (
            self.names.iter().find(|(name, _)| name == path),
            similar.as_slice(),
        ) {
            (Some((_, index)), _) | (None, [index]) if !path.is_empty() => {
                format!("{}#{fragment}", address(*index))
            }
            _ => reference.to_owned(),
        }
    }

    /// The library's errors do not always locate the rule that it refuses, so this finds it by bisection.
    pub(super) fn compile(mut self) -> Result<CompiledSchema, ValidationError<'static>> {
        let if_skipped_hold = loop {
            let error = match self.build(self.rules.len(), false) {
                Ok(validator) => break validator,
                Err(error) => error,
            };
            let counts: Vec<usize> = (0..self.rules.len()).collect();
            let Some(refused) = counts
                .partition_point(|count| self.build(*count, false).is_ok())
                .checked_sub(1)
            else {
                return Err(error);
            };
            let end = if self.skipped.len() < SKIPPED_MAX {
                refused + 1
            } else {
                self.rules.len()
            };
            self.skipped.extend(self.rules.drain(refused..end));
        };
        let first = self.skipped.first();
        Ok(CompiledSchema {
            if_skipped_hold,
            if_skipped_fail: first.and_then(|_| self.build(self.rules.len(), true).ok()),
            first_skipped: first.map(|rule| format!("the rule at {}/{}", rule.schema, rule.keyword)),
        })
    }

    /// Compiles with the first `count` rules. The library's registry never reads files or web servers.
    fn build(&self, count: usize, skipped_fail: bool) -> Result<Validator, ValidationError<'static>> {
        let mut contents = self.contents.clone();
        for rule in self.rules.iter().skip(count).chain(&self.skipped) {
            let document = contents.get_mut(rule.document);
            let schema = document.and_then(|(_, document)| document.pointer_mut(rule.schema.as_str()));
            let Some(Value::Object(schema)) = schema else {
                continue;
            };
            schema.shift_remove(&rule.keyword);
            if rule.keyword == "patternProperties" {
                schema.shift_remove("additionalProperties");
            }
            if skipped_fail {
                schema.insert("not".to_owned(), json!({}));
            }
        }
        let resources = contents.into_iter().enumerate();
        let resources =
            resources.map(|(index, (draft, document))| (address(index), draft.create_resource(document)));
        let registry = Registry::new().extend(resources)?.prepare()?;
        // The library only checks the root with the metaschema, which is stricter than serializers.
        let root = json!({"$ref": address(self.contents.len().saturating_sub(1))});
        let options = jsonschema::options()
            .with_draft(Draft::Draft7)
            .with_registry(&registry);
        with_limits(with_java_patterns(options), &self.numbers).build(&root)
    }
}

fn address(document: usize) -> String {
    format!("registry:///{document}/schema")
}
