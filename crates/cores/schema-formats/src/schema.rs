//! A parsed schema that decodes and encodes messages.

use super::avro::AvroSchema;
use super::definition::{Definition, SchemaKind};
use super::encode_error::EncodeError;
use super::json_schema::JsonSchema;
use super::message::{DecodeError, DecodedMessage, EncodedMessage};
use super::protobuf::ProtobufSchema;
use super::schema_id::REGISTRY_HEADER_LEN;
use crate::exact_json::ExactJson;

/// Decoded messages need many times their size in memory.
const ENCODED_MAX: usize = 1 << 20;
/// Avro's single-object encoding starts with these bytes and a fingerprint of 8 bytes.
const SINGLE_OBJECT: &[u8] = &[0xc3, 0x01];
/// Parser errors can contain long quotes from the schema.
const REASON_CHARS_MAX: usize = 200;

#[derive(Debug)]
pub enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json(JsonSchema),
}

impl Schema {
    /// Parses a schema. The error describes what is wrong with it.
    pub fn of(definition: &Definition) -> Result<Self, String> {
        let sources = &definition.sources;
        match definition.kind {
            SchemaKind::Avro => AvroSchema::parse(sources).map(Schema::Avro),
            SchemaKind::Protobuf => ProtobufSchema::parse(sources).map(Schema::Protobuf),
            SchemaKind::Json => Ok(Schema::Json(JsonSchema::new(sources))),
        }
        .map_err(|reason| reason.chars().take(REASON_CHARS_MAX).collect())
    }

    /// Decodes `payload`. Fields in `masked` keep their name from the schema, so that the mask finds them in the JSON.
    pub fn decode(&self, payload: &[u8], masked: &[String]) -> Result<DecodedMessage, DecodeError> {
        let (kind, json, name) = match self {
            Schema::Json(schema) => (SchemaKind::Json, None, schema.title().map(str::to_owned)),
            _ if payload.len() > ENCODED_MAX => return Err(DecodeError::TooLarge),
            Schema::Avro(schema) => (
                SchemaKind::Avro,
                Some(schema.decode(payload)?),
                schema.name().map(str::to_owned),
            ),
            Schema::Protobuf(schema) => {
                let (name, json) = schema.decode(payload, masked)?;
                (SchemaKind::Protobuf, Some(json), Some(name))
            }
        };
        Ok(DecodedMessage { json, kind, name })
    }

    /// Encodes JSON text as the part of a message after the schema id. `message_type` selects one of the message types in a
    /// Protobuf schema. The default is the first one.
    pub fn encode(&self, json: &str, message_type: Option<&str>) -> Result<EncodedMessage, EncodeError> {
        let encoded = self.encode_plain(json, message_type)?;
        match self {
            Schema::Protobuf(schema) => Ok([schema.index_path(message_type)?, encoded.bytes].concat().into()),
            _ => Ok(encoded),
        }
    }

    /// Encodes JSON text for consumers without a registry.
    pub fn encode_plain(
        &self,
        json: &str,
        message_type: Option<&str>,
    ) -> Result<EncodedMessage, EncodeError> {
        let value = || ExactJson::parse(json).map_err(EncodeError::invalid_json);
        match self {
            Schema::Avro(schema) => schema.encode(&value()?),
            Schema::Protobuf(schema) => schema.encode(&value()?, message_type).map(EncodedMessage::from),
            Schema::Json(schema) => Ok(EncodedMessage {
                warning: schema.check(json)?,
                bytes: json.as_bytes().to_vec(),
            }),
        }
    }

    /// Decodes a message that was written without a registry. If it has the header of a registry, its schema id is
    /// ignored.
    pub fn decode_plain(
        &self,
        bytes: &[u8],
        message_type: Option<&str>,
    ) -> Result<DecodedMessage, DecodeError> {
        if bytes.len() > ENCODED_MAX {
            return Err(DecodeError::TooLarge);
        }
        match self {
            Schema::Avro(schema) => {
                let header_len = match bytes {
                    [0, ..] => REGISTRY_HEADER_LEN,
                    _ if bytes.starts_with(SINGLE_OBJECT) => SINGLE_OBJECT.len() + 8,
                    _ => 0,
                };
                // The first bytes can also belong to the message.
                let without_header = |_| schema.decode(bytes.get(header_len..).unwrap_or_default());
                Ok(DecodedMessage {
                    json: Some(schema.decode(bytes).or_else(without_header)?),
                    kind: SchemaKind::Avro,
                    name: schema.name().map(str::to_owned),
                })
            }
            Schema::Protobuf(schema) => {
                let (name, json) = schema.decode_as(message_type, bytes)?;
                Ok(DecodedMessage {
                    json: Some(json),
                    kind: SchemaKind::Protobuf,
                    name: Some(name),
                })
            }
            Schema::Json(_) => self.decode(bytes, &[]),
        }
    }

    /// The message types in a Protobuf schema.
    pub fn message_types(&self) -> &[String] {
        match self {
            Schema::Protobuf(schema) => schema.message_types(),
            Schema::Avro(_) | Schema::Json(_) => &[],
        }
    }
}
