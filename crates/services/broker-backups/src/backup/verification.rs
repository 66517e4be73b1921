//! After each cleanup, checks that some partitions of a restore point could be restored, and reads a share of their
//! records.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, BackupError, PartitionLog, PartitionLogs};
use strom_tasks::random_id;
use strom_types::datetime::rfc3339;
use strom_types::{Offset, TopicIdPartition};
use tracing::{debug, error};

/// Partitions in one check. Each costs a listing, a manifest and one byte of a segment.
const PARTITIONS_MAX: usize = 100;
/// On average, a check reads this fraction of the records of its partitions, but at most this many bytes.
const READ_FRACTION: u64 = 100;
const READ_BYTES_MAX: u64 = 256 << 20;
/// A log without segments is read from its start, up to this size.
const UNSEGMENTED_BYTES_MAX: u64 = 1 << 30;

/// Checks the newest and the oldest restore point in turn. A check that has failed is repeated first.
#[derive(Default)]
pub(super) struct Verification {
    checks_oldest: bool,
    /// The number of partitions to skip. At first, it is random, because the writer may change often.
    skipped: Option<usize>,
    sample: RecordSample,
    /// The first records that the newest restore point lacks.
    damaged: BTreeMap<TopicIdPartition, Offset>,
}

/// Decides which records are read. Only whole segments can be, so it reads one whenever the checks have earned some bytes.
#[derive(Clone, Copy, Default)]
struct RecordSample {
    /// Bytes that were read beyond the share.
    debt: u64,
    /// Chooses the segments.
    random: usize,
    /// Where the last read has ended or failed.
    next_offset: Offset,
}

impl RecordSample {
    /// Fails if a batch is damaged. `partitions` is their number in this check.
    async fn read(
        &mut self,
        log: &PartitionLog,
        logs: &PartitionLogs,
        partitions: usize,
    ) -> Result<(), BackupError> {
        let share_max = READ_BYTES_MAX / u64::try_from(partitions).unwrap_or(1).max(1);
        let share = log.bytes().div_ceil(READ_FRACTION).min(share_max);
        if self.debt < share {
            let chosen = self.random.checked_rem(log.segments().count());
            let segment = chosen.and_then(|number| log.segments().nth(number));
            let (offsets, bytes_max) = match segment {
                Some((_, segment)) => (segment.id.base_offset..segment.end_offset, u64::MAX),
                None => (log.end.log_start..log.end.end, UNSEGMENTED_BYTES_MAX),
            };
            let (mut records, mut bytes) = (log.records(logs, offsets.start), 0);
            self.next_offset = offsets.start;
            while let Some(read) = records.next_records().await? {
                self.next_offset = read.next_offset;
                bytes += u64::try_from(read.records.len()).unwrap_or(0);
                if read.next_offset >= offsets.end || bytes >= bytes_max {
                    break;
                }
            }
            self.debt += bytes;
        }
        self.debt = self.debt.saturating_sub(share);
        Ok(())
    }
}

impl Verification {
    /// What leaders should upload again.
    pub(super) fn take_damaged(&mut self) -> BTreeMap<TopicIdPartition, Offset> {
        take(&mut self.damaged)
    }

    /// Logs what is damaged.
    pub(super) async fn finds_damage(
        &mut self,
        backup: &Backup,
        newest: &RestorePoint,
        oldest: Option<RestorePoint>,
    ) -> bool {
        let point = oldest
            .filter(|_| self.checks_oldest)
            .unwrap_or_else(|| newest.clone());
        let (id, count) = (point.id, point.partitions.len());
        let random = || usize::try_from(random_id().as_fields().0).unwrap_or(0);
        let skipped = self
            .skipped
            .get_or_insert_with(random)
            .checked_rem(count)
            .unwrap_or(0);
        let keys = point.partitions.keys().cycle().skip(skipped);
        let keys: BTreeSet<_> = keys.take(PARTITIONS_MAX).copied().collect();
        let (mut sample, mut damaged) = (self.sample, BTreeMap::new());
        let checked = missing_records(backup, point, keys.clone(), &mut sample, &mut damaged).await;
        if id == newest.id {
            self.damaged = damaged;
        } else if !damaged.is_empty() {
            // The oldest one can stay damaged after a repair. So only the newest one shows whether to repair anything.
            let mut sample = self.sample;
            let _ = missing_records(backup, newest.clone(), keys, &mut sample, &mut self.damaged).await;
        }
        let problem = match checked {
            Ok(Some(problem)) => problem,
            Err(error) if error.is_unreadable() => error.to_string(),
            Ok(None) => {
                self.skipped = Some(skipped + if self.checks_oldest { PARTITIONS_MAX } else { 0 });
                self.checks_oldest = !self.checks_oldest;
                self.sample = RecordSample {
                    random: random(),
                    ..sample
                };
                return false;
            }
            Err(error) => {
                debug!(%error, "cannot verify a restore point now");
                return false;
            }
        };
        // The cleanup of another broker may have deleted the oldest one meanwhile.
        let has_expired = id != newest.id && backup.restore_point(id).await.is_err();
        if !has_expired {
            error!(time = rfc3339(id.time.0), %problem, "a restore point cannot be restored completely; run strom backup verify");
        }
        !has_expired
    }
}

/// Describes the first records that are missing, and adds those to `damaged` that another upload could replace.
async fn missing_records(
    backup: &Backup,
    point: RestorePoint,
    keys: BTreeSet<TopicIdPartition>,
    sample: &mut RecordSample,
    damaged: &mut BTreeMap<TopicIdPartition, Offset>,
) -> Result<Option<String>, BackupError> {
    let (_, metadata) = backup.metadata(point.metadata).await?;
    let logs = PartitionLogs::open(backup.clone(), point, keys.clone()).await?;
    let mut problem = None;
    for key in keys.iter().copied().filter(|key| logs.covers(*key)) {
        let log = logs.partition(key).await?;
        // Rules archive the oldest objects first.
        if let Some(error) = log.first_archived(&logs, 1).await? {
            return Err(error);
        }
        if let Some(offsets) = log.missing.first() {
            let topic = metadata.topic(key.topic_id).map_or("", |topic| &topic.name);
            let (first, last) = (offsets.start, offsets.end - 1);
            problem.get_or_insert_with(|| {
                format!("{topic}-{} lacks the offsets {first} to {last}", key.partition)
            });
            // Otherwise, only the manifest is unreadable, and the leader's next one replaces it.
            if log.damaged.is_empty() {
                damaged.insert(key, first);
            }
        }
        if problem.is_none()
            && let Err(error) = sample.read(&log, &logs, keys.len()).await
        {
            if error.is_damage() {
                damaged.insert(key, sample.next_offset);
            }
            return Err(error);
        }
    }
    Ok(problem)
}
