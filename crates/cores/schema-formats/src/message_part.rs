//! The key or the value of a record, and the names that serializers derive from it.

use serde::Serialize;

/// The part of a message that a schema describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MessagePart {
    Key,
    Value,
}

impl MessagePart {
    pub fn name(self) -> &'static str {
        match self {
            MessagePart::Key => "key",
            MessagePart::Value => "value",
        }
    }

    /// The subject that serializers use by default, such as `orders-value`.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// The header of a record that can contain the schema id of this part.
    pub fn schema_header(self) -> &'static str {
        match self {
            MessagePart::Key => "__key_schema_id",
            MessagePart::Value => "__value_schema_id",
        }
    }
}
