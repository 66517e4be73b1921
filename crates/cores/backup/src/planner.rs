//! Plans a broker's part of one restore point: the increments to upload, and the partitions that have to wait.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use strom_remote_log::epochs::EpochEntry;
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

use crate::held_log::{HeldLog, LogDetails, LogKind};
use crate::log_copies::CopyJob;
use crate::names::{IncrementsId, RestorePointId};
use crate::progress::{
    FinishedCopy, LogAtPoint, PartitionPlan, PartitionProgress, plan_compacted, plan_left_out, plan_segmented,
};
use crate::report::{PartReport, ReportedPartition};
use crate::restore_point::{FullLogUpload, RestorePoint};
use crate::tombstones::TombstoneTimes;

/// A backlog is reduced to this fraction of its limit, which leaves room for the records that arrive meanwhile.
const BACKLOG_FRACTION: u64 = 8;
/// Increments are divided among several objects only if each gets this much.
const OBJECT_BYTES_MIN: u64 = 32 << 20;

/// When compacted logs are copied, and how much a restore point may wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupLimits {
    /// If a broker has more to upload, segments and copies come first.
    pub increments_bytes_max: u64,
    /// Smaller increments cause no copy. A log of twice this size begins with a copy.
    pub copy_bytes_min: u64,
    /// A log that has changed is copied after this time, so that old increments can be deleted.
    pub copy_interval: Duration,
    pub tombstones: TombstoneTimes,
}

/// What a leader remembers of its partition. It is valid in one leader epoch.
#[derive(Debug)]
pub(crate) struct LedProgress {
    pub(crate) held: HeldLog,
    pub(crate) progress: PartitionProgress,
}

/// What a broker remembers of a part that it has uploaded.
#[derive(Debug, Default)]
pub(crate) struct PartProgress {
    pub(crate) led: BTreeMap<TopicIdPartition, LedProgress>,
    pub(crate) awaiting_copy: BTreeSet<TopicIdPartition>,
    /// The partitions of [`PlannerBasis::damaged`] that the part has.
    pub(crate) repaired: BTreeSet<TopicIdPartition>,
}

/// The restore point that the plan continues. The default is none.
#[derive(Default)]
pub(crate) struct PlannerBasis {
    pub(crate) stored: Option<RestorePointId>,
    pub(crate) progress: Arc<BTreeMap<TopicIdPartition, LedProgress>>,
    pub(crate) previous: Option<Arc<RestorePoint>>,
    /// Compacted logs whose records there cannot be read. They are not continued.
    pub(crate) damaged: BTreeSet<TopicIdPartition>,
}

#[derive(Debug)]
struct PlannedPartition {
    held: HeldLog,
    plan: PartitionPlan,
    leader_epochs: Vec<EpochEntry>,
    /// About how large the increment is.
    bytes: u64,
    /// How much of it segments or a copy could take over.
    movable_bytes: u64,
}

/// Created by [`Participant::planner`](crate::Participant::planner).
pub struct Planner {
    limits: BackupLimits,
    basis: PlannerBasis,
    copies: BTreeMap<TopicIdPartition, (CopyJob, FullLogUpload)>,
    part: PlannedPart,
}

/// The partitions that lack too much for one restore point. They are postponed until the object store has these records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Backlog {
    pub bytes: u64,
    /// Upload the active segments of these partitions now.
    pub segments: Vec<TopicIdPartition>,
    /// See [`Participant::begin_copy`](crate::Participant::begin_copy).
    pub copies: Vec<CopyJob>,
}

/// What a broker has to upload for a restore point, and where its partitions end.
#[derive(Debug)]
pub struct PlannedPart {
    id: RestorePointId,
    previous: Option<RestorePointId>,
    partitions: BTreeMap<TopicIdPartition, PlannedPartition>,
    /// The compacted partitions that are postponed until their logs are copied.
    awaiting_copy: BTreeSet<TopicIdPartition>,
    damaged: BTreeSet<TopicIdPartition>,
}

/// The content of one object with increments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannedObject {
    /// Increments of compacted partitions have their own objects, because they are kept longer.
    pub compacted: bool,
    pub increments: Vec<Increment>,
}

/// Records of one partition that are to be uploaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Increment {
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub offsets: Range<Offset>,
    /// Of the log.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
}

impl Planner {
    pub(crate) fn new(
        limits: BackupLimits,
        id: RestorePointId,
        basis: PlannerBasis,
        copies: BTreeMap<TopicIdPartition, (CopyJob, FullLogUpload)>,
    ) -> Self {
        let part = PlannedPart {
            id,
            previous: basis.stored,
            partitions: BTreeMap::new(),
            awaiting_copy: BTreeSet::new(),
            damaged: basis.damaged.clone(),
        };
        Planner {
            limits,
            basis,
            copies,
            part,
        }
    }

    /// Call this for each partition that the broker led. It asks for details only if the log has changed. After an error,
    /// the part lacks the partition.
    pub fn add<L: LogDetails>(
        &mut self,
        key: TopicIdPartition,
        held: HeldLog,
        log: &L,
    ) -> Result<(), L::Error> {
        let own = self.basis.progress.get(&key);
        let own = own.filter(|own| own.held.leader_epoch == held.leader_epoch);
        let previous = own.map(|own| own.progress.clone()).or_else(|| {
            let point = self.basis.previous.as_ref()?;
            let stored = point.partitions.get(&key)?;
            Some(PartitionProgress::after(point.id.index, stored.clone()))
        });
        let plan = |leader_epochs: &[EpochEntry]| self.plan(key, held, previous.as_ref(), leader_epochs, log);
        // A leader does not replace its own records. So the files of an idle log need not be read.
        let idle = own.filter(|own| {
            let knows_epoch =
                own.progress.stored.last_epoch != LeaderEpoch::NONE || held.log_start >= held.end;
            own.held.end == held.end && knows_epoch
        });
        let idle = idle.map(|own| plan(&[(own.progress.stored.last_epoch, 0)]));
        let (mut plan, leader_epochs) = match idle.filter(|plan| plan.increment.is_empty()) {
            Some(plan) => (plan, Vec::new()),
            None if held.kind == LogKind::LeftOut => (plan(&[]), Vec::new()),
            None => {
                let leader_epochs = log.leader_epochs()?;
                (plan(&leader_epochs), leader_epochs)
            }
        };
        let size = |offsets: Range<Offset>| {
            if offsets.is_empty() {
                Ok(0)
            } else {
                log.bytes(offsets)
            }
        };
        let (from, stored) = (plan.increment.start, &mut plan.progress.stored);
        let is_idle = own.is_some_and(|own| own.held.end == held.end);
        stored.has_copied_transactions = has_copied_transactions(previous.as_ref(), is_idle, log)?;
        let bytes = size(plan.increment.clone())?;
        let movable_bytes = match held.kind {
            LogKind::Compacted => {
                stored.since_copy.bytes = stored.since_copy.bytes.saturating_add(bytes);
                // Another copy would only chase the end of the log.
                let copy = self.copies.get(&key);
                let follows_copy =
                    copy.is_some_and(|(job, upload)| stored.copy == Some(*upload) && job.is_for_backlog);
                if follows_copy { 0 } else { bytes }
            }
            _ if bytes == 0 => 0,
            _ => size(from..held.end.min(log.last_stable_offset()))?,
        };
        let planned = PlannedPartition {
            held,
            plan,
            leader_epochs,
            bytes,
            movable_bytes,
        };
        self.part.partitions.insert(key, planned);
        Ok(())
    }

    fn plan(
        &self,
        key: TopicIdPartition,
        held: HeldLog,
        previous: Option<&PartitionProgress>,
        leader_epochs: &[EpochEntry],
        details: &impl LogDetails,
    ) -> PartitionPlan {
        let id = self.part.id;
        let log = LogAtPoint {
            log_start: held.log_start.min(held.end),
            end: held.end,
            leader_epochs,
        };
        let has_tombstones_since = |earlier| self.limits.tombstones.is_continued(earlier, id.time);
        match held.kind {
            LogKind::LeftOut => plan_left_out(id.index, held.end),
            LogKind::Segmented => {
                let previous_at = self.basis.stored.map(|stored| stored.index);
                plan_segmented(previous_at.zip(previous), id.index, &log, details)
            }
            LogKind::Compacted => {
                let previous = previous.filter(|previous| {
                    let led_at = self.basis.stored.and_then(|id| previous.stored.led_at(id));
                    led_at.is_some_and(has_tombstones_since) && !self.basis.damaged.contains(&key)
                });
                let copy = self.copies.get(&key);
                let copy = copy.filter(|(job, _)| job.leader_epoch == held.leader_epoch);
                let copy = copy.map(|(job, upload)| FinishedCopy {
                    upload: *upload,
                    at: job.at.index,
                    is_recent: has_tombstones_since(job.at.time),
                });
                plan_compacted(previous, id, &log, copy)
            }
        }
    }

    /// The part lacks the partitions of the backlog.
    pub fn finish(self) -> (PlannedPart, Backlog) {
        let (limits, mut part) = (self.limits, self.part);
        let mut movable: Vec<_> = part
            .partitions
            .iter()
            .filter(|(_, one)| one.movable_bytes > 0)
            .collect();
        movable.sort_by_key(|(_, one)| Reverse(one.movable_bytes));
        let mut left: u64 = movable.iter().map(|(_, one)| one.movable_bytes).sum();
        let left_max = match left > limits.increments_bytes_max {
            true => limits.increments_bytes_max / BACKLOG_FRACTION,
            false => left,
        };
        let mut backlog = Backlog::default();
        for (key, one) in movable {
            let stored = &one.plan.progress.stored;
            let is_whole_log = stored.is_compacted && one.plan.increment.start == stored.log_start;
            // It would be copied after this restore point anyway.
            let is_large = is_whole_log && one.bytes > limits.copy_bytes_min.saturating_mul(2);
            if left <= left_max && !is_large {
                continue;
            }
            left -= one.movable_bytes;
            backlog.bytes += one.movable_bytes;
            match stored.is_compacted {
                true => backlog.copies.push(CopyJob {
                    partition: *key,
                    leader_epoch: one.held.leader_epoch,
                    end: one.held.end,
                    at: part.id,
                    is_for_backlog: true,
                }),
                false => backlog.segments.push(*key),
            }
        }
        part.awaiting_copy = backlog.copies.iter().map(|job| job.partition).collect();
        for key in part.awaiting_copy.iter().chain(&backlog.segments) {
            part.partitions.remove(key);
        }
        (part, backlog)
    }
}

/// A log forgets idle producers, but a transaction stays torn for as long as its mirror is interrupted. So restore points
/// pass the answer on.
fn has_copied_transactions<L: LogDetails>(
    previous: Option<&PartitionProgress>,
    is_idle: bool,
    log: &L,
) -> Result<Option<bool>, L::Error> {
    match previous.and_then(|previous| previous.stored.has_copied_transactions) {
        Some(known) if known || is_idle => Ok(Some(known)),
        _ => log.has_copied_transactions(),
    }
}

impl PlannedPart {
    pub fn id(&self) -> RestorePointId {
        self.id
    }

    /// The objects to upload: up to `objects_max` of each kind, which can be written at the same time.
    pub fn objects(&self, objects_max: u64) -> Vec<PlannedObject> {
        let mut objects: Vec<PlannedObject> = Vec::new();
        for compacted in [false, true] {
            let wanted = self.partitions.iter().filter(|(_, one)| {
                one.plan.progress.stored.is_compacted == compacted && !one.plan.increment.is_empty()
            });
            let total: u64 = wanted.clone().map(|(_, one)| one.bytes).sum();
            let bytes_max = total.div_ceil(objects_max.max(1)).max(OBJECT_BYTES_MIN);
            let mut bytes = u64::MAX;
            for (key, one) in wanted {
                if bytes >= bytes_max {
                    let increments = Vec::new();
                    objects.push(PlannedObject {
                        compacted,
                        increments,
                    });
                    bytes = 0;
                }
                bytes += one.bytes;
                if let Some(object) = objects.last_mut() {
                    object.increments.push(Increment {
                        partition: *key,
                        leader_epoch: one.held.leader_epoch,
                        offsets: one.plan.increment.clone(),
                        leader_epochs: one.leader_epochs.clone(),
                    });
                }
            }
        }
        if objects.is_empty() && self.previous.is_none() {
            // Nothing else shows the writer that this broker's segments are in the same object store.
            objects.push(PlannedObject {
                compacted: false,
                increments: Vec::new(),
            });
        }
        objects
    }

    /// What the writer has to know, once the objects are uploaded under these ids.
    pub fn report(&self, increments: Vec<IncrementsId>) -> PartReport {
        let partitions = self.partitions.iter().map(|(key, one)| {
            let reported = ReportedPartition {
                end: one.plan.progress.stored.clone(),
                needs_old_increments: one.plan.needs_old_increments,
            };
            (*key, reported)
        });
        PartReport {
            index: self.id.index,
            previous: self.previous.map(|id| id.index),
            partitions: partitions.collect(),
            increments,
        }
    }

    pub(crate) fn into_progress(mut self) -> PartProgress {
        self.damaged.retain(|key| self.partitions.contains_key(key));
        let progress = self.partitions.into_iter().map(|(key, one)| {
            let (held, progress) = (one.held, one.plan.progress);
            (key, LedProgress { held, progress })
        });
        PartProgress {
            led: progress.collect(),
            awaiting_copy: self.awaiting_copy,
            repaired: self.damaged,
        }
    }
}
