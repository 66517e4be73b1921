//! Clients' writes to one partition that wait to be forwarded, are in flight, or wait for the end of a switch.

use std::collections::{BTreeMap, VecDeque};

use strom_types::{
    ErrorCode, FailedBatch, Mono, OUTCOME_UNKNOWN, ProducerBatch, ProducerEpoch, ProducerId, leaves_gap,
};

use crate::MirrorRules;
use crate::source_write::{SourceWriteError, TRY_AGAIN};

/// Limit of batches in flight for each idempotent producer. Kafka recognizes the last five batches of a producer.
const IN_FLIGHT_MAX: usize = 5;
/// Limit of producers that are remembered. One that never returns leaves its entry behind.
const PRODUCERS_MAX: usize = 10_000;
/// Limit of waiting writes: five for each of a thousand producers.
const WAITING_MAX: usize = 5_000;

/// What the decisions about a client's batch depend on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WriteHeader {
    pub producer: Option<ProducerBatch>,
    pub is_transactional: bool,
    pub records: i64,
    pub bytes: usize,
    /// From then on, its client may give up before it has an answer, and send it again.
    pub expires_at: Option<Mono>,
}

/// Identifies a batch that is in flight to the source.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ForwardId(u64);

#[derive(Debug)]
pub(crate) struct QueuedWrite<W> {
    pub(crate) header: WriteHeader,
    pub(crate) write: W,
    /// Limit of the writes in its batch. It halves each time that the source refuses that batch.
    merged_max: usize,
}

/// One batch at the source: a write, or several without a producer id that were merged.
#[derive(Debug)]
struct ForwardedBatch<W> {
    producer: Option<ProducerBatch>,
    writes: Vec<QueuedWrite<W>>,
    /// An earlier batch of its producer was in flight when it was sent.
    is_pipelined: bool,
}

#[derive(Debug)]
pub(crate) struct WriteQueue<W> {
    waiting: VecDeque<QueuedWrite<W>>,
    in_flight: BTreeMap<ForwardId, ForwardedBatch<W>>,
    /// The source has accepted a batch of these producers, so it refuses one that would leave a gap. It accepts any
    /// sequence from other producers, so their batches are not pipelined.
    accepted: BTreeMap<ProducerId, ProducerEpoch>,
    failed: BTreeMap<ProducerId, FailedBatch>,
    /// Writes whose clients get an error.
    pub(crate) refused: Vec<(W, ErrorCode)>,
    rules: MirrorRules,
}

impl<W> WriteQueue<W> {
    pub(crate) fn new(rules: MirrorRules) -> Self {
        WriteQueue {
            waiting: VecDeque::new(),
            in_flight: BTreeMap::new(),
            accepted: BTreeMap::new(),
            failed: BTreeMap::new(),
            refused: Vec::new(),
            rules,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    pub(crate) fn push(&mut self, header: WriteHeader, write: W) {
        self.waiting.push_back(QueuedWrite {
            header,
            write,
            merged_max: usize::MAX,
        });
    }

    /// Refuses the waiting writes for which `check` fails.
    pub(crate) fn check_waiting(&mut self, check: impl Fn(&WriteHeader) -> Result<(), ErrorCode>) {
        for write in std::mem::take(&mut self.waiting) {
            match check(&write.header) {
                Ok(()) => self.waiting.push_back(write),
                Err(code) => self.refuse(write, code),
            }
        }
    }

    /// Begins to forward the writes that may be sent now. Their batches get the ids after `last_id`. With
    /// `awaits_copy`, an earlier batch without a producer id still counts as in flight.
    pub(crate) fn forward(&mut self, last_id: &mut ForwardId, merged_bytes_max: usize, awaits_copy: bool) {
        let mut in_flight = BTreeMap::from([(None, usize::from(awaits_copy))]);
        for batch in self.in_flight.values() {
            *in_flight.entry(batch.producer.map(|batch| batch.id)).or_default() += 1;
        }
        // The batch that further writes without a producer id can join, and its size.
        let mut merged: Option<(ForwardId, usize)> = None;
        for write in std::mem::take(&mut self.waiting) {
            let WriteHeader { producer, bytes, .. } = write.header;
            if producer.is_none()
                && let Some((id, size)) = merged.take()
                && let Some(batch) = self.in_flight.get_mut(&id).filter(|batch| batch.may_take(&write))
                && size + bytes <= merged_bytes_max
            {
                batch.writes.push(write);
                merged = Some((id, size + bytes));
                continue;
            }
            let count = in_flight.entry(producer.map(|batch| batch.id)).or_default();
            if *count >= self.window(producer) {
                // No later write of its producer may overtake it.
                *count = usize::MAX;
                self.waiting.push_back(write);
            } else if self.follows_failed(producer) {
                self.refused.push((write.write, TRY_AGAIN));
            } else {
                last_id.0 += 1;
                merged = merged.or(producer.is_none().then_some((*last_id, bytes)));
                let batch = ForwardedBatch {
                    producer,
                    writes: vec![write],
                    is_pipelined: *count > 0,
                };
                self.in_flight.insert(*last_id, batch);
                *count += 1;
            }
        }
    }

    /// A batch without a producer id never waits behind another one at the source. A throttle could keep it there until
    /// its client repeats it.
    fn window(&self, producer: Option<ProducerBatch>) -> usize {
        let is_known = |batch: ProducerBatch| {
            self.accepted.get(&batch.id) == Some(&batch.epoch) || !self.rules.send_first_batch_alone
        };
        match producer.is_some_and(is_known) {
            true => IN_FLIGHT_MAX,
            false => 1,
        }
    }

    /// The batches in flight after `id`, with their writes.
    pub(crate) fn forwarded_after(
        &self,
        id: ForwardId,
    ) -> impl Iterator<Item = (ForwardId, &[QueuedWrite<W>])> {
        let later = self.in_flight.range(ForwardId(id.0 + 1)..);
        later.map(|(id, batch)| (*id, batch.writes.as_slice()))
    }

    /// The only write of a batch in flight that has a producer id.
    pub(crate) fn idempotent_write(&self, id: ForwardId) -> Option<&QueuedWrite<W>> {
        let batch = self.in_flight.get(&id)?;
        batch.producer.and(batch.writes.first())
    }

    /// The source has written a batch. Returns its writes in their order.
    pub(crate) fn accept(&mut self, id: ForwardId) -> Vec<QueuedWrite<W>> {
        let Some(batch) = self.in_flight.remove(&id) else {
            return Vec::new();
        };
        if let Some(producer) = batch.producer {
            *entry(&mut self.accepted, producer.id, producer.epoch) = producer.epoch;
        }
        batch.writes
    }

    /// The source has not confirmed a batch.
    pub(crate) fn reject(&mut self, id: ForwardId, error: &SourceWriteError) {
        let Some(batch) = self.in_flight.remove(&id) else {
            return;
        };
        if batch.writes.len() > 1 && matches!(error, SourceWriteError::Invalid(_)) {
            // The cause may be one of the writes, or their size.
            let merged_max = batch.writes.len() / 2;
            for write in batch.writes.into_iter().rev() {
                self.waiting.push_front(QueuedWrite { merged_max, ..write });
            }
            return;
        }
        // The source may lack the batch before it, which the producer will send again.
        let follows_gap = batch.is_pipelined && error.is_out_of_sequence();
        for write in batch.writes {
            self.refuse(write, if follows_gap { TRY_AGAIN } else { error.code() });
        }
    }

    /// All waiting writes in their order. Those in flight fail, so that no write overtakes them.
    pub(crate) fn take_all(&mut self) -> Vec<QueuedWrite<W>> {
        let in_flight = std::mem::take(&mut self.in_flight).into_values();
        for write in in_flight.flat_map(|batch| batch.writes) {
            self.refuse(write, OUTCOME_UNKNOWN);
        }
        self.waiting.drain(..).collect()
    }

    pub(crate) fn refuse(&mut self, write: QueuedWrite<W>, code: ErrorCode) {
        self.record_failure(write.header.producer, code);
        self.refused.push((write.write, code));
    }

    /// Records that the client gets this error for a write.
    pub(crate) fn record_failure(&mut self, batch: Option<ProducerBatch>, code: ErrorCode) {
        if let Some(batch) = batch.filter(|_| leaves_gap(code) && self.rules.keep_producer_order) {
            entry(&mut self.failed, batch.id, FailedBatch::default()).record(batch);
        }
    }

    /// Whether the batch must be refused, because an earlier one of its producer has failed.
    pub(crate) fn follows_failed(&mut self, batch: Option<ProducerBatch>) -> bool {
        let Some(batch) = batch else {
            return false;
        };
        let follows = self
            .failed
            .get_mut(&batch.id)
            .is_some_and(|failed| failed.fails(batch));
        if !follows {
            self.failed.remove(&batch.id);
        }
        follows
    }
}

impl<W> ForwardedBatch<W> {
    fn may_take(&self, next: &QueuedWrite<W>) -> bool {
        let has_room = |write: &QueuedWrite<W>| self.writes.len() < write.merged_max;
        has_room(next) && self.writes.first().is_some_and(has_room)
    }
}

/// The entry of a producer. All others are forgotten if there are too many.
pub(crate) fn entry<T>(producers: &mut BTreeMap<ProducerId, T>, id: ProducerId, new: T) -> &mut T {
    if producers.len() >= PRODUCERS_MAX && !producers.contains_key(&id) {
        producers.clear();
    }
    producers.entry(id).or_insert(new)
}
