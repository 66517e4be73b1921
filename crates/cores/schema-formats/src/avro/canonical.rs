//! Rewrites an Avro schema as Java's `Schema.toString()` prints it.
//!
//! Unlike the specification's Parsing Canonical Form, this keeps defaults, `doc` and users' attributes. Unlike Java, it
//! does not round numbers, and only the normalized form drops the attributes that Avro ignores.

use indexmap::IndexSet;

use super::parser::{aliases, declared_name, primitive, split_name};
use crate::decimal::Decimal;
use crate::exact_json::{ExactJson, JsonObject};

/// The attributes that describe a type itself. Avro ignores them in the types that do not define them.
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
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];
const COMPLEX_KINDS: [&str; 7] = ["record", "error", "enum", "fixed", "array", "map", "union"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Attributes and aliases keep their order.
    Plain,
    /// Attributes and aliases are sorted, as by `normalize=true` in Confluent's registry.
    Normalized,
}

impl Form {
    /// `json` must be a valid schema.
    pub(super) fn rewrite(self, json: &ExactJson) -> ExactJson {
        self.any_type(json, "")
    }

    fn any_type(self, json: &ExactJson, namespace: &str) -> ExactJson {
        if let Some(branches) = json.as_array() {
            let branches = branches.iter().map(|branch| self.any_type(branch, namespace));
            return ExactJson::Array(branches.collect());
        }
        match json.get("type").unwrap_or(json).as_str().unwrap_or_default() {
            name if json.as_str().is_some() => reference(name, namespace),
            kind @ ("record" | "error" | "enum" | "fixed") => self.named_type(kind, json, namespace),
            kind if is_kind(kind) && kind != "union" => self.unnamed_type(kind, json, namespace),
            // Attributes belong to the definition of a type. Java refuses a reference in the form of an object.
            name => reference(name, namespace),
        }
    }

    fn unnamed_type(self, kind: &str, json: &ExactJson, namespace: &str) -> ExactJson {
        let mut object = object_of([("type", Some(text(kind)))]);
        if let "array" | "map" = kind {
            let key = if kind == "map" { "values" } else { "items" };
            object.extend(
                json.get(key)
                    .map(|inner| (key.to_owned(), self.any_type(inner, namespace))),
            );
        }
        let mut attributes = self.attributes(json, |key| !object.contains_key(key));
        self.normalize_type_attributes(kind, &mut attributes);
        object.extend(attributes);
        match object.len() {
            1 => text(kind),
            _ => ExactJson::Object(object),
        }
    }

    fn named_type(self, kind: &str, json: &ExactJson, outer_namespace: &str) -> ExactJson {
        let full = declared_name(json, outer_namespace).unwrap_or_default();
        let (namespace, name) = split_name(&full);
        let mut object = object_of([
            ("type", Some(text(kind))),
            ("name", Some(text(name))),
            (
                "namespace",
                (namespace != outer_namespace).then(|| text(namespace)),
            ),
            ("doc", self.doc(json)),
        ]);
        let copy = |key| (key, json.get(key).map(|value| self.value(value)));
        object.extend(match kind {
            "enum" => object_of([copy("symbols"), copy("default")]),
            "fixed" => object_of([copy("size")]),
            _ => {
                let fields = json
                    .get("fields")
                    .and_then(ExactJson::as_array)
                    .unwrap_or_default();
                let fields = fields.iter().map(|field| self.field(field, namespace));
                object_of([("fields", Some(ExactJson::Array(fields.collect())))])
            }
        });
        let is_attribute =
            |key: &str| !object.contains_key(key) && !["namespace", "doc", "aliases"].contains(&key);
        let mut attributes = self.attributes(json, is_attribute);
        self.normalize_type_attributes(kind, &mut attributes);
        object.extend(attributes);
        object.extend(object_of([("aliases", self.aliases(json, Some(namespace)))]));
        ExactJson::Object(object)
    }

    fn field(self, json: &ExactJson, namespace: &str) -> ExactJson {
        let kind = json.get("type").unwrap_or(&ExactJson::Null);
        let order = json
            .get("order")
            .and_then(ExactJson::as_str)
            .map(str::to_ascii_lowercase);
        let default = json.get("default").map(|default| match default.as_number() {
            Some(number) if self == Form::Normalized && is_floating_point(kind) => double(number),
            _ => self.value(default),
        });
        let mut object = object_of([
            ("name", json.get("name").cloned()),
            ("type", Some(self.any_type(kind, namespace))),
            ("doc", self.doc(json)),
            ("default", default),
            (
                "order",
                order.filter(|order| order != "ascending").map(ExactJson::Text),
            ),
            ("aliases", self.aliases(json, None)),
        ]);
        object.extend(self.attributes(json, |key| !FIELD_KEYS.contains(&key)));
        ExactJson::Object(object)
    }

    /// Avro ignores a `doc` that is not a text.
    fn doc(self, json: &ExactJson) -> Option<ExactJson> {
        let is_kept = |doc: &&ExactJson| doc.as_str().is_some() || (self == Form::Plain && !doc.is_null());
        json.get("doc").filter(is_kept).cloned()
    }

    /// The aliases of a type are relative to its `namespace`. Those of a field have none.
    fn aliases(self, json: &ExactJson, namespace: Option<&str>) -> Option<ExactJson> {
        let shortest = |alias| match split_name(alias) {
            (own, name) if Some(own) == namespace => name,
            _ => alias,
        };
        let mut names: IndexSet<&str> = aliases(json).map(shortest).collect();
        if self == Form::Normalized {
            names.sort_by_cached_key(|name| {
                name.rsplit_once('.')
                    .unwrap_or((namespace.unwrap_or_default(), name))
            });
        }
        (!names.is_empty()).then(|| ExactJson::Array(names.into_iter().map(text).collect()))
    }

    fn attributes(self, json: &ExactJson, is_included: impl Fn(&str) -> bool) -> JsonObject {
        let entries = json
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(key, _)| is_included(key));
        let mut object: JsonObject = entries
            .map(|(key, value)| (key.clone(), self.value(value)))
            .collect();
        if self == Form::Normalized {
            object.sort_keys();
        }
        object
    }

    /// Drops what Avro ignores, and moves the attributes of a known logical type to the front.
    fn normalize_type_attributes(self, kind: &str, attributes: &mut JsonObject) {
        if self == Form::Normalized {
            attributes.retain(|key, _| !RESERVED.contains(&key.as_str()));
            let first = logical_keys(kind, attributes);
            attributes.sort_by_cached_key(|key, _| !first.contains(&key.as_str()));
        }
    }

    /// A default, or the value of an attribute.
    fn value(self, json: &ExactJson) -> ExactJson {
        match json {
            ExactJson::Number(number) if number.contains(['.', 'e', 'E']) => double(number),
            ExactJson::Array(items) => ExactJson::Array(items.iter().map(|item| self.value(item)).collect()),
            ExactJson::Object(_) => ExactJson::Object(self.attributes(json, |_| true)),
            _ => json.clone(),
        }
    }
}

/// A name is short inside its own namespace, unless it would then look like a kind of type.
fn reference(name: &str, namespace: &str) -> ExactJson {
    match split_name(name) {
        (own, short) if own == namespace && !is_kind(short) => text(short),
        _ => text(name),
    }
}

fn is_kind(name: &str) -> bool {
    primitive(name).is_some() || COMPLEX_KINDS.contains(&name)
}

/// The default of a union belongs to its first branch.
fn is_floating_point(json: &ExactJson) -> bool {
    let first = json.as_array().and_then(<[_]>::first).unwrap_or(json);
    matches!(
        first.get("type").unwrap_or(first).as_str(),
        Some("float" | "double")
    )
}

/// The attributes that define a logical type, if Java knows it for this kind of type.
fn logical_keys(kind: &str, attributes: &JsonObject) -> &'static [&'static str] {
    let name = attributes.get("logicalType").and_then(ExactJson::as_str);
    let has_scale = attributes.get("scale").and_then(ExactJson::as_number) != Some("0");
    match (kind, name.unwrap_or_default()) {
        ("bytes" | "fixed", "decimal") if has_scale => &["logicalType", "precision", "scale"],
        ("bytes" | "fixed", "decimal") => &["logicalType", "precision"],
        ("bytes", "big-decimal")
        | ("string" | "fixed", "uuid")
        | ("fixed", "duration")
        | ("int", "date" | "time-millis")
        | ("long", "time-micros" | "timestamp-millis" | "timestamp-micros" | "timestamp-nanos")
        | ("long", "local-timestamp-millis" | "local-timestamp-micros" | "local-timestamp-nanos") => {
            &["logicalType"]
        }
        _ => &[],
    }
}

/// Spells a number like Java's `Double.toString`, unless that would round it.
fn double(number: &str) -> ExactJson {
    let spelled = number.parse::<f64>().ok().map(|value| {
        if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
            return format!("{value:?}");
        }
        let scientific = format!("{value:E}");
        match scientific.contains('.') {
            true => scientific,
            false => scientific.replace('E', ".0E"),
        }
    });
    let is_exact =
        |spelled: &String| Decimal::parse(spelled).is_some_and(|new| Some(new) == Decimal::parse(number));
    ExactJson::Number(spelled.filter(is_exact).unwrap_or_else(|| number.to_owned()))
}

fn object_of<const N: usize>(entries: [(&str, Option<ExactJson>); N]) -> JsonObject {
    let present = entries
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)));
    present.collect()
}

fn text(text: &str) -> ExactJson {
    ExactJson::Text(text.to_owned())
}
