//! Fetches a schema and its references from a registry.

use std::collections::BTreeSet;

use http::StatusCode;
use strom_http_clients::RestError;
use strom_http_clients::registry::{Reference, SCHEMA_BYTES_MAX, SchemaRegistry, SchemaText};
use strom_schemas::{Definition, SchemaId, Source};
use thiserror::Error;

use crate::error::{ApiError, ErrorKind};
use crate::service_error::service_error;

const REFERENCES_MAX: usize = 100;

#[derive(Clone, Debug, Error)]
pub(crate) enum SchemaError {
    #[error("the registry {0}")]
    Registry(RestError),
    #[error("the registry does not have this schema")]
    Unknown,
    #[error("the schema is too large")]
    TooLarge,
    #[error("invalid schema: {0}")]
    Invalid(String),
    #[error(
        "the console cannot run the rules of this schema ({0}); use a producer with Confluent's serializer"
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

impl From<SchemaError> for ApiError {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::Registry(error) => registry_error(&error),
            SchemaError::Unknown => ApiError::new(ErrorKind::NotFound, error.to_string()),
            error => ApiError::bad_request(error.to_string()),
        }
    }
}

/// The error of an API request that needed the registry.
pub(crate) fn registry_error(error: &RestError) -> ApiError {
    service_error("the schema registry", error)
}

/// The current schema of a subject, for new messages.
#[derive(Clone, Debug)]
pub(crate) struct RegisteredSchema {
    pub(crate) id: u32,
    pub(crate) definition: Definition,
}

struct PendingSchema {
    source: Source,
    references: Vec<Reference>,
}

pub(super) async fn definition(registry: &SchemaRegistry, id: SchemaId) -> Result<Definition, SchemaError> {
    let schema = match id {
        SchemaId::Number(id) => registry.schema(id).await?,
        SchemaId::Guid(guid) => registry.schema_with_guid(&guid.to_string()).await?,
    };
    with_references(registry, schema).await
}

/// The schema for new messages: the latest one of a subject, unless `version` selects another one.
pub(super) async fn registered(
    registry: &SchemaRegistry,
    subject: &str,
    version: Option<u32>,
) -> Result<RegisteredSchema, SchemaError> {
    let found = registry.version(subject, version, false).await?;
    // Without its rules, a message would contain fields in clear text that should be encrypted, or invalid values.
    let rules = found.text.write_rules();
    if !rules.is_empty() {
        return Err(SchemaError::HasWriteRules(rules.join(", ")));
    }
    Ok(RegisteredSchema {
        id: found.id,
        definition: with_references(registry, found.text).await?,
    })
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
