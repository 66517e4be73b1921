//! The records of one transaction, and the checkpoint that announces them.

use std::collections::BTreeMap;

use strom_records::BatchBuilder;
use strom_types::{Offset, TopicPartition};

use crate::outbox::Outbox;
use crate::progress::Checkpoint;

/// Number of records of the dead-letter topic that one step reads at most.
const READS_MAX: usize = 10_000;

/// One transaction of a [`Run`](crate::Run).
pub struct Step {
    pub(crate) outbox: Outbox,
    pub(crate) reads: usize,
    /// The progress without this step's records.
    before: Checkpoint,
    needs_announcement: bool,
    announced_id: Option<i64>,
}

impl Step {
    pub(crate) fn new(outbox: Outbox, before: Checkpoint, needs_announcement: bool) -> Self {
        Step {
            outbox,
            reads: 0,
            before,
            needs_announcement,
            announced_id: None,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.reads >= READS_MAX || self.outbox.is_full()
    }

    /// The partitions that get records.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.outbox.partitions()
    }

    /// The checkpoint that the producer must commit before the records. `ends` are the end offsets of the
    /// [`partitions`](Self::partitions).
    ///
    /// Call it until it returns `None`. A commit can change the producer id, by which the next run would recognize the
    /// records.
    pub fn announcement(
        &mut self,
        ends: &BTreeMap<TopicPartition, Offset>,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Option<&Checkpoint> {
        if !self.needs_announcement || ends.is_empty() || self.announced_id == Some(producer_id) {
            return None;
        }
        self.announced_id = Some(producer_id);
        // The records follow in the transaction after this one.
        self.before.pending = self
            .outbox
            .pending_writes(ends, producer_id, producer_epoch.saturating_add(1));
        Some(&self.before)
    }

    /// The records, which are committed together with [`Run::checkpoint`](crate::Run::checkpoint).
    pub fn into_batches(self) -> Vec<(TopicPartition, BatchBuilder)> {
        self.outbox.into_batches()
    }
}
