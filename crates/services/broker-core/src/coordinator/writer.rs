//! Writes a coordinator's records to its partition's log: batches them, appends them in order, and reports each
//! append once the high watermark has passed it. The records of an append are in one batch, so that the next
//! coordinator finds either all of them or none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use strom_records::HEADER_LEN;
use strom_replication::AcksState;
use strom_types::{AppendToken, ErrorCode, Mono, Offset};

use super::{BatchKind, Core, Host, KeyValue};

/// Upper bound on a record's overhead in a batch, beyond its key and value.
const RECORD_OVERHEAD: usize = 40;
/// Maximum size of a batch that several appends share.
const SHARED_BATCH_BYTES: usize = 256 << 10;
/// Delay before an append with an unknown outcome is checked again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Whether an append is committed, or why it is not in the log.
pub(super) type Outcome = (AppendToken, Result<(), ErrorCode>);

struct QueuedBatch {
    kind: BatchKind,
    records: Vec<KeyValue>,
    /// The appends in this batch.
    tokens: Vec<AppendToken>,
}

struct InFlight {
    tokens: Vec<AppendToken>,
    last_offset: Offset,
}

#[derive(Default)]
pub(super) struct Writer {
    open: OpenBatch,
    /// Batches for the next flush.
    queue: Vec<QueuedBatch>,
    next_index: usize,
    in_flight: BTreeMap<usize, InFlight>,
    /// Batches whose acknowledgement failed although the records are in the log.
    uncertain: BTreeSet<usize>,
    retry_at: Option<Mono>,
    /// Outcomes that the next flush returns.
    outcomes: Vec<Outcome>,
}

#[derive(Default)]
struct OpenBatch {
    kind: BatchKind,
    records: Vec<KeyValue>,
    len: usize,
    tokens: Vec<AppendToken>,
}

impl Writer {
    /// When to call [`Writer::flush`] even if nothing was pushed.
    pub(super) fn retry_at(&self) -> Option<Mono> {
        self.retry_at
    }

    /// Adds an append. The next [`Writer::flush`] writes it in a batch of at most `max` bytes.
    pub(super) fn push(&mut self, token: AppendToken, kind: BatchKind, records: Vec<KeyValue>, max: usize) {
        if kind != self.open.kind {
            self.close_batch();
            self.open.kind = kind;
        }
        if let BatchKind::Marker(_) = kind {
            self.open = OpenBatch::default();
            return self.queue.push(QueuedBatch {
                kind,
                records,
                tokens: vec![token],
            });
        }
        let len: usize = records.iter().map(size_of).sum();
        if HEADER_LEN + len > max {
            return self.refuse(token, ErrorCode::RecordListTooLarge);
        }
        if HEADER_LEN + self.open.len + len > max.min(SHARED_BATCH_BYTES) {
            self.close_batch();
        }
        self.open.len += len;
        self.open.records.extend(records);
        self.open.tokens.push(token);
    }

    /// Writes the pushed appends and, when it is time, checks appends with an unknown outcome. Returns the known
    /// outcomes.
    pub(super) fn flush<C: Core, H: Host<C>>(&mut self, host: &mut H) -> Vec<Outcome> {
        self.close_batch();
        let now = host.now().mono;
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            self.recheck_uncertain_appends(host);
        }
        self.append_queue(host);
        if self.retry_at.is_none() && !self.uncertain.is_empty() {
            self.retry_at = Some(now + RETRY_PAUSE);
        }
        std::mem::take(&mut self.outcomes)
    }

    /// Returns the appends that this acknowledgement shows to be committed.
    pub(super) fn acknowledged(&mut self, index: usize, committed: bool) -> Vec<AppendToken> {
        if committed {
            self.uncertain.remove(&index);
            return self
                .in_flight
                .remove(&index)
                .map_or_else(Vec::new, |done| done.tokens);
        }
        if self.in_flight.contains_key(&index) {
            self.uncertain.insert(index);
        }
        Vec::new()
    }

    /// Reports an append that cannot be written.
    pub(super) fn refuse(&mut self, token: AppendToken, error: ErrorCode) {
        self.outcomes.push((token, Err(error)));
    }

    fn append_queue<C: Core, H: Host<C>>(&mut self, host: &mut H) {
        for QueuedBatch {
            kind,
            records,
            tokens,
        } in std::mem::take(&mut self.queue)
        {
            match host.append(kind, &records, self.next_index) {
                Ok(last_offset) => {
                    self.in_flight
                        .insert(self.next_index, InFlight { tokens, last_offset });
                    self.next_index += 1;
                }
                Err(error) => {
                    for token in tokens {
                        self.refuse(token, error);
                    }
                }
            }
        }
    }

    /// Checks appends whose acknowledgement failed. They may be committed by now, since the lease may be valid again
    /// or the ISR large enough.
    fn recheck_uncertain_appends<C: Core, H: Host<C>>(&mut self, host: &H) {
        for index in std::mem::take(&mut self.uncertain) {
            let Some(in_flight) = self.in_flight.get(&index) else {
                continue;
            };
            if host.append_state(in_flight.last_offset) == AcksState::Done {
                let tokens = self.acknowledged(index, true);
                self.outcomes
                    .extend(tokens.into_iter().map(|token| (token, Ok(()))));
            } else {
                self.uncertain.insert(index);
            }
        }
    }

    fn close_batch(&mut self) {
        if !self.open.records.is_empty() {
            let kind = self.open.kind;
            let next = OpenBatch {
                kind,
                ..OpenBatch::default()
            };
            let OpenBatch { records, tokens, .. } = std::mem::replace(&mut self.open, next);
            self.queue.push(QueuedBatch {
                kind,
                records,
                tokens,
            });
        }
    }
}

fn size_of(record: &KeyValue) -> usize {
    record.key.len() + record.value.as_ref().map_or(0, Bytes::len) + RECORD_OVERHEAD
}
