//! Fetches schemas from a registry, manages its subjects, and decodes and encodes messages.

mod avro;
mod decode_budget;
mod encode_error;
mod json_schema;
mod protobuf;
mod registry;
mod schema;
mod schema_id;
mod self_describing;
mod store;
mod uploaded;

#[cfg(test)]
mod tests;

pub(crate) use encode_error::EncodeError;
pub(crate) use registry::registry_error;
pub(crate) use schema::{
    DecodeError, DecodedMessage, EncodedMessage, REGISTRY_HEADER_LEN, Schema, SchemaKind,
};
pub(crate) use schema_id::SchemaId;
pub(crate) use self_describing::{decode_cbor, decode_message_pack};
pub(crate) use store::{Schemas, WaitBudget};
pub(crate) use uploaded::{UploadedFile, UploadedSchemas};
