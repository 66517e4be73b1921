//! An Avro schema that a registry accepts.

use super::canonical::Form;
use super::compatibility;
use super::defaults;
use super::ordering::fold_repeated_definitions;
use super::parser::{Node, Parser};
use super::resolution::Type;
use super::validator::Layout;
use crate::definition::Source;
use crate::encode_error::EncodeError;
use crate::fingerprint::{Fingerprint, FingerprintBuilder};
use crate::incompatibility::{Incompatibility, TooComplex};
use crate::strictness::Strictness;

/// An Avro schema that follows the specification. Invalid names and defaults are only reported.
#[derive(Debug)]
pub struct ValidAvro {
    layout: Layout,
    root: usize,
    is_shallow: bool,
    plain_text: String,
    normalized_text: String,
    fingerprint: Fingerprint,
    invalid_name: Option<String>,
    invalid_default: Option<String>,
}

impl ValidAvro {
    /// Each source may refer to types of those before it. The last source is the schema itself.
    ///
    /// Fails if a source has more than 64 levels of nested types. The lenient mode accepts most violations of the
    /// specification.
    pub fn parse(sources: &[Source], strictness: Strictness) -> Result<Self, String> {
        let mut parser = Parser::default();
        let (root, mut json) = parser.add_all(sources)?;
        let violation = match strictness {
            Strictness::Strict => parser.violation.take(),
            Strictness::Lenient => parser.unsupported.take(),
        };
        if let Some(violation) = violation {
            return Err(violation);
        }
        fold_repeated_definitions(&mut json, &parser);
        let normalized = Form::Normalized.rewrite(&json);
        let mut fingerprint = FingerprintBuilder::new();
        fingerprint.add_json(&normalized);
        let text_bytes = sources.iter().map(|source| source.text.len()).sum();
        let invalid_default = defaults::first_invalid(&parser, text_bytes);
        let invalid_name = parser.invalid_name.take();
        let layout = Layout::new(parser);
        Ok(ValidAvro {
            invalid_default,
            invalid_name,
            is_shallow: layout.is_shallow(root),
            layout,
            root,
            plain_text: Form::Plain.rewrite(&json).compact(false),
            normalized_text: normalized.compact(false),
            fingerprint: fingerprint.build(),
        })
    }

    /// Why a name breaks the specification. Schemas from other registries can have such names, so they are parsed anyway.
    pub fn invalid_name(&self) -> Option<&str> {
        self.invalid_name.as_deref()
    }

    /// Why the default of a field does not have its type. Consumers fail only when they need that default.
    pub fn invalid_default(&self) -> Option<&str> {
        self.invalid_default.as_deref()
    }

    /// Serializers parse a schema and print it again before they look it up, so the fingerprint ignores what that changes.
    /// It covers the names of referenced types, but not their definitions.
    pub fn fingerprint(&self) -> &Fingerprint {
        &self.fingerprint
    }

    /// Why consumers with this schema cannot read all messages of `writer`. Empty if they can.
    pub fn incompatibilities(&self, writer: &Self) -> Result<Vec<Incompatibility>, TooComplex> {
        compatibility::incompatibilities(
            (self.root, writer.root),
            |at| self.type_at(at),
            |at| writer.type_at(at),
        )
    }

    /// The text that a registry stores, as Java's `Schema.toString()` prints it. Referenced types are only named.
    /// `normalize` also sorts attributes and aliases, and drops the attributes that Avro ignores.
    pub fn text(&self, normalize: bool) -> String {
        match normalize {
            true => self.normalized_text.clone(),
            false => self.plain_text.clone(),
        }
    }

    /// The full name, if the schema is a record. `RecordNameStrategy` refuses all other types.
    pub fn record_name(&self) -> Option<&str> {
        match self.layout.nodes.get(self.root)? {
            Node::Record { name, .. } => Some(name),
            _ => None,
        }
    }

    /// Checks that `payload`, without the registry's header, is exactly one message of this schema. Logical types are
    /// checked as their underlying types. Only errors allocate memory, and the time is proportional to the payload.
    pub fn validate(&self, payload: &[u8]) -> Result<(), EncodeError> {
        self.layout.validate(self.root, payload)
    }

    /// Whether the schema has few levels and no recursion. Then [`Self::validate`] takes only a few steps for each byte.
    pub fn is_shallow(&self) -> bool {
        self.is_shallow
    }

    fn type_at(&self, index: usize) -> Option<Type<'_>> {
        Some(Type {
            index,
            node: self.layout.nodes.get(index)?,
            declaration: self.layout.declarations.get(index)?,
        })
    }
}
