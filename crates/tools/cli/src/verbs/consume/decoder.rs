//! Decodes keys and values that have a schema id to JSON.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use strom_http_clients::registry::{MessagePart, SchemaError, SchemaMessage, SchemaRegistry};
use strom_record_filter::{Content, Filter};
use strom_records::Record;
use strom_schema_formats::{DecodeError, Schema, SchemaId, json_tokens};
use strom_types::quantity;

use crate::exit::Error;
use crate::hints::service_error::registry_error;
use crate::kafka::TopicPartition;
use crate::output::Output;

/// Binary keys can look like any number of schema ids.
const SCHEMAS_MAX: usize = 1000;

pub(super) struct Decoder {
    registry: SchemaRegistry,
    schemas: BTreeMap<SchemaId, Result<Schema, SchemaError>>,
    /// The number of keys and values that have a schema id, but were not decoded.
    failures: usize,
}

/// The JSON of the parts that were decoded.
#[derive(Default)]
pub(super) struct DecodedRecord {
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
}

impl DecodedRecord {
    pub(super) fn passes(&self, filter: &Filter, record: &Record) -> bool {
        let [key, value] = [(&self.key, &record.key), (&self.value, &record.value)].map(|(json, bytes)| {
            let shown = json.as_deref().map(str::as_bytes).or(bytes.as_deref());
            shown.map(Content::Shown)
        });
        filter.matches(key, value, &record.headers)
    }

    /// The record with JSON text in place of its decoded parts.
    pub(super) fn replace_in(self, record: Record) -> Record {
        Record {
            key: self.key.map(Bytes::from).or(record.key),
            value: self.value.map(Bytes::from).or(record.value),
            ..record
        }
    }
}

impl Decoder {
    pub(super) fn new(registry: SchemaRegistry) -> Self {
        Decoder {
            registry,
            schemas: BTreeMap::new(),
            failures: 0,
        }
    }

    /// Reports parts that cannot be decoded, and leaves them out. Only fails if the registry fails.
    pub(super) async fn decode(
        &mut self,
        at: &TopicPartition,
        record: &Record,
        output: &mut Output,
    ) -> Result<DecodedRecord, Error> {
        let mut decoded = DecodedRecord::default();
        for (part, json) in [
            (MessagePart::Key, &mut decoded.key),
            (MessagePart::Value, &mut decoded.value),
        ] {
            let Some(message) = schema_message(part, record) else {
                continue;
            };
            let outcome = match self.schema(message.id).await {
                Ok(schema) => to_json(schema, &message.payload).map_err(|error| error.to_string()),
                Err(SchemaError::Registry(error)) => return Err(registry_error(error.clone())),
                Err(error) => Err(error.to_string()),
            };
            match outcome {
                Ok(text) => *json = Some(text),
                Err(_) if may_be_number(&message) => {}
                Err(reason) => {
                    self.failures += 1;
                    output.note(&format!(
                        "{at} at offset {}: cannot decode the {} with schema {}: {reason}",
                        record.offset,
                        part.name(),
                        message.id
                    ));
                }
            }
        }
        Ok(decoded)
    }

    async fn schema(&mut self, id: SchemaId) -> Result<&Schema, &SchemaError> {
        if self.schemas.len() > SCHEMAS_MAX {
            self.schemas.clear();
        }
        let schema = match self.schemas.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(missing) => {
                let fetched = self.registry.parsed_schema(id).await;
                missing.insert(fetched.map(|(schema, _)| schema))
            }
        };
        schema.as_ref()
    }

    /// Fails if anything with a schema id was printed without being decoded.
    pub(super) fn finish(&self) -> Result<(), Error> {
        match self.failures {
            0 => Ok(()),
            count => Err(Error::Failed {
                message: format!("could not decode {}", quantity(count, "message")),
                hint: None,
            }),
        }
    }
}

/// Whether the key or the value probably has a schema id.
pub(super) fn has_schema_id(record: &Record) -> bool {
    let messages = [MessagePart::Key, MessagePart::Value].map(|part| schema_message(part, record));
    messages.iter().flatten().any(|message| !may_be_number(message))
}

fn schema_message(part: MessagePart, record: &Record) -> Option<SchemaMessage> {
    let bytes = match part {
        MessagePart::Key => &record.key,
        MessagePart::Value => &record.value,
    };
    SchemaMessage::of(part, bytes.as_ref()?, &record.headers)
}

/// A long or a UUID can begin like a schema id. They have 8 and 16 bytes, of which the id takes 5.
fn may_be_number(message: &SchemaMessage) -> bool {
    message.prefix_id.is_some() && matches!(message.payload.len(), 3 | 11)
}

/// The message as JSON on one line.
fn to_json(schema: &Schema, payload: &[u8]) -> Result<String, DecodeError> {
    if let Some(json) = schema.decode(payload, &[])?.json {
        return serde_json::to_string(&json).map_err(|_| DecodeError::Mismatch);
    }
    let text = str::from_utf8(payload).map_err(|_| DecodeError::Mismatch)?;
    Ok(json_tokens(text).map_err(|_| DecodeError::Mismatch)?.collect())
}
