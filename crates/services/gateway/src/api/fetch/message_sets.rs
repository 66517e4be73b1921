//! Fetch versions 0 to 3, which return message sets of magic 0 or 1 instead of record batches.

use std::time::Duration;

use strom_metadata::Image;
use strom_records::{DownConversion, MAGIC_V0, MAGIC_V1};
use strom_types::Offset;
use tokio::time::Instant;

use super::partition_data::failed;
use super::{Call, FetchAnswers, FetchParams, answer};
use crate::fetch_sessions::{RequestedPartition, SessionFetch};

/// From this version on, consumers get record batches (KIP-98).
pub(super) const RECORD_BATCHES_SINCE_VERSION: i16 = 4;
/// From this version on, messages have timestamps (KIP-32).
const TIMESTAMPS_SINCE_VERSION: i16 = 2;

/// Reads and converts. A partition may contain only transaction markers at the consumer's position, or batches that
/// have lost their records by compaction. They have no counterpart in a message set, and the consumer would request the
/// same position forever. So the gateway reads on after them.
pub(super) async fn read(
    call: &Call,
    image: &Image,
    fetch: &SessionFetch,
    mut params: FetchParams,
) -> FetchAnswers {
    let until = Instant::now() + Duration::from_millis(u64::from(params.max_wait_ms));
    let mut requested = fetch.requested.clone();
    let mut all = FetchAnswers::empty(fetch);
    let mut indexes: Vec<usize> = (0..requested.len()).collect();
    loop {
        let named = indexes.iter().filter_map(|index| requested.get(*index).cloned());
        let round = SessionFetch::without_session(named.collect());
        let mut answers = answer(call, image, &round, params.clone()).await;
        let next_offsets = convert(call, &round.requested, &mut answers).await;
        let mut without_messages = Vec::new();
        for ((&index, data), next_offset) in indexes.iter().zip(answers.replies).zip(next_offsets) {
            if let Some(place) = all.replies.get_mut(index).filter(|_| data.is_some()) {
                *place = data;
            }
            if let (Some(next_offset), Some(wanted)) = (next_offset, requested.get_mut(index)) {
                wanted.fetch.fetch_offset = next_offset;
                without_messages.push(index);
            }
        }
        all.bytes += answers.bytes;
        match (&mut all.memory, answers.memory) {
            (Some(memory), Some(more)) => memory.join(more),
            (none, more) => *none = none.take().or(more),
        }
        if without_messages.is_empty() {
            return all;
        }
        if all.bytes > 0 || all.is_urgent() {
            // The other partitions are complete.
            indexes = without_messages;
            (params.max_wait_ms, params.min_bytes) = (0, 0);
        } else {
            let left = until.saturating_duration_since(Instant::now());
            params.max_wait_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        }
    }
}

/// Converts the records of all partitions. Returns the next offset of each partition that has records, but no messages.
async fn convert(
    call: &Call,
    requested: &[RequestedPartition],
    answers: &mut FetchAnswers,
) -> Vec<Option<Offset>> {
    let magic = match call.version >= TIMESTAMPS_SINCE_VERSION {
        true => MAGIC_V1,
        false => MAGIC_V0,
    };
    let mut conversion = call.gateway.message_conversion().of_fetch(call.gateway.memory());
    answers.bytes = 0;
    let mut next_offsets = vec![None; requested.len()];
    for ((reply, wanted), next_offset) in answers.replies.iter_mut().zip(requested).zip(&mut next_offsets) {
        let Some(data) = reply else { continue };
        let Some(records) = data.records.take_if(|records| !records.is_empty()) else {
            continue;
        };
        let rules = DownConversion {
            magic,
            from_offset: wanted.fetch.fetch_offset,
            max_bytes: usize::try_from(wanted.fetch.partition_max_bytes).unwrap_or(0),
        };
        let converted = conversion.run(records, move |records| {
            rules.convert(&records).map_err(|error| error.code())
        });
        match converted.await {
            Ok(converted) => {
                answers.bytes += converted.messages.len();
                *next_offset = converted.next_offset.filter(|_| converted.messages.is_empty());
                data.records = Some(converted.messages);
            }
            Err(code) => *data = failed(data.partition_index, code),
        }
    }
    if let Some(memory) = &mut answers.memory {
        memory.resize(answers.bytes);
    }
    next_offsets
}
