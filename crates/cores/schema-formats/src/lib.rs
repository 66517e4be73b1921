//! Parses Avro, Protobuf and JSON schemas, and converts their messages to JSON and back. See `OVERVIEW.md`.

mod avro;
mod decimal;
mod decode_budget;
mod definition;
mod encode_error;
mod exact_json;
mod fingerprint;
mod format_bytes;
mod incompatibility;
mod json_schema;
mod message;
mod message_part;
mod protobuf;
mod schema;
mod schema_id;
mod self_describing;
mod strictness;
#[cfg(test)]
mod tests;
mod valid_schema;

pub use avro::{ValidAvro, resolve_avro, without_comments};
pub use decimal::parse_float;
pub use definition::{Definition, REFERENCES_MAX, SchemaKind, Source};
pub use encode_error::EncodeError;
pub use exact_json::{has_more_tokens, json_tokens};
pub use fingerprint::Fingerprint;
pub use format_bytes::{from_printable_or_hex, hex, printable};
pub use incompatibility::{Incompatibility, TooComplex};
pub use json_schema::ValidJsonSchema;
pub use message::{DecodeError, DecodedMessage, EncodedMessage};
pub use message_part::MessagePart;
pub use protobuf::ValidProtobuf;
pub use schema::Schema;
pub use schema_id::{REGISTRY_HEADER_LEN, SchemaId};
pub use self_describing::{decode_cbor, decode_message_pack};
pub use strictness::Strictness;
pub use valid_schema::ValidSchema;
