//! Encodes keys and values from JSON, with the schemas of a registry.

use std::str::FromStr;

use clap::Args;
use serde::de::IgnoredAny;
use serde_json::Value;
use strom_http_clients::registry::{MessagePart, RegisteredSchema, SchemaError, SchemaRegistry};

use crate::args::{ConnectionArgs, RegistryArgs};
use crate::exit::Error;
use crate::hints::service_error::registry_error;
use crate::kafka::Client;

#[derive(Args, Clone, Debug)]
pub(super) struct EncodeArgs {
    /// Read values as JSON, and encode them with the latest schema of the subject TOPIC-value. Keys are encoded if the
    /// subject TOPIC-key exists
    #[arg(long, short = 'E')]
    encode: bool,
    /// Schema to encode values with: a version of TOPIC-value, SUBJECT or SUBJECT:VERSION
    #[arg(long, value_name = "SCHEMA")]
    value_schema: Option<SchemaChoice>,
    /// Schema to encode keys with: a version of TOPIC-key, SUBJECT or SUBJECT:VERSION
    #[arg(long, value_name = "SCHEMA")]
    key_schema: Option<SchemaChoice>,
    /// Protobuf message type of the values [default: the first one in the schema]
    #[arg(long, value_name = "NAME")]
    message_type: Option<String>,
    #[command(flatten)]
    registry: RegistryArgs,
}

/// The default is the latest version of the topic's subject.
#[derive(Clone, Debug, Default)]
struct SchemaChoice {
    subject: Option<String>,
    version: Option<u32>,
}

impl FromStr for SchemaChoice {
    type Err = !;

    fn from_str(text: &str) -> Result<Self, !> {
        let (subject, last) = text.rsplit_once(':').unwrap_or(("", text));
        let version = last.parse().ok();
        let subject = if version.is_some() { subject } else { text };
        Ok(SchemaChoice {
            subject: (!subject.is_empty()).then(|| subject.to_owned()),
            version,
        })
    }
}

/// Parts without an encoder are written as they are.
#[derive(Default)]
pub(super) struct Encoders {
    pub(super) key: Option<Encoder>,
    pub(super) value: Option<Encoder>,
}

impl Encoders {
    pub(super) fn warnings(&self) -> impl Iterator<Item = &str> {
        let encoders = self.key.iter().chain(&self.value);
        encoders.filter_map(|encoder| encoder.warning.as_deref())
    }
}

pub(super) struct Encoder {
    pub(super) part: MessagePart,
    subject: String,
    schema: RegisteredSchema,
    message_type: Option<String>,
    /// The first warning. Later lines usually have the same one.
    warning: Option<String>,
}

impl EncodeArgs {
    pub(super) fn encodes_values(&self) -> bool {
        self.encode || self.value_schema.is_some()
    }

    /// Fetches the schemas.
    pub(super) async fn encoders(
        &self,
        topic: &str,
        connect: &ConnectionArgs,
        client: &Client,
    ) -> Result<Encoders, Error> {
        if self.message_type.is_some() && !self.encodes_values() {
            return Err(Error::Usage(
                "--message-type needs --encode or --value-schema".to_owned(),
            ));
        }
        let mut encoders = Encoders::default();
        if !self.encodes_values() && self.key_schema.is_none() {
            return Ok(encoders);
        }
        let registry = self.registry.open(connect, client).await?;
        if self.encodes_values() {
            let encoder =
                Encoder::fetch(&registry, topic, MessagePart::Value, self.value_schema.as_ref()).await?;
            encoders.value = Some(Encoder {
                message_type: self.message_type.clone(),
                ..encoder
            });
        }
        if self.key_schema.is_some() || self.encode && has_key_subject(&registry, topic).await? {
            encoders.key =
                Some(Encoder::fetch(&registry, topic, MessagePart::Key, self.key_schema.as_ref()).await?);
        }
        Ok(encoders)
    }
}

async fn has_key_subject(registry: &SchemaRegistry, topic: &str) -> Result<bool, Error> {
    let versions = registry.active_versions(&MessagePart::Key.subject(topic)).await;
    Ok(!versions.map_err(registry_error)?.is_empty())
}

impl Encoder {
    async fn fetch(
        registry: &SchemaRegistry,
        topic: &str,
        part: MessagePart,
        choice: Option<&SchemaChoice>,
    ) -> Result<Self, Error> {
        let SchemaChoice { subject, version } = choice.cloned().unwrap_or_default();
        let subject = subject.unwrap_or_else(|| part.subject(topic));
        let schema = registry.registered_schema(&subject, version).await;
        let schema = schema.map_err(|error| match (error, version) {
            (SchemaError::Registry(error), _) => registry_error(error),
            (SchemaError::Unknown, Some(version)) => Error::failed(
                format!("the registry has no version {version} of the subject {subject}"),
                "`strom schema list` shows the latest versions",
            ),
            (SchemaError::Unknown, None) => Error::failed(
                format!("the registry has no subject {subject}"),
                format!("register a schema with `strom schema register {subject} FILE`"),
            ),
            (error, _) => Error::Failed {
                message: format!("{subject}: {error}"),
                hint: None,
            },
        })?;
        Ok(Encoder {
            part,
            subject,
            schema,
            message_type: None,
            warning: None,
        })
    }

    /// A key that is not JSON counts as a string, so that it needs no quotes.
    pub(super) fn encode(&mut self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let part = self.part.name();
        let text = str::from_utf8(bytes).map_err(|_| format!("the {part} is not UTF-8"))?;
        let is_bare_key = self.part == MessagePart::Key && serde_json::from_str::<IgnoredAny>(text).is_err();
        let quoted = is_bare_key.then(|| Value::from(text).to_string());
        let encoded = self
            .schema
            .encode(quoted.as_deref().unwrap_or(text), self.message_type.as_deref());
        let encoded = encoded.map_err(|error| {
            let reason = error.to_string().replace(" at line 1 column ", " at column ");
            format!("the {part} does not match {}: {reason}", self.subject)
        })?;
        self.warning = self.warning.take().or(encoded.warning);
        Ok(encoded.bytes)
    }
}
