//! A broker's part in restore points: what it remembers from one to the next, and when it copies compacted logs.
//!
//! ```text
//! begin_hold ─▶ has_changed ─▶ due_copies ─▶ planner ─▶ Planner::finish ─┬─▶ upload ─▶ uploaded ─▶ report to the writer
//!                                                                        └─▶ Backlog: upload segments, begin_copy
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_types::{LeaderEpoch, Offset, TopicIdPartition, WallMs};

use crate::held_log::{HeldLog, LogKind};
use crate::log_copies::{CopyJob, LogCopies};
use crate::names::RestorePointId;
use crate::planner::{BackupLimits, LedProgress, PartProgress, PlannedPart, Planner, PlannerBasis};
use crate::restore_point::{FullLogUpload, PartitionEnd, RestorePoint};

/// A failed copy is repeated after this fraction of [`BackupLimits::copy_interval`].
const COPY_RETRY_FRACTION: u32 = 100;

/// What a broker knows of the last stored restore point, for [`Participant::planner`].
#[derive(Clone, Debug)]
pub enum PreviousPoint {
    /// It was not read, because [`Participant::needs_previous`] is `false`.
    Remembered,
    Read(Arc<RestorePoint>),
    /// There is none in this broker's object store, or it is damaged. All logs are uploaded again.
    Missing,
}

impl PreviousPoint {
    pub fn point(self) -> Option<Arc<RestorePoint>> {
        match self {
            PreviousPoint::Read(point) => Some(point),
            PreviousPoint::Remembered | PreviousPoint::Missing => None,
        }
    }
}

/// The state of one broker. It is lost with the process, and rebuilt from the last restore point.
#[derive(Debug)]
pub struct Participant {
    limits: BackupLimits,
    /// The last restore point that the controllers know to be stored.
    stored: Option<RestorePointId>,
    /// The partitions that this broker led there.
    progress: Arc<BTreeMap<TopicIdPartition, LedProgress>>,
    /// The writer has accepted this broker's last part. So both use the same object store, and `stored` is there.
    is_confirmed: bool,
    /// It counts once its restore point is stored.
    uploaded: Option<(RestorePointId, PartProgress)>,
    /// The last restore point that the controller has announced as stored, without waiting for the next hold.
    announced: Option<RestorePointId>,
    copies: LogCopies,
    /// See [`note_damage`](Self::note_damage).
    damaged: BTreeSet<TopicIdPartition>,
}

impl Participant {
    pub fn new(limits: BackupLimits) -> Self {
        Participant {
            limits,
            stored: None,
            progress: Arc::default(),
            is_confirmed: false,
            uploaded: None,
            announced: None,
            copies: LogCopies::default(),
            damaged: BTreeSet::new(),
        }
    }

    /// Call this before the high watermarks stop. The next restore point continues `stored`.
    pub fn begin_hold(&mut self, stored: Option<RestorePointId>) {
        let uploaded = self.uploaded.take().filter(|(id, _)| Some(*id) == stored);
        if stored != self.stored {
            self.is_confirmed = uploaded.is_some();
            let progress = uploaded.map(|(_, progress)| progress).unwrap_or_default();
            self.damaged.retain(|key| !progress.repaired.contains(key));
            self.copies.follow(&progress.awaiting_copy, |job| {
                let led = progress.led.get(&job.partition)?;
                let is_same =
                    led.held.leader_epoch == job.leader_epoch && led.held.kind == LogKind::Compacted;
                led.progress.stored.first_increment.filter(|_| is_same)
            });
            (self.stored, self.progress) = (stored, Arc::new(progress.led));
        }
        self.copies.begin_hold();
    }

    /// The backup lacks records of this partition. If it is compacted, the next restore point has its whole log again.
    /// Other logs are repaired by their segments.
    pub fn note_damage(&mut self, partition: TopicIdPartition) {
        self.damaged.insert(partition);
    }

    /// Whether this partition needs a new restore point. It does if that would differ from the last one.
    ///
    /// A log that is left out also needs one while it keeps tombstones for backups. It keeps them until the metadata
    /// names a stored restore point without the log, and only the record of the next one does that.
    pub fn has_changed(
        &self,
        partition: TopicIdPartition,
        log: &HeldLog,
        tombstone_retention: impl FnOnce() -> Duration,
    ) -> bool {
        self.progress.get(&partition).is_none_or(|known| match log.kind {
            LogKind::LeftOut => {
                (known.held.leader_epoch, known.held.kind) != (log.leader_epoch, log.kind)
                    || !tombstone_retention().is_zero()
            }
            LogKind::Segmented | LogKind::Compacted => {
                known.held != *log || self.damaged.contains(&partition)
            }
        })
    }

    /// The compacted logs to copy now, so that their increments can be deleted. Call this after each hold, and report
    /// the outcome of each job with [`end_copy`](Self::end_copy).
    pub fn due_copies(&mut self) -> Vec<CopyJob> {
        let Some(at) = self.stored else {
            return Vec::new();
        };
        let pause = self.limits.copy_interval / COPY_RETRY_FRACTION;
        let due = self.progress.iter().filter(|(partition, led)| {
            wants_copy(&led.progress.stored, at.time, &self.limits)
                && !self.copies.has_any(**partition, at.time, pause)
        });
        let jobs = due.map(|(partition, led)| CopyJob {
            partition: *partition,
            leader_epoch: led.held.leader_epoch,
            end: led.held.end,
            at,
            is_for_backlog: false,
        });
        let mut jobs: Vec<CopyJob> = jobs.collect();
        jobs.retain(|job| self.copies.begin(*job));
        jobs
    }

    /// Whether to begin a copy that a [`Backlog`](crate::Backlog) asks for.
    pub fn begin_copy(&mut self, job: CopyJob) -> bool {
        Some(job.at) > self.stored && self.copies.begin(job)
    }

    /// Whether a copy that has begun is still of use.
    pub fn awaits_copy(&self, job: &CopyJob) -> bool {
        self.copies.is_running(job)
    }

    /// `None`: the copy has failed.
    pub fn end_copy(&mut self, job: &CopyJob, upload: Option<FullLogUpload>) {
        self.copies.end(job, upload);
    }

    /// The restore point that the next one continues.
    pub fn stored(&self) -> Option<RestorePointId> {
        self.stored
    }

    /// DeleteRecords may remove the records before this offset, because a stored restore point has them. It is 0 if this
    /// broker knows none from this leader epoch.
    pub fn backed_up_end(&self, partition: TopicIdPartition, epoch: LeaderEpoch) -> Offset {
        let announced = self
            .uploaded
            .as_ref()
            .filter(|(id, _)| Some(*id) == self.announced);
        let newer = announced.and_then(|(_, progress)| progress.led.get(&partition));
        let logs = newer
            .into_iter()
            .chain(self.progress.get(&partition))
            .map(|led| &led.held);
        let stored = logs.filter(|held| held.leader_epoch == epoch && held.kind != LogKind::LeftOut);
        stored.map(|held| held.end).max().unwrap_or(0)
    }

    /// The next restore point may still continue an earlier one, if the active controller changes. This one can be
    /// restored nevertheless, because the cleanup keeps its increments.
    pub fn note_stored(&mut self, id: RestorePointId) {
        self.announced = Some(id);
    }

    /// Whether the plan needs the content of the last restore point, for example because another broker led a partition.
    pub fn needs_previous<'a>(
        &self,
        mut logs: impl Iterator<Item = (TopicIdPartition, &'a HeldLog)>,
    ) -> bool {
        let is_unknown = |(partition, log): (_, &HeldLog)| {
            let known = self.progress.get(&partition);
            known.is_none_or(|known| known.held.leader_epoch != log.leader_epoch)
        };
        !self.is_confirmed || logs.any(is_unknown)
    }

    /// Begins to plan the restore point `id`. The planner needs nothing more of the participant, so it can take its time.
    pub fn planner(&mut self, id: RestorePointId, previous: PreviousPoint) -> Planner {
        self.is_confirmed = false;
        let basis = |previous| PlannerBasis {
            stored: self.stored,
            progress: self.progress.clone(),
            previous,
            damaged: self.damaged.clone(),
        };
        let basis = match previous {
            PreviousPoint::Remembered => basis(None),
            PreviousPoint::Read(point) => basis(Some(point)),
            PreviousPoint::Missing => PlannerBasis::default(),
        };
        Planner::new(self.limits, id, basis, self.copies.usable())
    }

    /// All increments of the part are in the object store. Call this before the writer learns of it.
    pub fn uploaded(&mut self, part: PlannedPart) {
        if self.uploaded.as_ref().is_none_or(|(other, _)| *other < part.id()) {
            self.uploaded = Some((part.id(), part.into_progress()));
        }
    }
}

/// A copy is due when the increments have outgrown the last one, so that copies cost no more than increments do.
fn wants_copy(stored: &PartitionEnd, now: WallMs, limits: &BackupLimits) -> bool {
    let Some(first_at) = stored.since_copy.first_at else {
        return false;
    };
    let copy_bytes = stored.copy.map_or(0, |copy| copy.bytes);
    Duration::from_millis(now.0.abs_diff(first_at.0)) > limits.copy_interval
        || stored.since_copy.bytes > copy_bytes.max(limits.copy_bytes_min)
}

#[cfg(test)]
mod tests;
