//! Keys, values and headers of new messages, as the pages send them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use strom_kafka_client::TopicPartition;
use strom_records::{Record, RecordHeader};
use strom_schema_formats::{EncodeError, EncodedMessage, from_printable_or_hex};
use strom_types::Offset;
use tokio::task::spawn_blocking;

use super::selected_format::selected_format;
use super::subjects::SubjectAccess;
use crate::app::App;
use crate::error::{ApiError, ErrorKind};
use crate::messages::{Format, SelectedFormat, encode_fixed_size, read_one};
use crate::user::User;

/// A message that is sent again.
#[derive(Debug, Deserialize)]
pub(super) struct MessageAddress {
    topic: String,
    partition: i32,
    offset: Offset,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PayloadInput {
    Text(String),
    Base64(String),
    /// Text in a format that needs no registry, such as `long` or `avro:ID`.
    Formatted {
        text: String,
        format: String,
    },
    /// JSON that is encoded with a schema of the registry.
    Registered {
        json: String,
        subject: String,
        /// The latest version if this is missing.
        version: Option<u32>,
        /// Protobuf schemas can contain several types. The default is the first one.
        message_type: Option<String>,
    },
    /// The same bytes as in the message that is sent again.
    Original,
}

#[derive(Debug, Deserialize)]
pub(super) struct HeaderInput {
    name: String,
    value: Option<PayloadInput>,
}

impl MessageAddress {
    /// The partition of the message, if it is in this topic.
    pub(super) fn partition_in(&self, topic: &str) -> Option<i32> {
        (self.topic == topic).then_some(self.partition)
    }

    /// Reads the message. Masked fields would become visible in a topic without the same masks, so this is refused.
    pub(super) async fn read(&self, app: &App, user: &User, target: &str) -> Result<Record, ApiError> {
        let (source, target) = (app.masks.of_topic(&self.topic), app.masks.of_topic(target));
        if source.names().iter().any(|name| !target.names().contains(name)) {
            let message = format!(
                "{} has masked fields, which would be visible in the other topic",
                self.topic
            );
            return Err(ApiError::new(ErrorKind::Forbidden, message));
        }
        let _permit = app.reader_permit().await?;
        let key = TopicPartition::new(&self.topic, self.partition);
        read_one(&user.session.client, key, self.offset)
            .await
            .map(|(record, _)| record)
    }
}

impl PayloadInput {
    /// The bytes to write. `original` is the same part of the message that is sent again.
    pub(super) async fn bytes(
        self,
        app: &App,
        user: &User,
        original: Option<Option<&Bytes>>,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Bytes>, ApiError> {
        let bytes = match self {
            PayloadInput::Text(text) => text.into_bytes(),
            PayloadInput::Base64(text) => STANDARD
                .decode(text)
                .map_err(|error| ApiError::bad_request(format!("base64: {error}")))?,
            PayloadInput::Formatted { text, format } => {
                formatted(text, selected_format(app, &format)?, warnings).await?
            }
            PayloadInput::Registered {
                json,
                subject,
                version,
                message_type,
            } => {
                // Mistakes reveal the names of fields.
                let access = SubjectAccess::of(app, user).await?;
                access.check(&subject)?;
                let schema = access.schemas.registered(&subject, version).await?;
                encode(move || schema.encode(&json, message_type.as_deref()), warnings).await?
            }
            PayloadInput::Original => {
                let original = original.ok_or_else(|| ApiError::bad_request("there is no source"))?;
                return Ok(original.cloned());
            }
        };
        Ok(Some(bytes.into()))
    }
}

async fn formatted(
    text: String,
    format: SelectedFormat,
    warnings: &mut Vec<String>,
) -> Result<Vec<u8>, ApiError> {
    match format {
        SelectedFormat::Automatic | SelectedFormat::Fixed(Format::Text) => Ok(text.into_bytes()),
        SelectedFormat::Fixed(Format::Hex) => Ok(from_printable_or_hex(&text)),
        SelectedFormat::Fixed(Format::Json) => match serde_json::from_str::<serde::de::IgnoredAny>(&text) {
            Ok(_) => Ok(text.into_bytes()),
            Err(error) => Err(ApiError::bad_request(format!("this is not valid JSON: {error}"))),
        },
        SelectedFormat::Fixed(format) => encode_fixed_size(format, &text).map_err(ApiError::bad_request),
        SelectedFormat::Schema(schema, message_type) => {
            encode(
                move || schema.encode_plain(&text, message_type.as_deref()),
                warnings,
            )
            .await
        }
    }
}

/// Encoding a large message takes long, so it must not block the runtime.
async fn encode(
    work: impl FnOnce() -> Result<EncodedMessage, EncodeError> + Send + 'static,
    warnings: &mut Vec<String>,
) -> Result<Vec<u8>, ApiError> {
    let encoded = spawn_blocking(work).await;
    let encoded = encoded.map_err(|_| ApiError::bad_request("the message cannot be encoded"))?;
    let encoded = encoded.map_err(|error| ApiError::bad_request(error.to_string()))?;
    warnings.extend(encoded.warning);
    Ok(encoded.bytes)
}

/// The headers to write. `None` keeps those of the message that is sent again.
pub(super) async fn headers(
    app: &App,
    user: &User,
    headers: Option<Vec<HeaderInput>>,
    original: Option<&Record>,
    warnings: &mut Vec<String>,
) -> Result<Vec<RecordHeader>, ApiError> {
    let Some(headers) = headers else {
        return Ok(original.map(|record| record.headers.to_vec()).unwrap_or_default());
    };
    let mut read = Vec::new();
    for HeaderInput { name, value } in headers {
        let value = match value {
            Some(value) => value.bytes(app, user, None, warnings).await?,
            None => None,
        };
        read.push(RecordHeader {
            key: name.into_bytes().into(),
            value,
        });
    }
    Ok(read)
}
