//! The copies of compacted logs that a broker is making, or that no restore point names yet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_types::{LeaderEpoch, MetadataOffset, Offset, TopicIdPartition, WallMs};
use uuid::Uuid;

use crate::names::{FullLogUploadId, RestorePointId};
use crate::restore_point::FullLogUpload;

/// Copy a compacted log from its start up to `end`, while the broker leads it in this epoch. Compaction may go on
/// meanwhile, but it must keep all tombstones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CopyJob {
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub end: Offset,
    /// The restore point at which the log ended there.
    pub at: RestorePointId,
    /// No restore point has the log up to `end`, so only one that names the copy can continue there.
    pub is_for_backlog: bool,
}

impl CopyJob {
    /// Each attempt needs another `random`.
    pub fn upload_id(&self, random: Uuid) -> FullLogUploadId {
        FullLogUploadId::new(self.end, self.at.index, random)
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum CopyState {
    Running,
    Failed,
    /// Compaction may have removed records because of newer ones than those of the current restore point.
    Finished(FullLogUpload),
    /// A hold has begun since it was finished, so restore points have those newer records.
    Usable(FullLogUpload),
}

/// At most one copy for each partition.
#[derive(Default, Debug)]
pub(crate) struct LogCopies(BTreeMap<TopicIdPartition, (CopyJob, CopyState)>);

impl LogCopies {
    /// Whether there is a copy already, or one has failed for a restore point less than `pause` before `now`.
    pub(crate) fn has_any(&self, partition: TopicIdPartition, now: WallMs, pause: Duration) -> bool {
        self.0.get(&partition).is_some_and(|(job, state)| {
            *state != CopyState::Failed || u128::from(now.0.abs_diff(job.at.time.0)) < pause.as_millis()
        })
    }

    /// Replaces any other copy, unless the same leadership is still making one. Returns whether to begin.
    pub(crate) fn begin(&mut self, job: CopyJob) -> bool {
        let is_awaited = self.0.get(&job.partition).is_some_and(|(other, state)| {
            other.leader_epoch == job.leader_epoch
                && matches!(state, CopyState::Running | CopyState::Finished(_))
        });
        if !is_awaited {
            self.0.insert(job.partition, (job, CopyState::Running));
        }
        !is_awaited
    }

    pub(crate) fn is_running(&self, job: &CopyJob) -> bool {
        self.0.get(&job.partition) == Some(&(*job, CopyState::Running))
    }

    pub(crate) fn end(&mut self, job: &CopyJob, upload: Option<FullLogUpload>) {
        if self.is_running(job) {
            let state = upload.map_or(CopyState::Failed, CopyState::Finished);
            self.0.insert(job.partition, (*job, state));
        }
    }

    pub(crate) fn begin_hold(&mut self) {
        for (_, state) in self.0.values_mut() {
            if let CopyState::Finished(upload) = *state {
                *state = CopyState::Usable(upload);
            }
        }
    }

    pub(crate) fn usable(&self) -> BTreeMap<TopicIdPartition, (CopyJob, FullLogUpload)> {
        let usable = self.0.iter().filter_map(|(key, (job, state))| match state {
            CopyState::Usable(upload) => Some((*key, (*job, *upload))),
            _ => None,
        });
        usable.collect()
    }

    /// A restore point was stored. It has used or refused the usable copies. Another one remains useful only if its
    /// partition was postponed for it, or if it ends at a stored restore point whose increments are still needed.
    /// `first_increment` returns the first needed one. The cleanup relies on this rule.
    pub(crate) fn follow(
        &mut self,
        awaiting_copy: &BTreeSet<TopicIdPartition>,
        first_increment: impl Fn(&CopyJob) -> Option<MetadataOffset>,
    ) {
        self.0.retain(|partition, (job, state)| {
            let is_continued =
                !job.is_for_backlog && first_increment(job).is_some_and(|first| first <= job.at.index);
            !matches!(state, CopyState::Usable(_)) && (is_continued || awaiting_copy.contains(partition))
        });
    }
}
