//! The copy of one partition in one leadership, in either direction.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::{CompactionHold, MirrorLog, Partition};
use strom_kafka_client::TopicPartition;
use strom_locks::Mutex;
use strom_metadata::MirrorPartitionState;
use strom_mirror::{
    BatchIdentity, CopyPosition, LATE_WRITE_MAX, MirrorCopy, MirrorGoal, ReverseCopy, SourceSequences,
};
use strom_records::with_leader_epoch;
use strom_types::{LeaderEpoch, Mono, Offset};

use super::super::fetched_batches::FetchedBatches;
use super::super::status::PartitionStatus;

/// Compaction waits for a reverse copy that is further behind. Each removed record would cost the source a marker.
const COMPACTED_LAG_MAX: Duration = Duration::from_secs(2);

/// What the metadata wants of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CopyGoal {
    pub(super) topic_epoch: i32,
    pub(super) goal: MirrorGoal,
    /// Whether a promoted partition is copied back, and if so, whether it is being reverted.
    reverts: Option<bool>,
}

pub(super) struct PartitionCopy {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) wanted: CopyGoal,
    pub(super) core: MirrorCopy,
    /// While it exists, `core` is not used.
    pub(super) reverse: Option<ReverseCopy>,
    pub(super) sequences: Arc<Mutex<SourceSequences>>,
    /// The last batch of the log has not been read yet.
    pub(super) is_beginning: bool,
    /// Why the last write could not be forwarded.
    pub(super) write_problem: Option<String>,
    /// Until then, an earlier leader may write to the source. `None` if the mirror does not forward writes.
    late_writes_until: Option<Mono>,
    is_held: bool,
    compaction: Option<CompactionHold>,
}

impl CopyGoal {
    /// `None` if there is nothing to do any more.
    pub(super) fn of(state: &MirrorPartitionState, topic_epoch: i32, copies_back: bool) -> Option<Self> {
        let (goal, reverts) = match *state {
            MirrorPartitionState::Copying => (MirrorGoal::Copy, None),
            MirrorPartitionState::Promoting => (MirrorGoal::Promote, None),
            MirrorPartitionState::FailingOver => (MirrorGoal::FailOver, None),
            MirrorPartitionState::Promoted(offset) => (MirrorGoal::Watch(offset), Some(false)),
            MirrorPartitionState::Reverting(offset) => (MirrorGoal::Watch(offset), Some(true)),
            MirrorPartitionState::Failed(_) | MirrorPartitionState::Diverged(..) => return None,
        };
        Some(CopyGoal {
            topic_epoch,
            goal,
            reverts: reverts.filter(|_| copies_back),
        })
    }
}

impl Drop for PartitionCopy {
    fn drop(&mut self) {
        self.log().close_writes();
    }
}

impl PartitionCopy {
    pub(super) fn new(
        now: Mono,
        partition: Arc<Partition>,
        leader_epoch: LeaderEpoch,
        wanted: CopyGoal,
        forwards_writes: bool,
    ) -> Self {
        let is_first_leader = leader_epoch.get() == 0;
        let late_writes_until = if is_first_leader {
            now
        } else {
            now + LATE_WRITE_MAX
        };
        let mut copy = PartitionCopy {
            partition,
            leader_epoch,
            core: MirrorCopy::new(now, wanted.goal, None),
            wanted: wanted.clone(),
            reverse: None,
            sequences: Arc::default(),
            is_beginning: true,
            write_problem: None,
            late_writes_until: forwards_writes.then_some(late_writes_until),
            is_held: false,
            compaction: None,
        };
        copy.follow(now, wanted);
        copy
    }

    /// Call this when the last batch of the log was read.
    pub(super) fn begin(&mut self, now: Mono, last_batch: Option<BatchIdentity>) {
        let core = MirrorCopy::new(now, self.wanted.goal, last_batch);
        self.core = match self.late_writes_until {
            Some(until) => core.forwarding(until),
            None => core,
        };
        self.is_beginning = false;
    }

    /// Takes a new goal. Returns `true` after a revert: the copy then begins again.
    pub(super) fn follow(&mut self, now: Mono, wanted: CopyGoal) -> bool {
        let is_promoted = |wanted: &CopyGoal| matches!(wanted.goal, MirrorGoal::Watch(_));
        let is_reverted = is_promoted(&self.wanted) && !is_promoted(&wanted);
        self.core.set_goal(wanted.goal);
        match (wanted.goal, wanted.reverts, self.late_writes_until) {
            (MirrorGoal::Watch(promoted), Some(reverts), Some(until)) => {
                let new = || ReverseCopy::new(now, promoted, until);
                self.reverse.get_or_insert_with(new).set_reverting(reverts);
                self.write_problem = None;
            }
            _ => (self.reverse, self.compaction) = (None, None),
        }
        self.wanted = wanted;
        self.is_beginning |= is_reverted;
        self.apply_hold();
        is_reverted
    }

    /// Makes the partition hold writes as long as the reverse copy needs that.
    pub(super) fn apply_hold(&mut self) {
        let holds = self.reverse.as_ref().is_some_and(ReverseCopy::holds_writes);
        if std::mem::replace(&mut self.is_held, holds) != holds {
            self.log().hold_writes(holds);
        }
    }

    /// Whether clients' writes wait for a promotion or a revert.
    pub(super) fn is_switching(&self) -> bool {
        self.is_held || self.core.holds_writes()
    }

    /// Call this regularly with the current lag.
    pub(super) fn hold_compaction(&mut self, lag: Duration) {
        let behind = self.reverse.as_ref().filter(|_| lag > COMPACTED_LAG_MAX);
        self.compaction = behind.map(|reverse| self.log().hold_compaction(reverse.end()));
    }

    pub(super) fn source_is_unavailable(&mut self, now: Mono, problem: String) {
        match &mut self.reverse {
            Some(reverse) => reverse.on_unavailable(problem),
            None => self.core.on_unavailable(now, problem),
        }
    }

    pub(super) fn log(&self) -> MirrorLog<'_> {
        MirrorLog {
            partition: &self.partition,
            leader_epoch: self.leader_epoch,
        }
    }

    pub(super) fn source_partition(&self) -> TopicPartition {
        TopicPartition {
            topic: Arc::clone(self.partition.topic()),
            partition: self.partition.key().partition,
        }
    }

    /// `None` if this replica no longer leads, or is not ready yet.
    pub(super) fn position(&self) -> Option<CopyPosition> {
        self.log().position()
    }

    pub(super) fn status(&self, now: Mono) -> Option<PartitionStatus> {
        let position = self.position()?;
        Some(PartitionStatus {
            topic: Arc::clone(self.partition.topic()),
            end: position.end,
            is_promoted: matches!(self.wanted.goal, MirrorGoal::Watch(_)),
            copy: match &self.reverse {
                Some(reverse) => reverse.status(now, &position),
                None => self.core.status(now, &position),
            },
        })
    }

    /// Appends the fetched batches that begin at or after an offset.
    pub(super) fn append(&mut self, fetched: &FetchedBatches, from: Offset) -> Result<(), String> {
        let (Some(records), Some(last)) = (fetched.since(from), fetched.last()) else {
            return Ok(());
        };
        let records = with_leader_epoch(&records, self.leader_epoch).map_err(|error| error.to_string())?;
        let appended = self.log().append(&records);
        appended.map_err(|error| error.to_string())?;
        self.core.appended(last);
        Ok(())
    }
}
