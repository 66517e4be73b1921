//! Reads, searches, filters, decodes and masks messages.

mod browse;
mod content;
mod deserializer;
mod fixed_size;
mod format;
mod masks;
mod message;
mod outcome;
mod partition_reader;
mod read_one;
mod search;
mod tail;

pub(crate) use browse::{BrowseRequest, MessagePage, Start, TimeRange, browse, cursor_of};
pub(crate) use deserializer::Deserializer;
pub(crate) use fixed_size::encode as encode_fixed_size;
pub(crate) use format::{Format, SelectedFormat, SelectedFormats};
pub(crate) use masks::Masks;
pub(crate) use message::{DETAIL_LIMITS, Message};
pub(crate) use outcome::find_outcomes;
pub(crate) use partition_reader::Order;
pub(crate) use read_one::read_one;
pub(crate) use search::{Search, SearchScope};
pub(crate) use tail::{Tail, TailEvent, tail};

/// Limit for a decompressed batch. All users share this process, so it gets no larger than an uncompressed batch that
/// the client accepts.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
