//! Fetches a schema with its references, and parses it.

use std::collections::BTreeSet;

use http::StatusCode;
use strom_schema_formats::{
    Definition, EncodeError, EncodedMessage, REFERENCES_MAX, Schema, SchemaId, Source,
};
use thiserror::Error;
use tokio::task::spawn_blocking;

use super::schema_text::{Reference, SCHEMA_BYTES_MAX, SchemaText};
use super::settings::SchemaRegistry;
use crate::RestError;

#[derive(Clone, Debug, Error)]
pub enum SchemaError {
    #[error("the registry {0}")]
    Registry(RestError),
    #[error("the registry does not have this schema")]
    Unknown,
    #[error("the schema is too large")]
    TooLarge,
    #[error("invalid schema: {0}")]
    Invalid(String),
    #[error(
        "Strom's tools cannot run the rules of this schema ({0}); use a producer with Confluent's serializer"
    )]
    HasWriteRules(String),
}

impl From<RestError> for SchemaError {
    fn from(error: RestError) -> Self {
        match error {
            RestError::TooLarge(_) => SchemaError::TooLarge,
            error if error.status() == Some(StatusCode::NOT_FOUND) => SchemaError::Unknown,
            error => SchemaError::Registry(error),
        }
    }
}

/// A schema for new messages.
#[derive(Debug)]
pub struct RegisteredSchema {
    id: u32,
    schema: Schema,
}

impl RegisteredSchema {
    /// Encodes JSON text like Confluent's serializers, with the schema id in front. `message_type` selects one of the
    /// types in a Protobuf schema. The default is the first one.
    pub fn encode(&self, json: &str, message_type: Option<&str>) -> Result<EncodedMessage, EncodeError> {
        let encoded = self.schema.encode(json, message_type)?;
        Ok(EncodedMessage {
            bytes: [&[0][..], &self.id.to_be_bytes(), &encoded.bytes].concat(),
            ..encoded
        })
    }
}

impl SchemaRegistry {
    /// The schema with this id, and the size of its text.
    pub async fn parsed_schema(&self, id: SchemaId) -> Result<(Schema, usize), SchemaError> {
        let text = match id {
            SchemaId::Number(id) => self.schema(id).await?,
            SchemaId::Guid(guid) => self.schema_with_guid(&guid.to_string()).await?,
        };
        let definition = with_references(self, text).await?;
        let text_bytes = definition.sources.iter().map(|source| source.text.len()).sum();
        Ok((parse_schema(definition).await?, text_bytes))
    }

    /// The latest schema of a subject, unless `version` selects another one.
    pub async fn registered_schema(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<RegisteredSchema, SchemaError> {
        let found = self.version(subject, version, false).await?;
        // Without its rules, a message would contain fields in clear text that should be encrypted, or invalid values.
        let rules = found.text.write_rules();
        if !rules.is_empty() {
            return Err(SchemaError::HasWriteRules(rules.join(", ")));
        }
        Ok(RegisteredSchema {
            id: found.id,
            schema: parse_schema(with_references(self, found.text).await?).await?,
        })
    }
}

/// Parses on a blocking thread, because a large schema takes long.
pub async fn parse_schema(definition: Definition) -> Result<Schema, SchemaError> {
    let schema = spawn_blocking(move || Schema::of(&definition)).await;
    let schema = schema.unwrap_or_else(|_| Err("the parser failed".to_owned()));
    schema.map_err(SchemaError::Invalid)
}

struct PendingSchema {
    source: Source,
    references: Vec<Reference>,
}

async fn with_references(registry: &SchemaRegistry, schema: SchemaText) -> Result<Definition, SchemaError> {
    let kind = schema.kind().map_err(SchemaError::Invalid)?;
    let mut text_left = SCHEMA_BYTES_MAX;
    let mut names = BTreeSet::new();
    let mut sources = Vec::new();
    let mut open = vec![PendingSchema::new(String::new(), schema, &mut text_left)?];
    while let Some(top) = open.last_mut() {
        let Some(reference) = top.references.pop() else {
            sources.extend(open.pop().map(|done| done.source));
            continue;
        };
        if !names.insert(reference.name.clone()) {
            continue;
        }
        if names.len() > REFERENCES_MAX {
            return Err(SchemaError::TooLarge);
        }
        // Schemas can refer to deleted versions.
        let referenced = registry
            .version(&reference.subject, Some(reference.version), true)
            .await?;
        open.push(PendingSchema::new(
            reference.name,
            referenced.text,
            &mut text_left,
        )?);
    }
    Ok(Definition { kind, sources })
}

impl PendingSchema {
    fn new(name: String, schema: SchemaText, text_left: &mut usize) -> Result<Self, SchemaError> {
        let left = text_left.checked_sub(schema.schema.len());
        *text_left = left.ok_or(SchemaError::TooLarge)?;
        Ok(PendingSchema {
            source: Source {
                name,
                text: schema.schema,
            },
            references: schema.references.unwrap_or_default(),
        })
    }
}
