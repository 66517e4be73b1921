//! Computes the fingerprint of an Avro schema.
//!
//! Serializers parse a schema and print it again before they look it up. So the fingerprint ignores what that changes:
//! white space, the order of keys, and the ways to write a name. Defaults, `doc` and users' attributes count, unlike in
//! the specification's Parsing Canonical Form.

use std::collections::BTreeSet;

use super::parser::{Parser, aliases, declared_name, primitive, split_name};
use crate::exact_json::ExactJson;
use crate::fingerprint::{Fingerprint, FingerprintBuilder};

/// The attributes that describe a type itself. They mean nothing in the types that do not define them.
const RESERVED: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "aliases",
    "doc",
    "fields",
    "symbols",
    "size",
    "items",
    "values",
];

/// `parser` must have parsed `json`.
pub(super) fn fingerprint(parser: &Parser, json: &ExactJson) -> Fingerprint {
    let mut walk = Walk {
        parser,
        parts: FingerprintBuilder::new(),
    };
    walk.add_type(json, "");
    walk.parts.build()
}

struct Walk<'a> {
    parser: &'a Parser,
    parts: FingerprintBuilder,
}

impl Walk<'_> {
    fn add_type(&mut self, json: &ExactJson, namespace: &str) {
        let part = |name| json.get(name).unwrap_or(&ExactJson::Null);
        if let Some(branches) = json.as_array() {
            self.parts.add(("[", branches.len()));
            return branches
                .iter()
                .for_each(|branch| self.add_type(branch, namespace));
        }
        match (json.as_str(), part("type")) {
            (Some(name), _) => self.add_name(name, namespace),
            (None, ExactJson::Text(kind)) => match kind.as_str() {
                "record" | "error" | "enum" | "fixed" => self.add_named(kind, json, namespace),
                "array" | "map" => {
                    self.parts.add(("{", kind));
                    self.add_type(part(if kind == "map" { "values" } else { "items" }), namespace);
                }
                name if primitive(name).is_some() => self.add_name(name, namespace),
                // Attributes belong to the definition of a type, not to a reference.
                name => return self.add_type(&ExactJson::Text(name.to_owned()), namespace),
            },
            (None, inner) => {
                self.parts.add("(");
                self.add_type(inner, namespace);
            }
        }
        self.add_attributes(json, |key| !RESERVED.contains(&key));
    }

    fn add_name(&mut self, name: &str, namespace: &str) {
        let known = self
            .parser
            .find(name, namespace)
            .filter(|_| primitive(name).is_none());
        self.parts.add(("\"", known.map_or(name, |(full, _)| full)));
    }

    fn add_named(&mut self, kind: &str, json: &ExactJson, namespace: &str) {
        let part = |name| json.get(name).unwrap_or(&ExactJson::Null);
        let full = declared_name(json, namespace).unwrap_or_default();
        let (namespace, _) = split_name(&full);
        let shortest = |alias| match split_name(alias) {
            (own, name) if own == namespace => name,
            _ => alias,
        };
        let aliases: BTreeSet<&str> = aliases(json).map(shortest).collect();
        self.parts.add(("{", kind, &full, aliases, part("doc").as_str()));
        match kind {
            "enum" => self.parts.add_json(part("symbols")),
            "fixed" => self.parts.add_json(part("size")),
            _ => {
                let fields = part("fields").as_array().unwrap_or_default();
                self.parts.add(fields.len());
                fields.iter().for_each(|field| self.add_field(field, namespace));
            }
        }
    }

    fn add_field(&mut self, field: &ExactJson, namespace: &str) {
        let text = |name| field.get(name).and_then(ExactJson::as_str);
        let order = text("order").unwrap_or("ascending").to_ascii_lowercase();
        self.parts
            .add((order, text("doc"), aliases(field).collect::<BTreeSet<_>>()));
        self.add_type(field.get("type").unwrap_or(&ExactJson::Null), namespace);
        self.add_attributes(field, |key| !["type", "order", "doc", "aliases"].contains(&key));
    }

    fn add_attributes(&mut self, json: &ExactJson, counts: impl Fn(&str) -> bool) {
        self.parts
            .add_entries(json.as_object().unwrap_or(&Default::default()), counts);
    }
}
