//! Checks the records of one batch, first in its connection's task and then in turns on a worker thread.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use strom_records::{Batch, Codec, CompressionError, RecordIter};
use strom_schema_registry::{BatchIds, MemoryEstimate, Reserve, Validator};
use strom_types::ErrorCode;

use super::{TopicRules, Violations};
use crate::schema_registry::{Snapshot, Turn, TurnOutcome};

/// A reply names at most this many records of a batch.
const NAMED_RECORDS_MAX: usize = 10;
/// An uncompressed batch of this size begins in its connection's task. A change of threads costs as much as its check.
const SHORT_BATCH_BYTES_MAX: usize = 128 << 10;
/// A request checks payloads in its connection's task for this long. Then it needs a worker thread.
const IN_TASK_TIME_MAX: Duration = Duration::from_millis(1);
/// A longer payload needs a worker thread, because the clock is only read between records.
const IN_TASK_RECORD_BYTES_MAX: usize = 16 << 10;
/// Reading the clock takes as long as checking a short record, so it is read once for this many bytes.
const BYTES_PER_CLOCK_READ: usize = 4 << 10;
/// Each record counts with at least this size.
const RECORD_BYTES_MIN: usize = 128;
/// A compressed batch first gets memory for this multiple of its size, and twice as much whenever that is too little.
const COMPRESSION_RATIO: usize = 4;
const DECOMPRESSED_BYTES_MIN: usize = 1 << 20;

/// The check of one batch. It keeps its progress from one turn on a thread to the next, but no memory.
pub(super) struct BatchCheck {
    rules: TopicRules,
    snapshot: Arc<Snapshot>,
    batch: Batch,
    is_short: bool,
    /// The memory for the decompressed records. 0 if they are not compressed.
    decompressed_bytes: usize,
    next_index: i32,
    ids: BatchIds,
    found: Violations,
}

impl BatchCheck {
    pub(super) fn new(rules: TopicRules, snapshot: Arc<Snapshot>, batch: Batch, batch_bytes: usize) -> Self {
        let is_plain = matches!(batch.header.attributes.codec(), Ok(Codec::None));
        let expected_bytes = batch_bytes
            .saturating_mul(COMPRESSION_RATIO)
            .max(DECOMPRESSED_BYTES_MIN);
        BatchCheck {
            decompressed_bytes: match is_plain {
                true => 0,
                false => expected_bytes.min(rules.decompressed_bytes_max),
            },
            is_short: is_plain && batch_bytes <= SHORT_BATCH_BYTES_MAX,
            rules,
            snapshot,
            batch,
            next_index: 0,
            ids: BatchIds::default(),
            found: Violations::default(),
        }
    }

    /// Checks records until one needs a reservation, which only a worker thread can make. `None` = a worker must continue.
    pub(super) fn begin_in_task(&mut self) -> Result<Option<Violations>, ErrorCode> {
        if !self.is_short {
            return Ok(None);
        }
        let (rules, needs_worker) = (self.rules.clone(), Cell::new(false));
        let is_over = || {
            needs_worker.get() || rules.settings.needs_parsed_schemas() && rules.has_taken(IN_TASK_TIME_MAX)
        };
        self.resume(&is_over, &|_| {
            needs_worker.set(true);
            false
        })
    }

    pub(super) fn take_turn(&mut self, turn: &Turn) -> TurnOutcome<Result<Violations, ErrorCode>> {
        let first_index = self.next_index;
        match self
            .resume(&|| turn.is_over(), &|estimate| turn.reserve(estimate))
            .transpose()
        {
            Some(checked) => TurnOutcome::Complete(checked),
            None if self.rules.is_late() => TurnOutcome::Complete(Err(ErrorCode::RequestTimedOut)),
            None if self.next_index > first_index => TurnOutcome::Paused,
            None => TurnOutcome::Interrupted,
        }
    }

    /// `None` = the time or the memory has run out.
    fn resume(
        &mut self,
        is_over: &dyn Fn() -> bool,
        reserve: Reserve<'_>,
    ) -> Result<Option<Violations>, ErrorCode> {
        let Some(mut records) = self.records(reserve)? else {
            return Ok(None);
        };
        let (rules, decompressed) = (&self.rules, MemoryEstimate::of_bytes(self.decompressed_bytes));
        let must_stop = || is_over() || rules.is_late();
        let reserve_more = |estimate: MemoryEstimate| reserve(estimate + decompressed);
        let cache = &rules.gateway.schema_registry().parsed_schemas;
        let validator = Validator::new(&self.snapshot.registry, cache, &rules.name, &rules.settings);
        let validator = validator.after(std::mem::take(&mut self.ids));
        let mut validator = validator.until(&must_stop).within(&reserve_more);
        for _ in 0..self.next_index {
            records.next_borrowed();
        }
        let (mut searches, mut unclocked_bytes) = (None, 0);
        while let Some(record) = records.next_borrowed() {
            let record = record.as_ref().map_err(|_| unreadable(&self.batch))?;
            let has_searched = searches.replace(validator.searches()) != Some(validator.searches());
            if rules.settings.needs_parsed_schemas() {
                unclocked_bytes += record.size.max(RECORD_BYTES_MIN);
                if record.size > IN_TASK_RECORD_BYTES_MAX {
                    // Every reservation fails in a connection's task, so `must_stop` passes the record to a worker.
                    reserve_more(MemoryEstimate::default());
                }
            }
            if has_searched || unclocked_bytes >= BYTES_PER_CLOCK_READ {
                unclocked_bytes = 0;
                if must_stop() {
                    self.ids = validator.into_ids();
                    return Ok(None);
                }
            }
            if let Err(violation) = validator.validate(record) {
                if must_stop() {
                    self.ids = validator.into_ids();
                    return Ok(None);
                }
                self.found.count += 1;
                self.found.lacks_schema |= violation.lacks_schema;
                self.found.first.push((self.next_index, violation));
            }
            // A rejected batch needs no more reasons, and each one can cost a search for its id.
            if self.found.first.len() == NAMED_RECORDS_MAX && rules.settings.rejects {
                break;
            }
            self.found.first.truncate(NAMED_RECORDS_MAX);
            self.next_index += 1;
        }
        match self.found.count > 0 && self.batch.verify_crc().is_err() {
            true => Err(ErrorCode::CorruptMessage),
            false => Ok(Some(std::mem::take(&mut self.found))),
        }
    }

    /// `None` = there is no memory to decompress them.
    fn records(&mut self, reserve: Reserve<'_>) -> Result<Option<RecordIter>, ErrorCode> {
        let bytes_max = self.rules.decompressed_bytes_max;
        while self.decompressed_bytes == 0 || reserve(MemoryEstimate::of_bytes(self.decompressed_bytes)) {
            let limit = match self.decompressed_bytes {
                0 => bytes_max,
                reserved => reserved,
            };
            match self.batch.records(limit) {
                Ok(records) => return Ok(Some(records)),
                Err(strom_records::RecordError::Compression(CompressionError::TooLarge { .. }))
                    if limit < bytes_max =>
                {
                    self.decompressed_bytes = limit.saturating_mul(2).min(bytes_max);
                }
                Err(_) => return Err(unreadable(&self.batch)),
            }
        }
        Ok(None)
    }
}

fn unreadable(batch: &Batch) -> ErrorCode {
    batch
        .verify_crc()
        .map_or(ErrorCode::CorruptMessage, |()| ErrorCode::InvalidRecord)
}
