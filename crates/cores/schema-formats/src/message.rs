//! The results of decoding and encoding a message.

use serde_json::Value;
use thiserror::Error;

use crate::definition::SchemaKind;

#[derive(Debug)]
pub struct DecodedMessage {
    /// `None` if the message is JSON already.
    pub json: Option<Value>,
    pub kind: SchemaKind,
    /// Name of the message type.
    pub name: Option<String>,
}

#[derive(Debug)]
pub struct EncodedMessage {
    pub bytes: Vec<u8>,
    /// Why the message may not be what the user intended.
    pub warning: Option<String>,
}

impl From<Vec<u8>> for EncodedMessage {
    fn from(bytes: Vec<u8>) -> Self {
        EncodedMessage { bytes, warning: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    #[error("the message does not match the schema")]
    Mismatch,
    #[error("the message is too large to decode")]
    TooLarge,
}
