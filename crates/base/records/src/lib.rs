//! Kafka record batches in format v2: parsing, validation, compression, offset assignment and building, without copying
//! the records.

mod assign;
mod attributes;
mod batches;
mod builder;
mod codec;
mod compact;
mod compression;
mod control;
mod copied_producers;
mod crc;
mod error;
mod gap;
mod header;
mod invalid;
mod leader_epoch;
mod legacy;
mod merge;
mod policy;
mod record;
mod resend;
mod search;
mod validate;
mod varint;
mod walk;

pub use assign::patch_in_place;
pub use attributes::{Attributes, TimestampType};
pub use batches::{Batch, BatchIter, first_batch_containing};
pub use builder::{BatchBuilder, BuildError, NewRecord};
pub use codec::{Codec, Compression, CompressionError, UnknownCodec};
pub use compact::{
    CompactError, FilteredBatch, RetainedRecords, retain_records, with_delete_horizon, without_records,
};
pub use compression::{compress, decompress};
pub use control::{ControlError, ControlMarker, MarkerKind};
pub use copied_producers::{copied_producer_id, original_producer_id, with_copied_producers};
pub use crc::{CrcError, compute_crc, verify_crc};
pub use error::RecordError;
pub use gap::empty_batch;
pub use header::{BatchHeader, HEADER_LEN, HeaderError, LOG_OVERHEAD, MAGIC_V2, NO_SEQUENCE, NO_TIMESTAMP};
pub use invalid::{InvalidBatch, RecordFault};
pub use leader_epoch::with_leader_epoch;
pub use legacy::{
    ConvertedMessages, DownConversion, DownConversionError, InvalidMessageSet, MAGIC_V0, MAGIC_V1,
    batch_from_message_set, is_message_set,
};
pub use merge::merge_batches;
pub use policy::ProducePolicy;
pub use record::{
    BorrowedRecord, Headers, MAX_DECOMPRESSED_BYTES, MAX_STORED_BATCH_BYTES, Record, RecordHeader,
    RecordIter, decompressed_bytes_max,
};
pub use resend::{Resend, ResendError, as_produced, resend_at};
pub use search::{find_timestamp, offset_of_max_timestamp};
pub use validate::{ReceivedBatch, validate_produce};
pub use varint::{put_varlong, take_varlong};
