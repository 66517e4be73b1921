//! The records that are sent together, and the checkpoints that announce them.

use std::collections::BTreeMap;

use strom_records::BatchBuilder;
use strom_types::{Offset, TopicPartition};

use crate::outbox::{Outbox, OutgoingRecord};
use crate::progress::Checkpoint;

/// Number of records of the dead-letter topic that one step reads at most.
const READS_MAX: usize = 10_000;

/// One transaction of a [`Run`](crate::Run), and one more for each record that a topic refuses.
///
/// The caller repeats this: commit each [`announcement`](Self::announcement), write the
/// [`next_batch`](Self::next_batch), and report the outcome to [`accept_batch`](Self::accept_batch) or
/// [`Run::refuse_batch`](crate::Run::refuse_batch). After the last batch, it commits
/// [`Run::checkpoint`](crate::Run::checkpoint).
pub struct Step {
    pub(crate) outbox: Outbox,
    pub(crate) reads: usize,
    /// The positions from before this step, and the records that were written so far.
    written: Checkpoint,
    announced_id: Option<i64>,
    /// Halves with each refusal, until the refused record is alone in its batch.
    batch_records_max: usize,
    /// Number of records in the batch that is being written.
    batch_records: usize,
}

impl Step {
    pub(crate) fn new(outbox: Outbox, before: Checkpoint) -> Self {
        Step {
            outbox,
            reads: 0,
            written: before,
            announced_id: None,
            batch_records_max: usize::MAX,
            batch_records: 0,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.reads >= READS_MAX || self.outbox.is_full()
    }

    /// The partitions that get records.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.outbox.partitions()
    }

    /// The checkpoint that the producer must commit before the next batch. `ends` are the end offsets of the
    /// [`partitions`](Self::partitions) before the step.
    ///
    /// Call it until it returns `None`. A commit can change the producer id, by which the next run would recognize the
    /// records.
    pub fn announcement(
        &mut self,
        ends: &BTreeMap<TopicPartition, Offset>,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Option<&Checkpoint> {
        if self.outbox.is_empty() || self.announced_id == Some(producer_id) {
            return None;
        }
        self.announced_id = Some(producer_id);
        // The records follow in the transaction after this one.
        self.written.pending =
            self.outbox
                .pending_writes(ends, producer_id, producer_epoch.saturating_add(1));
        Some(&self.written)
    }

    /// The next records to write, or `None` if none are left.
    pub fn next_batch(&mut self) -> Option<(TopicPartition, BatchBuilder)> {
        let (key, batch) = self.outbox.first_batch(self.batch_records_max)?;
        self.batch_records = usize::try_from(batch.count()).unwrap_or(0);
        Some((key, batch))
    }

    /// The last batch was written.
    pub fn accept_batch(&mut self) {
        let records = (0..self.batch_records).filter_map(|_| self.outbox.pop());
        self.written
            .origins
            .extend(records.map(|(_, record)| record.origin));
        self.batch_records_max = self.batch_records_max.saturating_mul(2);
    }

    /// The last batch was refused. Removes and returns its record if it had only one.
    pub(crate) fn split_batch(&mut self) -> Option<(TopicPartition, OutgoingRecord)> {
        self.batch_records_max = self.batch_records.div_ceil(2).max(1);
        if self.batch_records > 1 {
            return None;
        }
        // The following records get other sequence numbers than those that were announced.
        self.announced_id = None;
        self.outbox.pop()
    }

    /// The checkpoint to commit if the run stops before the last batch.
    pub fn into_partial_checkpoint(mut self) -> Checkpoint {
        self.written.pending.clear();
        self.written
    }
}
