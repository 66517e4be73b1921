//! Avro schemas and their binary encoding, as in the specification 1.12.

mod comments;
mod compatibility;
mod cursor;
mod decoder;
mod encoder;
mod identity;
mod logical;
mod parser;
mod resolution;
mod specification;
#[cfg(test)]
mod tests;
mod union;

use serde_json::Value;

pub use self::comments::without_comments;
use self::parser::{Declaration, Node, Parser, json_of};
use self::resolution::Type;
use super::definition::Source;
use super::encode_error::EncodeError;
use super::message::{DecodeError, EncodedMessage};
use crate::exact_json::ExactJson;
use crate::fingerprint::Fingerprint;
use crate::incompatibility::{Incompatibility, TooComplex};

#[derive(Debug)]
pub struct AvroSchema {
    /// Types refer to each other by their index in this list.
    nodes: Vec<Node>,
    declarations: Vec<Declaration>,
    root: usize,
    name: Option<String>,
    violation: Option<String>,
    fingerprint: Fingerprint,
}

impl AvroSchema {
    /// Each source may refer to types of those before it. The last source is the schema itself.
    pub fn parse(sources: &[Source]) -> Result<Self, String> {
        let mut parser = Parser::default();
        let (mut root, mut json) = (0, ExactJson::Null);
        for source in sources {
            json = json_of(source.content())?;
            root = parser.add(&json)?;
        }
        Ok(AvroSchema {
            name: parser.name_of(root),
            fingerprint: identity::fingerprint(&parser, &json),
            nodes: parser.nodes,
            declarations: parser.declarations,
            violation: parser.violation,
            root,
        })
    }

    /// The first rule of the specification that the schema breaks. Its messages can be decoded anyway, but other programs
    /// refuse it.
    pub fn violation(&self) -> Option<&str> {
        self.violation.as_deref()
    }

    /// It covers the names of referenced types, but not their definitions.
    pub fn fingerprint(&self) -> &Fingerprint {
        &self.fingerprint
    }

    /// Why consumers with this schema cannot read all messages of `writer`. Empty if they can.
    pub fn incompatibilities(&self, writer: &AvroSchema) -> Result<Vec<Incompatibility>, TooComplex> {
        compatibility::incompatibilities(
            (self.root, writer.root),
            |at| self.type_at(at),
            |at| writer.type_at(at),
        )
    }

    fn type_at(&self, index: usize) -> Option<Type<'_>> {
        Some(Type {
            index,
            node: self.nodes.get(index)?,
            declaration: self.declarations.get(index)?,
        })
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    pub(super) fn decode(&self, payload: &[u8]) -> Result<Value, DecodeError> {
        decoder::decode(&self.nodes, self.root, payload)
    }

    /// Encodes JSON in the form of [`decode`](Self::decode).
    pub(super) fn encode(&self, json: &ExactJson) -> Result<EncodedMessage, EncodeError> {
        encoder::encode(&self.nodes, self.root, json)
    }
}
