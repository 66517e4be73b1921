//! The formats of keys and values.

use std::sync::Arc;

use serde::Serialize;
use serde::de::IgnoredAny;
use strom_schema_formats::Schema;

/// The format of a key, value or header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    Json,
    /// Avro, decoded to JSON.
    Avro,
    /// Protobuf, decoded to JSON.
    Protobuf,
    /// MessagePack, decoded to JSON.
    MessagePack,
    /// CBOR, decoded to JSON.
    Cbor,
    Text,
    /// Numbers in the encoding of Kafka's Java serializers: big-endian, with 1, 2, 4 or 8 bytes.
    Boolean,
    Short,
    Integer,
    Long,
    Float,
    Double,
    /// A UUID of 16 bytes.
    Uuid,
    Hex,
    /// Not shown, because it may contain masked fields.
    Hidden,
}

/// The formats that need no schema, by their names in the API.
const SELECTABLE: [(&str, Format); 12] = [
    ("json", Format::Json),
    ("text", Format::Text),
    ("boolean", Format::Boolean),
    ("short", Format::Short),
    ("integer", Format::Integer),
    ("long", Format::Long),
    ("float", Format::Float),
    ("double", Format::Double),
    ("uuid", Format::Uuid),
    ("messagepack", Format::MessagePack),
    ("cbor", Format::Cbor),
    ("hex", Format::Hex),
];

impl Format {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let found = SELECTABLE.iter().find(|(known, _)| *known == name);
        found.map(|(_, format)| *format)
    }
}

/// Whether the bytes are a JSON object or list.
pub(super) fn is_json(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_start(), [b'{' | b'[', ..])
        && serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

/// The format that a user has selected.
#[derive(Clone, Debug, Default)]
pub(crate) enum SelectedFormat {
    /// Recognizes the format from the data.
    #[default]
    Automatic,
    Fixed(Format),
    /// Avro or Protobuf with an uploaded schema. Protobuf needs the name of the message type.
    Schema(Arc<Schema>, Option<String>),
}

/// Keys and values can have different formats.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelectedFormats {
    pub(crate) key: SelectedFormat,
    pub(crate) value: SelectedFormat,
}
