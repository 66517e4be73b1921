//! The text of a schema.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use strom_schema_formats::SchemaKind;

use crate::Limits;

/// Maximum size of a schema with its references.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Escaped in JSON, the text of a schema can be twice as long.
pub(super) const SCHEMA_LIMITS: Limits = Limits {
    time: Duration::from_secs(3),
    bytes: 2 * SCHEMA_BYTES_MAX,
};

/// A schema, as registries return it.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaText {
    pub schema: String,
    /// `None` stands for Avro.
    pub schema_type: Option<String>,
    pub references: Option<Vec<Reference>>,
    rule_set: Option<RuleSet>,
}

/// The rules of a data contract, which Confluent's serializers run. Migration rules only apply to consumers.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RuleSet {
    domain_rules: Option<Vec<SchemaRule>>,
    encoding_rules: Option<Vec<SchemaRule>>,
}

#[derive(Clone, Debug, Deserialize)]
struct SchemaRule {
    name: Option<String>,
    /// `None` stands for `WRITEREAD`.
    mode: Option<String>,
    disabled: Option<bool>,
}

/// A version of another subject that a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: u32,
}

impl SchemaText {
    /// The names of the rules that a producer must run, such as the encryption of a field.
    pub(super) fn write_rules(&self) -> Vec<&str> {
        let lists = self
            .rule_set
            .iter()
            .flat_map(|set| [&set.domain_rules, &set.encoding_rules]);
        lists
            .flatten()
            .flatten()
            .filter(|rule| rule.mode.as_deref() != Some("READ") && rule.disabled != Some(true))
            .map(|rule| rule.name.as_deref().unwrap_or("unnamed"))
            .collect()
    }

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
