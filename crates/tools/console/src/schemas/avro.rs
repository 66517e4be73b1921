//! Converts Avro's binary encoding (specification 1.12) to JSON and back.

mod encoder;
mod logical;
mod parser;
#[cfg(test)]
mod tests;

use serde_json::{Map, Value};
use strom_records::take_varlong;

use self::logical::{decimal, time, uuid};
use self::parser::{Node, Parser, RecordField};
use super::decode_budget::{DecodeBudget, double, single};
use super::encode_error::EncodeError;
use super::registry::Source;
use super::schema::DecodeError;
use crate::format_bytes::printable_or_hex;

#[derive(Debug)]
pub(crate) struct AvroSchema {
    /// Types refer to each other by their index in this list.
    nodes: Vec<Node>,
    root: usize,
    name: Option<String>,
}

impl AvroSchema {
    /// Each source may refer to types of those before it. The last source is the schema itself.
    pub(super) fn parse(sources: &[Source]) -> Result<Self, String> {
        let mut parser = Parser::default();
        let mut root = 0;
        for source in sources {
            root = parser.add(&source.text)?;
        }
        Ok(AvroSchema {
            name: parser.name_of(root),
            nodes: parser.nodes,
            root,
        })
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    pub(super) fn decode(&self, payload: &[u8]) -> Result<Value, DecodeError> {
        // If a whole message has the type bytes, Confluent's serializers write it without the length prefix.
        match self.nodes.get(self.root) {
            Some(Node::Bytes) => return Ok(raw(payload)),
            Some(Node::Decimal { scale, len: None }) => return Ok(decimal_or_raw(payload, *scale)),
            _ => {}
        }
        let mut reader = Reader {
            nodes: &self.nodes,
            rest: payload,
            budget: DecodeBudget::new(),
        };
        let value = reader.value(self.root, 0);
        let value = value.filter(|_| reader.rest.is_empty());
        value.ok_or_else(|| reader.budget.reason())
    }

    /// Encodes JSON in the form of [`decode`](Self::decode).
    pub(super) fn encode(&self, json: &Value) -> Result<Vec<u8>, EncodeError> {
        encoder::encode(&self.nodes, self.root, json)
    }
}

struct Reader<'a> {
    nodes: &'a [Node],
    rest: &'a [u8],
    budget: DecodeBudget,
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len)?;
        self.rest = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.first_chunk().copied()
    }

    fn number(&mut self) -> Option<i64> {
        take_varlong(&mut self.rest).ok()
    }

    fn index(&mut self) -> Option<usize> {
        usize::try_from(self.number()?).ok()
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.index()?;
        self.take(len)
    }

    fn text(&mut self) -> Option<String> {
        Some(String::from_utf8_lossy(self.bytes()?).into_owned())
    }

    fn value(&mut self, node: usize, depth: usize) -> Option<Value> {
        self.budget.take(0, depth)?;
        let nodes = self.nodes;
        Some(match nodes.get(node)? {
            Node::Null => Value::Null,
            Node::Boolean => Value::from(*self.take(1)?.first()? != 0),
            Node::Int | Node::Long => Value::from(self.number()?),
            Node::Float => single(f32::from_le_bytes(self.array()?)),
            Node::Double => double(f64::from_le_bytes(self.array()?)),
            Node::Text => Value::from(self.text()?),
            Node::Bytes => raw(self.bytes()?),
            Node::Fixed(len) => raw(self.take(*len)?),
            Node::Time(kind) => time(*kind, self.number()?),
            Node::Uuid => uuid(self.array()?),
            Node::Decimal { scale, len } => {
                let bytes = match len {
                    Some(len) => self.take(*len)?,
                    None => self.bytes()?,
                };
                decimal_or_raw(bytes, *scale)
            }
            Node::Enum(symbols) => {
                let symbol = symbols.get(self.index()?)?;
                self.budget.take(symbol.len(), depth)?;
                Value::from(symbol.as_str())
            }
            Node::Union(branches) => {
                let branch = *branches.get(self.index()?)?;
                self.value(branch, depth + 1)?
            }
            Node::Record(fields) => {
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

    /// Arrays and maps are encoded as blocks of items. Each block starts with a count, and 0 ends the list. After a
    /// negative count comes the size of the block in bytes.
    fn blocks(&mut self, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        loop {
            let count = self.number()?;
            if count == 0 {
                return Some(());
            }
            if count < 0 {
                self.number()?;
            }
            for _ in 0..count.unsigned_abs() {
                item(self)?;
            }
        }
    }
}

fn decimal_or_raw(bytes: &[u8], scale: usize) -> Value {
    decimal(bytes, scale).map_or_else(|| raw(bytes), Value::from)
}

fn raw(bytes: &[u8]) -> Value {
    Value::from(printable_or_hex(bytes))
}
