//! Finds the schema id of a key or value, in front of it or in a header of its record.

use bytes::Bytes;
use strom_records::Headers;
use strom_schema_formats::{MessagePart, REGISTRY_HEADER_LEN, SchemaId};

/// A key or value that names its schema.
#[derive(Debug)]
pub struct SchemaMessage {
    pub id: SchemaId,
    /// The id, if it is in front of the data. Other binary data, such as a number, can begin in the same way.
    pub prefix_id: Option<u32>,
    /// What the schema decodes.
    pub payload: Bytes,
}

impl SchemaMessage {
    /// Like Confluent's deserializers, prefers the id in a header to that in the data.
    pub fn of(part: MessagePart, bytes: &Bytes, headers: &Headers) -> Option<Self> {
        let header = headers
            .iter()
            .filter(|header| header.key == part.schema_header())
            .last();
        let header = header.and_then(|header| header.value);
        if let Some((id, message_type)) = header.as_deref().and_then(SchemaId::of_header) {
            return Some(SchemaMessage {
                id,
                prefix_id: None,
                payload: [message_type, bytes.as_ref()].concat().into(),
            });
        }
        let id = match bytes.first_chunk::<REGISTRY_HEADER_LEN>()? {
            [0, id @ ..] if *id != [0; 4] => u32::from_be_bytes(*id),
            _ => return None,
        };
        Some(SchemaMessage {
            id: SchemaId::Number(id),
            prefix_id: Some(id),
            payload: bytes.slice(REGISTRY_HEADER_LEN..),
        })
    }
}
