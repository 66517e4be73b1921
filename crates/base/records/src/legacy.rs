//! Kafka's message formats before record batches: message sets of magic 0 and 1, for clients older than Kafka 0.11.
//!
//! A message set is a sequence of messages. A compressed message contains another message set as its value. Only its
//! first level is used: the inner messages are never compressed again.

mod down_conversion;
mod invalid;
mod lz4_checksum;
mod message;
mod message_stream;
mod up_conversion;

pub use down_conversion::{ConvertedMessages, DownConversion, DownConversionError};
pub use invalid::InvalidMessageSet;
pub use message::{MAGIC_V0, MAGIC_V1, is_message_set};
pub use up_conversion::batch_from_message_set;
