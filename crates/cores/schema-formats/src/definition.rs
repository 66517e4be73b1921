//! The text of a schema, and of the schemas that it refers to.

use serde::{Deserialize, Serialize};

/// The references of a schema, including indirect ones.
pub const REFERENCES_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaKind {
    Avro,
    Protobuf,
    /// JSON Schema. It is not needed to decode messages, which are JSON already.
    Json,
}

/// A schema with its references.
#[derive(Clone, Debug)]
pub struct Definition {
    pub kind: SchemaKind,
    /// The references, in the order of their dependencies. The schema itself is last.
    pub sources: Vec<Source>,
}

#[derive(Clone, Debug)]
pub struct Source {
    /// The name in references to this source. Empty for the schema itself.
    pub name: String,
    pub text: String,
}

impl Source {
    /// The text without the byte order mark that some editors save.
    pub(crate) fn content(&self) -> &str {
        self.text.strip_prefix('\u{feff}').unwrap_or(&self.text)
    }
}
