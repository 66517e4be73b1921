//! Decodes keys and values, and masks fields.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use strom_http_clients::registry::{MessagePart, SchemaMessage};
use strom_records::Headers;
use strom_schema_formats::{
    DecodeError, DecodedMessage, SchemaId, SchemaKind, decode_cbor, decode_message_pack, printable,
};

use super::fixed_size;
use super::format::{Format, SelectedFormat, SelectedFormats, is_json};
use super::masks::MaskedFields;
use crate::schemas::{Schemas, WaitBudget};

pub(crate) struct Deserializer {
    masks: MaskedFields,
    schemas: Option<Arc<Schemas>>,
    wait_budget: WaitBudget,
    formats: SelectedFormats,
}

/// The schema that a payload was decoded with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct SchemaInfo {
    #[serde(rename = "type")]
    pub(crate) kind: SchemaKind,
    /// Name of the type that the schema defines.
    pub(crate) name: Option<String>,
}

/// The decoded content of a key or value.
#[derive(Debug, Default)]
pub(crate) struct Payload {
    /// `None` if the payload is hidden, because it may contain masked fields.
    pub(crate) shown: Option<Bytes>,
    /// The format of the payload if it was decoded to the text in `shown`.
    pub(crate) format: Option<Format>,
    pub(crate) masked: bool,
    /// The id at the start of the data.
    pub(crate) schema_id: Option<u32>,
    pub(crate) schema: Option<SchemaInfo>,
    /// Why the payload could not be decoded.
    pub(crate) problem: Option<String>,
}

impl Deserializer {
    pub(crate) fn new(masks: MaskedFields, schemas: Option<Arc<Schemas>>) -> Self {
        Deserializer {
            masks,
            schemas,
            wait_budget: WaitBudget::new(),
            formats: SelectedFormats::default(),
        }
    }

    /// Decodes keys and values in these formats. Topics with masks ignore them, because a user could rename masked fields
    /// with an uploaded schema.
    pub(crate) fn with_formats(mut self, formats: SelectedFormats) -> Self {
        if self.masks.is_empty() {
            self.formats = formats;
        }
        self
    }

    /// Resets the wait budget, so that the next page can wait for schemas again.
    pub(crate) fn reset_wait(&self) {
        self.wait_budget.reset();
    }

    pub(crate) fn has_no_masks(&self) -> bool {
        self.masks.is_empty()
    }

    /// Whether the decoded text may differ from the bytes, so that a search has to decode them.
    pub(crate) fn may_decode(&self, part: MessagePart, bytes: &Bytes, headers: &Headers) -> bool {
        match self.selected(part) {
            SelectedFormat::Automatic => {
                let has_schema = || SchemaMessage::of(part, bytes, headers).is_some();
                self.schemas.is_some() && has_schema() || may_be_binary(bytes)
            }
            SelectedFormat::Fixed(Format::Json | Format::Text | Format::Hex) => false,
            SelectedFormat::Fixed(_) | SelectedFormat::Schema(..) => true,
        }
    }

    fn selected(&self, part: MessagePart) -> &SelectedFormat {
        match part {
            MessagePart::Key => &self.formats.key,
            MessagePart::Value => &self.formats.value,
        }
    }

    pub(crate) async fn read(&self, part: MessagePart, bytes: &Bytes, headers: &Headers) -> Payload {
        match self.selected(part) {
            SelectedFormat::Automatic => self.recognize(part, bytes, headers).await,
            SelectedFormat::Fixed(format) => decode_as(*format, bytes),
            SelectedFormat::Schema(schema, message_type) => {
                decoded(bytes, schema.decode_plain(bytes, message_type.as_deref()))
            }
        }
    }

    async fn recognize(&self, part: MessagePart, bytes: &Bytes, headers: &Headers) -> Payload {
        // The ids of registries are positive numbers with 32 bits.
        let has_valid_id =
            |message: &SchemaMessage| message.prefix_id.is_none_or(|id| i32::try_from(id).is_ok());
        let Some(message) = SchemaMessage::of(part, bytes, headers).filter(has_valid_id) else {
            return self.plain(bytes);
        };
        let has_prefix = message.prefix_id.is_some();
        let read = match self.decode(message.id, &message.payload).await {
            Ok(decoded) => decoded,
            // Data with this size is usually a number or UUID, not an encoded message.
            Err(_) if has_prefix && fixed_size::detect(bytes).is_some() => return self.plain(bytes),
            // The first bytes may only look like an id, so they are shown unless JSON follows them.
            Err(problem) => Payload {
                problem: Some(problem),
                ..self.mask(if has_prefix && is_json(&message.payload) {
                    &message.payload
                } else {
                    bytes
                })
            },
        };
        Payload {
            schema_id: message.prefix_id,
            ..read
        }
    }

    async fn decode(&self, id: SchemaId, payload: &Bytes) -> Result<Payload, String> {
        let Some(schemas) = &self.schemas else {
            return Err(format!(
                "to read schema {id}, start the console with --schema-registry"
            ));
        };
        let schema = schemas.get(id, &self.wait_budget).await;
        let schema = schema.map_err(|error| format!("schema {id}: {error}"))?;
        let decoded = schema.decode(payload, self.masks.names());
        let decoded = decoded.map_err(|error| format!("schema {id}: {error}"))?;
        let read = match decoded.json {
            None => self.mask(payload),
            Some(json) => {
                let hidden = self.masks.hide_in_decoded(&json);
                Payload {
                    masked: hidden.as_ref().is_none_or(|(_, fields)| *fields > 0),
                    shown: hidden.map(|(json, _)| json),
                    format: Some(format_of(decoded.kind)),
                    ..Payload::default()
                }
            }
        };
        Ok(Payload {
            schema: Some(SchemaInfo {
                kind: decoded.kind,
                name: decoded.name,
            }),
            ..read
        })
    }

    /// For data without the header of a registry.
    fn plain(&self, bytes: &Bytes) -> Payload {
        let binary = (self.masks.is_empty() && may_be_binary(bytes)).then(|| recognize_binary(bytes));
        binary.flatten().unwrap_or_else(|| self.mask(bytes))
    }

    fn mask(&self, bytes: &Bytes) -> Payload {
        let shown = self.masks.hide_in(bytes);
        Payload {
            masked: shown.as_ref() != Some(bytes),
            shown,
            ..Payload::default()
        }
    }
}

/// A quick check for the formats of [`recognize_binary`]. JSON and most texts fail it.
fn may_be_binary(bytes: &[u8]) -> bool {
    matches!(bytes.len(), 4 | 8 | 16) || map_format(bytes).is_some()
}

/// MessagePack and CBOR usually contain a map. Both have different first bytes for it.
fn map_format(bytes: &[u8]) -> Option<Format> {
    match bytes.first()? {
        0x81..=0x8f | 0xde | 0xdf => Some(Format::MessagePack),
        0xa1..=0xbb | 0xbf => Some(Format::Cbor),
        _ => None,
    }
}

/// Recognizes numbers, UUIDs, and maps in MessagePack and CBOR.
fn recognize_binary(bytes: &Bytes) -> Option<Payload> {
    if printable(bytes).is_some() {
        return None;
    }
    let map = map_format(bytes).map(|format| decode_as(format, bytes));
    let map = map.filter(|map| map.problem.is_none());
    map.or_else(|| Some(decode_as(fixed_size::detect(bytes)?, bytes)))
}

/// Decodes the payload in a format that needs no schema.
fn decode_as(format: Format, bytes: &Bytes) -> Payload {
    let self_describing = |decode: fn(&[u8]) -> Result<_, DecodeError>, name| match decode(bytes) {
        Ok(json) => decoded_text(format, serde_json::to_vec(&json).unwrap_or_default()),
        Err(DecodeError::Mismatch) => undecoded(bytes, format!("the data is not valid {name}")),
        Err(error) => undecoded(bytes, error.to_string()),
    };
    match format {
        Format::MessagePack => self_describing(decode_message_pack, "MessagePack"),
        Format::Cbor => self_describing(decode_cbor, "CBOR"),
        Format::Json => match serde_json::from_slice::<serde::de::IgnoredAny>(bytes) {
            Ok(_) => decoded_text(format, bytes.clone()),
            Err(error) => undecoded(bytes, format!("the data is not valid JSON: {error}")),
        },
        Format::Text => decoded_text(format, String::from_utf8_lossy(bytes).into_owned()),
        Format::Hex => decoded_text(format, bytes.clone()),
        _ => match fixed_size::decode(format, bytes) {
            Some(text) => decoded_text(format, text),
            None => undecoded(bytes, "the data has another size".to_owned()),
        },
    }
}

fn decoded_text(format: Format, text: impl Into<Bytes>) -> Payload {
    Payload {
        shown: Some(text.into()),
        format: Some(format),
        ..Payload::default()
    }
}

fn undecoded(bytes: &Bytes, problem: String) -> Payload {
    Payload {
        shown: Some(bytes.clone()),
        problem: Some(problem),
        ..Payload::default()
    }
}

/// A payload that was decoded with an uploaded schema.
fn decoded(bytes: &Bytes, message: Result<DecodedMessage, DecodeError>) -> Payload {
    let message = match message {
        Ok(message) => message,
        Err(error) => return undecoded(bytes, error.to_string()),
    };
    let json = serde_json::to_vec(&message.json).unwrap_or_default();
    Payload {
        schema: Some(SchemaInfo {
            kind: message.kind,
            name: message.name,
        }),
        ..decoded_text(format_of(message.kind), json)
    }
}

fn format_of(kind: SchemaKind) -> Format {
    match kind {
        SchemaKind::Avro => Format::Avro,
        SchemaKind::Protobuf => Format::Protobuf,
        SchemaKind::Json => Format::Json,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &'static [u8]) -> Payload {
        let deserializer = Deserializer::new(MaskedFields::default(), None);
        deserializer
            .read(
                MessagePart::Value,
                &Bytes::from_static(bytes),
                &Headers::default(),
            )
            .await
    }

    #[tokio::test]
    async fn schema_ids_are_distinguished_from_numbers() {
        let with_id = read(b"\0\0\0\x01\x02{\"a\":1}").await;
        assert_eq!(
            (with_id.schema_id, with_id.shown.unwrap()),
            (Some(258), Bytes::from("{\"a\":1}"))
        );
        let number = read(b"\0\0\0\x01\0\0\0\x01").await;
        assert_eq!((number.schema_id, number.format), (None, Some(Format::Long)));
        let avro = read(b"\0\0\0\0\x2a\x06Ann").await;
        assert_eq!(
            avro.problem.unwrap(),
            "to read schema 42, start the console with --schema-registry"
        );
    }

    #[tokio::test]
    async fn binary_data_that_starts_with_zero_keeps_all_bytes() {
        for (bytes, schema_id) in [
            (&b"\0\xff\xfe\x80bin"[..], None),
            (b"\0\0\0\x01\x02bin!", Some(258)),
        ] {
            let read = read(bytes).await;
            assert_eq!((read.shown.as_deref(), read.schema_id), (Some(bytes), schema_id));
            assert_eq!(read.problem.is_some(), schema_id.is_some());
        }
    }

    #[tokio::test]
    async fn formats_are_recognized() {
        for (bytes, format, text) in [
            (&b"\0\0\x13\x87"[..], Some(Format::Integer), "4999"),
            (b"\x81\xa1a\x07", Some(Format::MessagePack), "{\"a\":7}"),
            (b"\xa1\x61a\x07", Some(Format::Cbor), "{\"a\":7}"),
            (b"text", None, "text"),
            (b"customer", None, "customer"),
            (b"{\"a\": 1}", None, "{\"a\": 1}"),
            (b"\x81\xa1", None, ""),
        ] {
            let read = read(bytes).await;
            assert_eq!(read.format, format, "{bytes:?}");
            if !text.is_empty() {
                assert_eq!(read.shown.unwrap(), text);
            }
        }
    }

    #[tokio::test]
    async fn formats_can_be_selected() {
        let read = async |format, bytes: &'static [u8]| {
            let formats = SelectedFormats {
                key: SelectedFormat::Fixed(format),
                value: SelectedFormat::default(),
            };
            let deserializer = Deserializer::new(MaskedFields::default(), None).with_formats(formats);
            deserializer
                .read(MessagePart::Key, &Bytes::from_static(bytes), &Headers::default())
                .await
        };
        assert_eq!(read(Format::Integer, b"text").await.shown.unwrap(), "1952807028");
        assert_eq!(read(Format::Text, b"a\xff").await.shown.unwrap(), "a\u{fffd}");
        assert_eq!(
            read(Format::Long, b"text").await.problem.unwrap(),
            "the data has another size"
        );
        let broken = read(Format::Json, b"{\"a\": }").await.problem.unwrap();
        assert!(
            broken.starts_with("the data is not valid JSON: expected value at line 1"),
            "{broken}"
        );
        let pack = read(Format::MessagePack, b"\xc1").await.problem.unwrap();
        assert_eq!(pack, "the data is not valid MessagePack");
    }
}
