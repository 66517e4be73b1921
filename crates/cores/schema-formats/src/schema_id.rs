//! The id of a schema, as Confluent's serializers write it before a message or into a header of the record.

use std::fmt;

use uuid::Uuid;

/// Serializers for schema registries write a zero byte and the schema id before a message.
pub const REGISTRY_HEADER_LEN: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Number(u32),
    Guid(Uuid),
}

impl SchemaId {
    /// Parses the value of a header. Also returns the bytes after the id, which select a Protobuf message type.
    pub fn of_header(value: &[u8]) -> Option<(Self, &[u8])> {
        match value {
            [0, rest @ ..] => {
                let (id, rest) = rest.split_first_chunk::<4>()?;
                Some((SchemaId::Number(u32::from_be_bytes(*id)), rest))
            }
            [1, rest @ ..] => {
                let (guid, rest) = rest.split_first_chunk::<16>()?;
                Some((SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
            }
            _ => None,
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(id) => write!(f, "{id}"),
            SchemaId::Guid(guid) => write!(f, "{guid}"),
        }
    }
}
