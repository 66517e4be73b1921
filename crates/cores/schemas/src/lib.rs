//! Parses Avro, Protobuf and JSON schemas, and converts their messages to JSON and back. See `OVERVIEW.md`.

mod avro;
mod decimal;
mod decode_budget;
mod definition;
mod encode_error;
mod exact_json;
mod format_bytes;
mod json_schema;
mod protobuf;
mod schema;
mod schema_id;
mod self_describing;
#[cfg(test)]
mod tests;

pub use avro::without_comments;
pub use decimal::parse_float;
pub use definition::{Definition, SchemaKind, Source};
pub use encode_error::EncodeError;
pub use exact_json::json_tokens;
pub use format_bytes::{from_printable_or_hex, hex, printable};
pub use schema::{DecodeError, DecodedMessage, EncodedMessage, REGISTRY_HEADER_LEN, Schema};
pub use schema_id::SchemaId;
pub use self_describing::{decode_cbor, decode_message_pack};
