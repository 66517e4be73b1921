//! Encodes JSON in Avro's binary encoding.

use serde_json::Value;
use strom_records::put_varlong;
use uuid::Uuid;

use super::logical::{decimal_bytes, parse_time};
use super::parser::{Node, RecordField};
use crate::format_bytes::from_printable_or_hex;
use crate::schemas::encode_error::EncodeError;

/// Limits the work for unions, whose branches are tried one after the other.
const STEPS_MAX: usize = 1_000_000;
/// More than JSON can have. Default values can contain themselves.
const DEPTH_MAX: usize = 200;

pub(super) fn encode(nodes: &[Node], root: usize, json: &Value) -> Result<Vec<u8>, EncodeError> {
    let mut encoder = Encoder {
        nodes,
        steps_left: STEPS_MAX,
        depth: 0,
        is_default: false,
        encoded: Vec::new(),
    };
    // If a whole message has the type bytes, Confluent's serializers write it without the length prefix.
    match nodes.get(root) {
        Some(Node::Bytes) => return encoder.bytes(json),
        Some(Node::Decimal { scale, len: None }) => return encoder.decimal(json, *scale, None),
        _ => {}
    }
    encoder.value(root, json)?;
    Ok(encoder.encoded)
}

struct Encoder<'a> {
    nodes: &'a [Node],
    steps_left: usize,
    depth: usize,
    /// Whether this is the default value of a field. Bytes in it have the form of Avro's specification.
    is_default: bool,
    encoded: Vec<u8>,
}

impl<'a> Encoder<'a> {
    fn put_number(&mut self, number: i64) {
        put_varlong(&mut self.encoded, number);
    }

    fn put_len(&mut self, len: usize) {
        // Messages are smaller than 2^63 bytes.
        self.put_number(i64::try_from(len).unwrap_or(i64::MAX));
    }

    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_len(bytes.len());
        self.encoded.extend(bytes);
    }

    fn value(&mut self, node: usize, json: &Value) -> Result<(), EncodeError> {
        let nodes = self.nodes;
        self.steps_left = self.steps_left.saturating_sub(1);
        let Some(node) = nodes
            .get(node)
            .filter(|_| self.steps_left > 0 && self.depth < DEPTH_MAX)
        else {
            return Err(EncodeError::new("the message is too complex for this schema"));
        };
        self.depth += 1;
        let written = match node {
            Node::Union(branches) => self.union(branches, json),
            Node::Record(fields) => self.record(fields, json),
            Node::Array(items) => self.array(*items, json),
            Node::Map(values) => self.map(*values, json),
            Node::Null
            | Node::Boolean
            | Node::Int
            | Node::Long
            | Node::Float
            | Node::Double
            | Node::Time(_) => self.number(node, json),
            _ => self.text_or_bytes(node, json),
        };
        self.depth -= 1;
        written
    }

    fn number(&mut self, node: &Node, json: &Value) -> Result<(), EncodeError> {
        match node {
            Node::Null => json.as_null().ok_or_else(|| expected("null", json))?,
            Node::Boolean => {
                let value = json.as_bool().ok_or_else(|| expected("true or false", json))?;
                self.encoded.push(value.into());
            }
            // Numbers with more digits than a float can have are rounded.
            Node::Float => self.encoded.extend((float(json)? as f32).to_le_bytes()),
            Node::Double => self.encoded.extend(float(json)?.to_le_bytes()),
            Node::Time(kind) => {
                let number = json.as_i64().or_else(|| parse_time(*kind, json.as_str()?));
                self.put_number(number.ok_or_else(|| expected(kind.example(), json))?);
            }
            Node::Int => {
                let number = json.as_i64().and_then(|number| i32::try_from(number).ok());
                let number = number.ok_or_else(|| expected("a whole number with 32 bits", json))?;
                self.put_number(number.into());
            }
            _ => {
                let number = json.as_i64();
                self.put_number(number.ok_or_else(|| expected("a whole number with 64 bits", json))?);
            }
        }
        Ok(())
    }

    fn text_or_bytes(&mut self, node: &Node, json: &Value) -> Result<(), EncodeError> {
        match node {
            Node::Fixed(len) => {
                let bytes = self.bytes(json)?;
                if bytes.len() != *len {
                    return Err(EncodeError::new(format!(
                        "expected {len} bytes, not {}",
                        bytes.len()
                    )));
                }
                self.encoded.extend(bytes);
            }
            Node::Uuid => {
                let uuid: Option<Uuid> = json.as_str().and_then(|text| text.parse().ok());
                self.encoded
                    .extend(uuid.ok_or_else(|| expected("a UUID", json))?.as_bytes());
            }
            Node::Decimal { scale, len } => {
                let bytes = self.decimal(json, *scale, *len)?;
                match len {
                    Some(_) => self.encoded.extend(bytes),
                    None => self.put_bytes(&bytes),
                }
            }
            Node::Enum(symbols) => {
                let index = symbols.iter().position(|symbol| json.as_str() == Some(symbol));
                let one_of = || expected(&format!("one of {}", symbols.join(", ")), json);
                self.put_len(index.ok_or_else(one_of)?);
            }
            Node::Bytes => {
                let bytes = self.bytes(json)?;
                self.put_bytes(&bytes);
            }
            _ => self.put_bytes(text(json)?.as_bytes()),
        }
        Ok(())
    }

    /// Writes the first branch that fits.
    fn union(&mut self, branches: &[usize], json: &Value) -> Result<(), EncodeError> {
        let start = self.encoded.len();
        let mut failure = expected("null", json);
        for (index, branch) in branches.iter().enumerate() {
            self.put_len(index);
            match self.value(*branch, json) {
                Ok(()) => return Ok(()),
                // The most useful reason is that of the last branch, because the first one is usually null.
                Err(error) => failure = error,
            }
            self.encoded.truncate(start);
        }
        Err(failure)
    }

    fn record(&mut self, fields: &'a [RecordField], json: &Value) -> Result<(), EncodeError> {
        let object = json.as_object().ok_or_else(|| expected("an object", json))?;
        let is_known = |name: &&String| fields.iter().any(|field| field.name == **name);
        if let Some(unknown) = object.keys().find(|name| !is_known(name)) {
            return Err(EncodeError::new("the schema does not have this field").inside(unknown));
        }
        for RecordField { name, node, default } in fields {
            let written = match (object.get(name), default) {
                (Some(value), _) => self.value(*node, value),
                (None, Some(default)) => self.default(*node, default),
                (None, None) if self.is_nullable(*node) => self.value(*node, &Value::Null),
                (None, None) => Err(EncodeError::new("this field is missing")),
            };
            written.map_err(|error| error.inside(name))?;
        }
        Ok(())
    }

    fn default(&mut self, node: usize, default: &Value) -> Result<(), EncodeError> {
        let outer = std::mem::replace(&mut self.is_default, true);
        let written = self.value(node, default);
        self.is_default = outer;
        written
    }

    fn is_nullable(&self, node: usize) -> bool {
        let is_null = |node: &usize| matches!(self.nodes.get(*node), Some(Node::Null));
        match self.nodes.get(node) {
            Some(Node::Union(branches)) => branches.iter().any(is_null),
            _ => is_null(&node),
        }
    }

    /// Arrays and maps are written as one block, followed by an empty one.
    fn array(&mut self, items: usize, json: &Value) -> Result<(), EncodeError> {
        let array = json.as_array().ok_or_else(|| expected("a list", json))?;
        if !array.is_empty() {
            self.put_len(array.len());
        }
        for (index, item) in array.iter().enumerate() {
            self.value(items, item).map_err(|error| error.at(index))?;
        }
        self.put_len(0);
        Ok(())
    }

    fn map(&mut self, values: usize, json: &Value) -> Result<(), EncodeError> {
        let object = json.as_object().ok_or_else(|| expected("an object", json))?;
        if !object.is_empty() {
            self.put_len(object.len());
        }
        for (key, value) in object {
            self.put_bytes(key.as_bytes());
            self.value(values, value).map_err(|error| error.inside(key))?;
        }
        self.put_len(0);
        Ok(())
    }

    fn bytes(&self, json: &Value) -> Result<Vec<u8>, EncodeError> {
        let text = text(json)?;
        if !self.is_default {
            return Ok(from_printable_or_hex(text));
        }
        let latin1 = text.chars().map(|c| u8::try_from(u32::from(c)).ok());
        latin1
            .collect::<Option<_>>()
            .ok_or_else(|| EncodeError::new("the default value is invalid"))
    }

    fn decimal(&self, json: &Value, scale: usize, len: Option<usize>) -> Result<Vec<u8>, EncodeError> {
        if self.is_default {
            return self.bytes(json);
        }
        let text = match json {
            Value::Number(number) => Some(number.to_string()),
            Value::String(text) => Some(text.clone()),
            _ => None,
        };
        let bytes = text.and_then(|text| decimal_bytes(&text, scale, len));
        bytes.ok_or_else(|| {
            expected(
                &format!("a number with at most {scale} digits after the point"),
                json,
            )
        })
    }
}

fn text(json: &Value) -> Result<&str, EncodeError> {
    json.as_str().ok_or_else(|| expected("a text", json))
}

/// Infinity and NaN are texts in JSON.
fn float(json: &Value) -> Result<f64, EncodeError> {
    let special = match json.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        _ => None,
    };
    json.as_f64()
        .or(special)
        .ok_or_else(|| expected("a number", json))
}

fn expected(what: &str, json: &Value) -> EncodeError {
    let found = match json {
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        scalar => scalar.to_string().chars().take(100).collect(),
    };
    EncodeError::new(format!("expected {what}, not {found}"))
}
