//! The text of a schema.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Limits;

/// Maximum size of a schema with its references.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Escaped in JSON, the text of a schema can be twice as long.
pub(super) const SCHEMA_LIMITS: Limits = Limits {
    time: Duration::from_secs(3),
    bytes: 2 * SCHEMA_BYTES_MAX,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaKind {
    Avro,
    Protobuf,
    /// JSON Schema. It is not needed to decode messages, which are JSON already.
    Json,
}

/// A schema, as registries return it.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaText {
    pub schema: String,
    /// `None` stands for Avro.
    pub schema_type: Option<String>,
    pub references: Option<Vec<Reference>>,
}

/// A version of another subject that a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: u32,
}

impl SchemaText {
    /// # Errors
    /// If the type is unknown.
    pub fn kind(&self) -> Result<SchemaKind, String> {
        match self.schema_type.as_deref() {
            None | Some("AVRO") => Ok(SchemaKind::Avro),
            Some("PROTOBUF") => Ok(SchemaKind::Protobuf),
            Some("JSON") => Ok(SchemaKind::Json),
            Some(other) => Err(format!("unknown type {other:.20}")),
        }
    }
}
