//! The copy of one partition in one leadership, in either direction.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::{MirrorLog, Partition, Wake};
use strom_kafka_client::TopicPartition;
use strom_locks::Mutex;
use strom_metadata::{MirrorPartitionState, MirrorTopicImage};
use strom_mirror::{CopyPosition, MirrorGoal, MirrorRules, MirroredPartition, PartitionGoal, SourceHistory};
use strom_records::with_leader_epoch;
use strom_types::{LeaderEpoch, Mono, Offset};

use super::fetch_session::WantedFetch;
use super::fetcher::FetcherId;
use super::wake::PartitionWake;
use crate::fetched_batches::FetchedBatches;
use crate::status::PartitionStatus;

/// For how long operators see that a transactional write was refused. Its client retries much sooner.
const REFUSAL_SHOWN: Duration = Duration::from_secs(30);

/// What the metadata wants of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CopyGoal {
    pub(super) topic_epoch: i32,
    goal: PartitionGoal,
}

pub(super) struct PartitionCopy {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) wanted: CopyGoal,
    pub(super) core: MirroredPartition,
    /// What it fetches, and since when or until when it has taken the replies.
    pub(super) fetch: Option<(FetcherId, WantedFetch)>,
    pub(super) fetched_at: Mono,
    pub(super) history: Arc<Mutex<SourceHistory>>,
    /// It waits for its turn to send a request of the reverse copy.
    pub(super) is_queued: bool,
    /// Why the last write could not be forwarded.
    pub(super) write_problem: Option<String>,
    /// Until then, operators see that the source has throttled a forwarded write.
    pub(super) throttle_shown_until: Mono,
    wake: Arc<PartitionWake>,
    is_held: bool,
    lacks_room: bool,
    transaction_refused_at: Option<Mono>,
}

impl CopyGoal {
    /// `None` if there is nothing to do any more.
    pub(super) fn of(topic: &MirrorTopicImage, partition: i32, forwards_writes: bool) -> Option<Self> {
        let after_promotion = |promoted, reverts| match forwards_writes && !topic.is_failed_over {
            true => PartitionGoal::CopyBack { promoted, reverts },
            false => PartitionGoal::Watch(promoted),
        };
        let goal = match *topic.partition(partition) {
            MirrorPartitionState::Copying => PartitionGoal::Follow(MirrorGoal::Copy),
            MirrorPartitionState::Promoting => PartitionGoal::Follow(MirrorGoal::Promote {
                awaits_quiet_source: topic.awaits_quiet_source,
            }),
            MirrorPartitionState::FailingOver => PartitionGoal::Follow(MirrorGoal::FailOver),
            MirrorPartitionState::Promoted(offset) => after_promotion(offset, false),
            MirrorPartitionState::Reverting(offset) => after_promotion(offset, true),
            MirrorPartitionState::Failed(_) | MirrorPartitionState::Diverged(..) => return None,
        };
        Some(CopyGoal {
            topic_epoch: topic.epoch,
            goal,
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
        wake: Arc<PartitionWake>,
    ) -> Self {
        let mut core = MirroredPartition::new(now, leader_epoch, forwards_writes, MirrorRules::default());
        core.follow(now, wanted.goal);
        PartitionCopy {
            partition,
            leader_epoch,
            wanted,
            core,
            fetch: None,
            fetched_at: now,
            history: Arc::default(),
            is_queued: false,
            write_problem: None,
            throttle_shown_until: now,
            wake,
            is_held: false,
            lacks_room: false,
            transaction_refused_at: None,
        }
    }

    /// Takes a new goal. Returns `true` after a revert: the copy then begins again.
    pub(super) fn follow(&mut self, now: Mono, wanted: CopyGoal) -> bool {
        let was_beginning = self.core.is_beginning();
        self.core.follow(now, wanted.goal);
        (self.wanted, self.write_problem) = (wanted, None);
        self.apply_hold();
        self.core.is_beginning() && !was_beginning
    }

    /// Makes the partition hold writes as long as the reverse copy needs that.
    pub(super) fn apply_hold(&mut self) {
        let holds = self.core.holds_writes();
        if std::mem::replace(&mut self.is_held, holds) != holds {
            self.log().hold_writes(holds);
        }
    }

    /// Lets the partition delete records that are not copied back, while the disk of a replica is full.
    pub(super) fn set_lacks_room(&mut self, lacks_room: bool) {
        if std::mem::replace(&mut self.lacks_room, lacks_room) != lacks_room {
            self.log().set_lacks_room(lacks_room);
        }
    }

    /// Whether a transactional producer waits for the promotion. Call this regularly.
    pub(super) fn refuses_transactions(&mut self, now: Mono) -> bool {
        if self.log().take_refused_transaction() {
            self.transaction_refused_at = Some(now);
        }
        let follows_source = matches!(self.wanted.goal, PartitionGoal::Follow(_));
        (self.transaction_refused_at).take_if(|at| !follows_source || now.since(*at) >= REFUSAL_SHOWN);
        self.transaction_refused_at.is_some()
    }

    /// Wakes the copier when the high watermark has passed the records that are not replicated, or the next ones of a
    /// promoted partition.
    pub(super) fn await_progress(&mut self, position: &CopyPosition) {
        let is_awaited = position.high_watermark < position.end || self.core.reverse().is_some();
        if is_awaited && self.wake.register() {
            let wake: Arc<dyn Wake> = self.wake.clone();
            self.log().wake_at(position.high_watermark + 1, &wake);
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
            is_promoted: !matches!(self.wanted.goal, PartitionGoal::Follow(_)),
            copy: self.core.status(now, &position),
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
        if let Some(copy) = self.core.copy() {
            copy.appended(last);
        }
        Ok(())
    }
}
