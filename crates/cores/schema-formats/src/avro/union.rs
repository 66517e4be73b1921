//! Selects the branch of a union for a JSON value.
//!
//! A plain value belongs to the first branch that it fits. A value can also name its branch: as `{"long": 5}`, like in
//! Avro's JSON encoding, or with the field `@type` in a record. Messages are shown with a name only where the plain
//! value is ambiguous. Records are then shown with `@type`, so that filters and programs still find their fields.

use super::parser::{Branch, Node, RecordField};
use crate::decimal::{Decimal, parse_float};
use crate::exact_json::{ExactJson, JsonObject};

pub(super) const TYPE_FIELD: &str = "@type";

/// The index of the branch that `json` names, and the value for that branch.
pub(super) fn named_branch<'a>(branches: &[Branch], json: &'a ExactJson) -> Option<(usize, &'a ExactJson)> {
    let object = json.as_object()?;
    let (name, value) = match (object.get(TYPE_FIELD), object.first()) {
        (Some(name), _) => (name.as_str()?, json),
        (None, Some((name, value))) if object.len() == 1 => (name.as_str(), value),
        _ => return None,
    };
    let index = branches.iter().position(|branch| &*branch.name == name)?;
    Some((index, value))
}

/// Whether the branch is a record that accepts the names in `object`. Ignores their values.
pub(super) fn has_fields(nodes: &[Node], branch: &Branch, object: &JsonObject) -> bool {
    let Some(Node::Record { fields, .. }) = nodes.get(branch.node) else {
        return false;
    };
    let is_present = |field: &RecordField| object.contains_key(&field.name);
    let is_optional = |field: &RecordField| field.default.is_some() || is_nullable(nodes, field.node);
    fields.iter().filter(|field| is_present(field)).count() == object.len()
        && fields.iter().all(|field| is_present(field) || is_optional(field))
}

pub(super) fn is_nullable(nodes: &[Node], node: usize) -> bool {
    let is_null = |node: usize| matches!(nodes.get(node), Some(Node::Null));
    match nodes.get(node) {
        Some(Node::Union(branches)) => branches.iter().any(|branch| is_null(branch.node)),
        _ => is_null(node),
    }
}

/// Ranks a branch by how much it rounds the number in `json`: 0 if it keeps all digits.
pub(super) fn rounding(nodes: &[Node], branch: &Branch, json: &ExactJson) -> u8 {
    let Some(text) = json.as_number() else {
        return 0;
    };
    let (rank, stored) = match nodes.get(branch.node) {
        Some(Node::Double) => (1, parse_float::<f64>(text).map(|number| number.to_string())),
        Some(Node::Float) => (2, parse_float::<f32>(text).map(|number| number.to_string())),
        _ => return 0,
    };
    let is_exact = stored.is_some_and(|stored| Decimal::parse(&stored) == Decimal::parse(text));
    if is_exact { 0 } else { rank }
}

/// An estimate of the work to try a value with a branch.
pub(super) fn cost(nodes: &[Node], branch: &Branch) -> usize {
    match nodes.get(branch.node) {
        Some(Node::Enum(symbols)) => 1 + symbols.iter().map(|symbol| 1 + symbol.len()).sum::<usize>(),
        Some(Node::Record { fields, .. }) => 1 + fields.len(),
        _ => 1,
    }
}
