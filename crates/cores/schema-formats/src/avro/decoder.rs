//! Converts Avro's binary encoding to JSON.

use serde_json::{Map, Value};

use super::cursor::Cursor;
use super::encoder;
use super::logical::{DecimalType, time, uuid};
use super::parser::{Branch, Node, RecordField};
use super::union::{TYPE_FIELD, cost, has_fields, named_branch};
use crate::decode_budget::{DecodeBudget, double, single};
use crate::exact_json::ExactJson;
use crate::format_bytes::{hex, printable_or_hex};
use crate::message::DecodeError;

/// Limits the work to find out which values of a message are ambiguous. Beyond it, all values name their branch.
const UNION_COST_MAX: usize = 50_000_000;

pub(super) fn decode(nodes: &[Node], root: usize, payload: &[u8]) -> Result<Value, DecodeError> {
    // If a whole message has the type bytes, Confluent's serializers write it without the length prefix.
    match nodes.get(root) {
        Some(Node::Bytes) => return Ok(raw(payload)),
        Some(Node::Decimal(kind)) if kind.len.is_none() => return Ok(decimal(payload, *kind).into()),
        _ => {}
    }
    let mut reader = Reader {
        nodes,
        cursor: Cursor::new(payload),
        budget: DecodeBudget::new(),
        union_cost: 0,
    };
    let value = reader.value(root, 0);
    let value = value.filter(|_| reader.cursor.remaining() == 0);
    value.ok_or_else(|| reader.budget.reason())
}

struct Reader<'a> {
    nodes: &'a [Node],
    cursor: Cursor<'a>,
    budget: DecodeBudget,
    union_cost: usize,
}

impl Reader<'_> {
    fn text(&mut self) -> Option<String> {
        Some(String::from_utf8_lossy(self.cursor.bytes().ok()?).into_owned())
    }

    fn value(&mut self, node: usize, depth: usize) -> Option<Value> {
        self.budget.take(0, depth)?;
        let nodes = self.nodes;
        Some(match nodes.get(node)? {
            Node::Null => Value::Null,
            Node::Boolean => Value::from(self.cursor.array().ok()? != [0]),
            Node::Int | Node::Long => Value::from(self.cursor.long().ok()?),
            Node::Float => single(f32::from_le_bytes(self.cursor.array().ok()?)),
            Node::Double => double(f64::from_le_bytes(self.cursor.array().ok()?)),
            Node::Text => Value::from(self.text()?),
            Node::Bytes => raw(self.cursor.bytes().ok()?),
            Node::Fixed(len) => raw(self.cursor.take(*len).ok()?),
            Node::Time(kind) => time(*kind, self.cursor.long().ok()?),
            Node::Uuid => uuid(self.cursor.array().ok()?),
            Node::Decimal(kind) => {
                let bytes = match kind.len {
                    Some(len) => self.cursor.take(len).ok()?,
                    None => self.cursor.bytes().ok()?,
                };
                let text = decimal(bytes, *kind);
                self.budget.take(text.len(), depth)?;
                Value::from(text)
            }
            Node::Enum(symbols) => {
                let symbol = symbols.get(self.cursor.index().ok()?)?;
                self.budget.take(symbol.len(), depth)?;
                Value::from(symbol.as_str())
            }
            Node::Union(branches) => self.union(branches, depth)?,
            Node::Record { fields, .. } => {
                let mut record = Map::new();
                for RecordField { name, node, .. } in fields {
                    self.budget.take(name.len(), depth)?;
                    record.insert(name.clone(), self.value(*node, depth + 1)?);
                }
                Value::Object(record)
            }
            Node::Array(items) => {
                let mut array = Vec::new();
                self.blocks(|reader| {
                    array.push(reader.value(*items, depth + 1)?);
                    Some(())
                })?;
                Value::Array(array)
            }
            Node::Map(values) => {
                let mut map = Map::new();
                self.blocks(|reader| {
                    let key = reader.text()?;
                    map.insert(key, reader.value(*values, depth + 1)?);
                    Some(())
                })?;
                Value::Object(map)
            }
        })
    }

    fn union(&mut self, branches: &[Branch], depth: usize) -> Option<Value> {
        let index = self.cursor.index().ok()?;
        let branch = branches.get(index)?;
        let value = self.value(branch.node, depth + 1)?;
        if !self.is_ambiguous(branches, index, &value) {
            return Some(value);
        }
        self.budget.take(branch.name.len(), depth)?;
        let name = branch.name.to_string();
        Some(Value::Object(match (self.nodes.get(branch.node)?, value) {
            (Node::Record { .. }, Value::Object(fields)) => {
                let name = (TYPE_FIELD.to_owned(), Value::from(name));
                std::iter::once(name).chain(fields).collect()
            }
            (_, value) => Map::from_iter([(name, value)]),
        }))
    }

    /// Whether the plain value of the branch `index` could be taken for a value of another branch.
    fn is_ambiguous(&mut self, branches: &[Branch], index: usize, value: &Value) -> bool {
        let nodes = self.nodes;
        let is_only_optional = matches!(branches, [a, b] if &*a.name == "null" || &*b.name == "null");
        if value.is_null() || value.is_array() || (is_only_optional && !value.is_object()) {
            return false;
        }
        if self.union_cost > UNION_COST_MAX {
            return true;
        }
        self.union_cost += branches.iter().map(|branch| cost(nodes, branch)).sum::<usize>();
        let json = outline(value);
        let Some(object) = json.as_object() else {
            return encoder::branch_of(nodes, branches, &json).is_some_and(|found| found != index);
        };
        let is_similar = |(other, branch): (usize, &Branch)| match nodes.get(branch.node) {
            Some(Node::Map(_)) => other < index,
            _ => other != index && has_fields(nodes, branch, object),
        };
        named_branch(branches, &json).is_some() || branches.iter().enumerate().any(is_similar)
    }

    /// Calls `item` for each item of an array or a map.
    fn blocks(&mut self, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        while let Some(block) = self.cursor.block().ok()? {
            (0..block.items).try_for_each(|_| item(self))?;
        }
        Some(())
    }
}

/// A value without the contents of its fields, except for `@type`. These contents do not select a branch.
fn outline(value: &Value) -> ExactJson {
    let field = |(name, value): (&String, &Value)| {
        let value = if name == TYPE_FIELD {
            outline(value)
        } else {
            ExactJson::Null
        };
        (name.clone(), value)
    };
    match value {
        Value::Null | Value::Array(_) => ExactJson::Null,
        Value::Bool(value) => ExactJson::Boolean(*value),
        Value::Number(number) => ExactJson::Number(number.to_string()),
        Value::String(text) => ExactJson::Text(text.clone()),
        Value::Object(fields) => ExactJson::Object(fields.iter().map(field).collect()),
    }
}

fn decimal(bytes: &[u8], kind: DecimalType) -> String {
    kind.decode(bytes).unwrap_or_else(|| format!("0x{}", hex(bytes)))
}

fn raw(bytes: &[u8]) -> Value {
    Value::from(printable_or_hex(bytes))
}
