//! Encodes JSON in Avro's binary encoding.

use std::str::FromStr;

use strom_records::put_varlong;
use uuid::Uuid;

use super::logical::{DecimalType, parse_time};
use super::parser::{Branch, Node, RecordField};
use super::union::{TYPE_FIELD, has_fields, is_nullable, named_branch, rounding};
use crate::decimal::parse_float;
use crate::encode_error::EncodeError;
use crate::exact_json::ExactJson;
use crate::format_bytes::{from_prefixed_hex, from_printable_or_hex};
use crate::message::EncodedMessage;

/// Limits the work for unions, whose branches are tried one after the other.
const STEPS_MAX: usize = 1_000_000;
/// More than JSON can have. Default values can contain themselves.
const DEPTH_MAX: usize = 200;

pub(super) fn encode(nodes: &[Node], root: usize, json: &ExactJson) -> Result<EncodedMessage, EncodeError> {
    let mut encoder = Encoder::new(nodes);
    // If a whole message has the type bytes, Confluent's serializers write it without the length prefix.
    match nodes.get(root) {
        Some(Node::Bytes) => return Ok(encoder.bytes(json)?.into()),
        Some(Node::Decimal(kind)) if kind.len.is_none() => return Ok(encoder.decimal(json, *kind)?.into()),
        _ => {}
    }
    encoder.value(root, json)?;
    let ambiguity = encoder.ambiguity.map(|(written, other)| {
        format!(
            "A record has the fields of both {written} and {other}, and becomes {written}. \
             To select its type, add a field such as \"{TYPE_FIELD}\": \"{other}\"."
        )
    });
    let truncation = "A time has more digits than its type can hold. The last digits are dropped.";
    let truncation = encoder.is_time_truncated.then(|| truncation.to_owned());
    let warnings: Vec<String> = ambiguity.into_iter().chain(truncation).collect();
    Ok(EncodedMessage {
        bytes: encoder.encoded,
        warning: (!warnings.is_empty()).then(|| warnings.join(" ")),
    })
}

/// The index of the branch that `json` would be written with.
pub(super) fn branch_of(nodes: &[Node], branches: &[Branch], json: &ExactJson) -> Option<usize> {
    Encoder::new(nodes).union(branches, json).ok()
}

struct Encoder<'a> {
    nodes: &'a [Node],
    steps_left: usize,
    depth: usize,
    /// Whether this is the default value of a field. Bytes in it have the form of Avro's specification.
    is_default: bool,
    encoded: Vec<u8>,
    /// The name of a branch that was written, and of a later one with the same fields.
    ambiguity: Option<(&'a str, &'a str)>,
    is_time_truncated: bool,
}

impl<'a> Encoder<'a> {
    fn new(nodes: &'a [Node]) -> Self {
        Encoder {
            nodes,
            steps_left: STEPS_MAX,
            depth: 0,
            is_default: false,
            encoded: Vec::new(),
            ambiguity: None,
            is_time_truncated: false,
        }
    }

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

    fn put_fixed(&mut self, bytes: &[u8], len: usize) -> Result<(), EncodeError> {
        if bytes.len() != len {
            return Err(EncodeError::new(format!(
                "expected {len} bytes, not {}",
                bytes.len()
            )));
        }
        self.encoded.extend(bytes);
        Ok(())
    }

    fn value(&mut self, node: usize, json: &ExactJson) -> Result<(), EncodeError> {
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
            Node::Union(branches) => self.union(branches, json).map(drop),
            Node::Record { name, fields } => self.record(name, fields, json),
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

    fn number(&mut self, node: &Node, json: &ExactJson) -> Result<(), EncodeError> {
        match node {
            Node::Null if json.is_null() => {}
            Node::Null => return Err(EncodeError::expected("null", json)),
            Node::Boolean => {
                let value = json
                    .as_bool()
                    .ok_or_else(|| EncodeError::expected("true or false", json))?;
                self.encoded.push(value.into());
            }
            // Numbers with more digits than a float can have are rounded.
            Node::Float => self.encoded.extend(float::<f32>(json)?.to_le_bytes()),
            Node::Double => self.encoded.extend(float::<f64>(json)?.to_le_bytes()),
            Node::Time(kind) => {
                let time = json.as_integer::<i64>().map(|number| (number, false));
                let time = time.or_else(|| parse_time(*kind, json.as_str()?));
                let time = time.filter(|(number, _)| kind.can_hold(*number));
                let (number, is_truncated) =
                    time.ok_or_else(|| EncodeError::expected(kind.example(), json))?;
                self.is_time_truncated |= is_truncated;
                self.put_number(number);
            }
            Node::Int => {
                let number = json.as_integer::<i32>();
                let number =
                    number.ok_or_else(|| EncodeError::expected("a whole number with 32 bits", json))?;
                self.put_number(number.into());
            }
            _ => {
                let number = json.as_integer::<i64>();
                self.put_number(
                    number.ok_or_else(|| EncodeError::expected("a whole number with 64 bits", json))?,
                );
            }
        }
        Ok(())
    }

    fn text_or_bytes(&mut self, node: &Node, json: &ExactJson) -> Result<(), EncodeError> {
        match node {
            Node::Fixed(len) => {
                let bytes = self.bytes(json)?;
                self.put_fixed(&bytes, *len)?;
            }
            Node::Uuid => {
                let uuid: Option<Uuid> = json.as_str().and_then(|text| text.parse().ok());
                self.encoded.extend(
                    uuid.ok_or_else(|| EncodeError::expected("a UUID", json))?
                        .as_bytes(),
                );
            }
            Node::Decimal(kind) => {
                let bytes = self.decimal(json, *kind)?;
                match kind.len {
                    Some(len) => self.put_fixed(&bytes, len)?,
                    None => self.put_bytes(&bytes),
                }
            }
            Node::Enum(symbols) => {
                let index = symbols.iter().position(|symbol| json.as_str() == Some(symbol));
                let one_of = || EncodeError::expected(&format!("one of {}", symbols.join(", ")), json);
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

    /// Writes the branch that `json` names, or else the first one that fits, and returns its index.
    fn union(&mut self, branches: &'a [Branch], json: &ExactJson) -> Result<usize, EncodeError> {
        let named = named_branch(branches, json).filter(|_| !self.is_default);
        let mut plain: Vec<_> = branches.iter().enumerate().collect();
        plain.sort_by_key(|(_, branch)| rounding(self.nodes, branch, json));
        let plain = plain.into_iter().map(|(index, _)| (index, json));
        let (start, warnings) = (self.encoded.len(), (self.ambiguity, self.is_time_truncated));
        let mut failure = None;
        for (index, value) in named.into_iter().chain(plain) {
            let Some(branch) = branches.get(index) else { break };
            self.put_len(index);
            match self.value(branch.node, value) {
                Ok(()) => {
                    let plain = json.as_object().filter(|_| named.is_none() && !self.is_default);
                    let mut later = branches.iter().skip(index + 1);
                    if let Some(object) = plain
                        && let Some(other) = later.find(|other| has_fields(self.nodes, other, object))
                    {
                        self.ambiguity = Some((&*branch.name, &*other.name));
                    }
                    return Ok(index);
                }
                // The most useful reason is that of the named branch, or else of the last one. The first is often null.
                Err(error) if named.is_none() || failure.is_none() => failure = Some(error),
                Err(_) => {}
            }
            self.encoded.truncate(start);
            (self.ambiguity, self.is_time_truncated) = warnings;
        }
        Err(failure.unwrap_or_else(|| EncodeError::expected("null", json)))
    }

    fn record(
        &mut self,
        full_name: &str,
        fields: &'a [RecordField],
        json: &ExactJson,
    ) -> Result<(), EncodeError> {
        let object = json
            .as_object()
            .ok_or_else(|| EncodeError::expected("an object", json))?;
        let is_field = |name: &str| fields.iter().any(|field| field.name == name);
        if let Some(other) = object.get(TYPE_FIELD)
            && other.as_str() != Some(full_name)
            && !is_field(TYPE_FIELD)
        {
            return Err(EncodeError::expected(full_name, other).inside(TYPE_FIELD));
        }
        let is_known = |name: &str| name == TYPE_FIELD || is_field(name);
        if let Some(unknown) = object.keys().find(|name| !is_known(name.as_str())) {
            return Err(EncodeError::new("the schema does not have this field").inside(unknown));
        }
        for RecordField {
            name, node, default, ..
        } in fields
        {
            let written = match (object.get(name), default) {
                (Some(value), _) => self.value(*node, value),
                (None, Some(default)) => self.default(*node, default),
                (None, None) if is_nullable(self.nodes, *node) => self.value(*node, &ExactJson::Null),
                (None, None) => Err(EncodeError::new("this field is missing")),
            };
            written.map_err(|error| error.inside(name))?;
        }
        Ok(())
    }

    fn default(&mut self, node: usize, default: &ExactJson) -> Result<(), EncodeError> {
        let outer = std::mem::replace(&mut self.is_default, true);
        let written = self.value(node, default);
        self.is_default = outer;
        written
    }

    /// Arrays and maps are written as one block, followed by an empty one.
    fn array(&mut self, items: usize, json: &ExactJson) -> Result<(), EncodeError> {
        let array = json
            .as_array()
            .ok_or_else(|| EncodeError::expected("a list", json))?;
        if !array.is_empty() {
            self.put_len(array.len());
        }
        for (index, item) in array.iter().enumerate() {
            self.value(items, item).map_err(|error| error.at(index))?;
        }
        self.put_len(0);
        Ok(())
    }

    fn map(&mut self, values: usize, json: &ExactJson) -> Result<(), EncodeError> {
        let object = json
            .as_object()
            .ok_or_else(|| EncodeError::expected("an object", json))?;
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

    fn bytes(&self, json: &ExactJson) -> Result<Vec<u8>, EncodeError> {
        let text = text(json)?;
        if !self.is_default {
            return Ok(from_printable_or_hex(text));
        }
        let latin1 = text.chars().map(|c| u8::try_from(u32::from(c)).ok());
        latin1
            .collect::<Option<_>>()
            .ok_or_else(|| EncodeError::new("the default value is invalid"))
    }

    fn decimal(&self, json: &ExactJson, kind: DecimalType) -> Result<Vec<u8>, EncodeError> {
        if self.is_default {
            return self.bytes(json);
        }
        let text = json.as_number().or(json.as_str());
        let bytes = text.and_then(|text| kind.encode(text).or_else(|| from_prefixed_hex(text)));
        bytes.ok_or_else(|| {
            let (before, after) = (kind.precision.saturating_sub(kind.scale), kind.scale);
            let what = format!("a number with at most {after} digits after the point and {before} before it");
            EncodeError::expected(&what, json)
        })
    }
}

fn text(json: &ExactJson) -> Result<&str, EncodeError> {
    json.as_str().ok_or_else(|| EncodeError::expected("a text", json))
}

/// Infinity and NaN are texts in JSON.
fn float<F: FromStr + Into<f64> + Copy>(json: &ExactJson) -> Result<F, EncodeError> {
    let special = json
        .as_str()
        .filter(|text| matches!(*text, "NaN" | "Infinity" | "-Infinity"));
    let text = json
        .as_number()
        .or(special)
        .ok_or_else(|| EncodeError::expected("a number", json))?;
    parse_float(text).ok_or_else(|| EncodeError::out_of_range(json))
}
