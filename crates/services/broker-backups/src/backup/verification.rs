//! After each cleanup, checks that some partitions of a restore point could be restored, and reads a share of their
//! records.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::ops::Range;

use strom_backup::{RestorePoint, RestorePointId};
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

/// Checks the newest and the oldest restore point in turn, and then moves on to the next partitions. Known damage is
/// checked in addition.
#[derive(Default)]
pub(super) struct Verification {
    checks_oldest: bool,
    /// The number of partitions to skip. At first, it is random, because the writer may change often.
    skipped: Option<usize>,
    sample: RecordSample,
    oldest: RestorePointDamage,
    newest: RestorePointDamage,
}

/// The damage of the oldest or the newest restore point. It counts until a check finds that it is gone.
#[derive(Clone, Default)]
struct RestorePointDamage {
    /// The restore point that was checked last.
    id: Option<RestorePointId>,
    /// Why no partition can be restored.
    problem: Option<String>,
    partitions: BTreeMap<TopicIdPartition, PartitionDamage>,
    /// The first records that the last check has missed, if another upload could replace them.
    replaceable: BTreeMap<TopicIdPartition, Offset>,
}

#[derive(Clone)]
struct PartitionDamage {
    problem: String,
    /// The rest of the read that has failed, if any.
    unread: Range<Offset>,
}

/// Decides which records are read. Only whole segments can be, so it reads one whenever the checks have earned some bytes.
#[derive(Default)]
struct RecordSample {
    /// Bytes that were read beyond the share.
    debt: u64,
    /// Chooses the segments.
    random: usize,
}

impl RecordSample {
    /// Fails if a batch is damaged, and sets `unread` to the rest. `partitions` is their number in this check.
    async fn read(
        &mut self,
        log: &PartitionLog,
        logs: &PartitionLogs,
        partitions: usize,
        unread: &mut Range<Offset>,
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
            *unread = offsets;
            read_offsets(log, logs, unread, bytes_max, &mut self.debt).await?;
        }
        self.debt = self.debt.saturating_sub(share);
        Ok(())
    }
}

/// Removes from `unread` what it has read, and adds the bytes to `debt`, also if it fails later.
async fn read_offsets(
    log: &PartitionLog,
    logs: &PartitionLogs,
    unread: &mut Range<Offset>,
    bytes_max: u64,
    debt: &mut u64,
) -> Result<(), BackupError> {
    let (mut records, debt_max) = (log.records(logs, unread.start), debt.saturating_add(bytes_max));
    while unread.start < unread.end && *debt < debt_max {
        let Some(read) = records.next_records().await? else {
            break;
        };
        unread.start = read.next_offset;
        *debt += u64::try_from(read.records.len()).unwrap_or(0);
    }
    Ok(())
}

/// The partitions of one check. After the last one, they continue with the first.
fn window_of<T>(partitions: &BTreeMap<TopicIdPartition, T>, skipped: usize) -> BTreeSet<TopicIdPartition> {
    let skipped = skipped.checked_rem(partitions.len()).unwrap_or(0);
    let keys = partitions.keys().cycle().skip(skipped);
    keys.take(PARTITIONS_MAX).copied().collect()
}

/// A listing may lack the oldest restore point, so it counts only if the `known` one has been deleted.
async fn read_oldest(
    backup: &Backup,
    known: Option<RestorePointId>,
) -> Result<Option<RestorePoint>, BackupError> {
    if let Some(id) = known {
        match backup.restore_point(id).await {
            Err(error) if error.is_not_found() => {}
            read => return read.map(Some),
        }
    }
    match backup.restore_points().await?.first() {
        Some((id, _)) => backup.restore_point(*id).await.map(Some),
        None => Ok(None),
    }
}

fn random() -> usize {
    usize::try_from(random_id().as_fields().0).unwrap_or(0)
}

impl Verification {
    /// What leaders should upload again. The oldest restore point can stay damaged after a repair, so only the newest
    /// one counts.
    pub(super) fn take_damaged(&mut self) -> BTreeMap<TopicIdPartition, Offset> {
        take(&mut self.newest.replaceable)
    }

    /// Names the damaged restore points, but no topics, which ACLs may hide from the reader.
    pub(super) fn describe_damage(&self) -> Option<String> {
        let damaged = [&self.oldest, &self.newest]
            .into_iter()
            .filter(|known| known.first_problem().is_some());
        let times = Vec::from_iter(damaged.filter_map(RestorePointDamage::time)).join(" and in that of ");
        (!times.is_empty()).then(|| format!("objects are missing or damaged in the restore point of {times}"))
    }

    /// Logs what is damaged.
    pub(super) async fn finds_damage(
        &mut self,
        backup: &Backup,
        newest: &RestorePoint,
        oldest: Option<RestorePoint>,
    ) -> bool {
        let skipped = *self.skipped.get_or_insert_with(random);
        let mut turn = Some(skipped);
        if let Some(oldest) = &oldest {
            let own_turn = if self.checks_oldest { turn.take() } else { None };
            self.check_oldest(backup, oldest, own_turn).await;
        }
        self.newest.check(backup, newest, turn, &mut self.sample).await;
        self.skipped = Some(skipped.wrapping_add(if self.checks_oldest { PARTITIONS_MAX } else { 0 }));
        self.checks_oldest = !self.checks_oldest;
        self.sample.random = random();
        let mut is_damaged = false;
        for known in [&self.newest, &self.oldest] {
            if let Some(problem) = known.first_problem() {
                error!(time = known.time(), %problem, "a restore point cannot be restored completely; run strom backup verify");
                is_damaged = true;
            }
        }
        is_damaged
    }

    /// Checks only the known damage. A cleanup may have deleted the oldest restore point, whose successor usually needs the
    /// same objects.
    pub(super) async fn recheck(
        &mut self,
        backup: &Backup,
        newest: RestorePointId,
        oldest: Option<RestorePointId>,
    ) -> Result<(), BackupError> {
        let newest = backup.restore_point(newest).await?;
        self.newest.check(backup, &newest, None, &mut self.sample).await;
        if self.oldest.first_problem().is_some()
            && let Some(oldest) = read_oldest(backup, oldest).await?
        {
            self.check_oldest(backup, &oldest, None).await;
        }
        Ok(())
    }

    async fn check_oldest(&mut self, backup: &Backup, oldest: &RestorePoint, skipped: Option<usize>) {
        let mut known = self.oldest.clone();
        known.check(backup, oldest, skipped, &mut self.sample).await;
        // The cleanup of another broker may have deleted it meanwhile.
        if known.first_problem().is_some() && backup.restore_point(oldest.id).await.is_err() {
            return;
        }
        // The newest restore point may need the same objects.
        for (key, damage) in &known.partitions {
            if !self.oldest.partitions.contains_key(key) {
                self.newest
                    .partitions
                    .entry(*key)
                    .or_insert_with(|| damage.clone());
            }
        }
        self.oldest = known;
    }
}

impl RestorePointDamage {
    fn time(&self) -> Option<String> {
        self.id.map(|id| rfc3339(id.time.0))
    }

    fn first_problem(&self) -> Option<&String> {
        let first = self.partitions.values().next();
        self.problem.as_ref().or(first.map(|damage| &damage.problem))
    }

    /// Checks damaged partitions again. With `skipped`, it also checks the partitions that follow this number.
    async fn check(
        &mut self,
        backup: &Backup,
        point: &RestorePoint,
        skipped: Option<usize>,
        sample: &mut RecordSample,
    ) {
        self.id = Some(point.id);
        self.replaceable.clear();
        let window = match skipped {
            Some(skipped) => window_of(&point.partitions, skipped),
            None if self.first_problem().is_some() => BTreeSet::new(),
            None => return,
        };
        match self.check_partitions(backup, point, &window, sample).await {
            Ok(()) => self.problem = None,
            Err(error) if error.is_unreadable() => self.problem = Some(error.to_string()),
            Err(error) => debug!(%error, "cannot verify a restore point now"),
        }
    }

    async fn check_partitions(
        &mut self,
        backup: &Backup,
        point: &RestorePoint,
        window: &BTreeSet<TopicIdPartition>,
        sample: &mut RecordSample,
    ) -> Result<(), BackupError> {
        let mut keys = window_of(&self.partitions, random());
        keys.extend(window);
        let (_, metadata) = backup.metadata(point.metadata).await?;
        let logs = PartitionLogs::open(backup.clone(), point.clone(), keys.clone()).await?;
        keys.retain(|key| logs.covers(*key));
        for key in keys {
            let log = logs.partition(key).await?;
            let mut unread = self
                .partitions
                .get(&key)
                .map(|damage| damage.unread.clone())
                .unwrap_or_default();
            // Rules archive the oldest objects first.
            let problem = if let Some(error) = log.first_archived(&logs, 1).await? {
                error.to_string()
            } else if let Some(offsets) = log.missing.first() {
                let topic = metadata.topic(key.topic_id).map_or("", |topic| &topic.name);
                let (first, last) = (offsets.start, offsets.end - 1);
                // Otherwise, only the manifest is unreadable, and the leader's next one replaces it.
                if log.damaged.is_empty() {
                    self.replaceable.insert(key, first);
                }
                format!("{topic}-{} lacks the offsets {first} to {last}", key.partition)
            } else {
                let mut read =
                    read_offsets(&log, &logs, &mut unread, UNSEGMENTED_BYTES_MAX, &mut sample.debt).await;
                if read.is_ok() && window.contains(&key) {
                    read = sample.read(&log, &logs, window.len(), &mut unread).await;
                }
                let Err(error) = read else {
                    self.partitions.remove(&key);
                    continue;
                };
                if error.is_damage() {
                    self.replaceable.insert(key, unread.start);
                } else if !error.is_unreadable() {
                    return Err(error);
                }
                error.to_string()
            };
            self.partitions.insert(key, PartitionDamage { problem, unread });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use strom_backup::{BackupFolder, BackupObjectId, MetadataCopy, PartitionEnd, RestorePointId};
    use strom_object_store::ObjectStore;
    use strom_types::{MetadataOffset, TopicId, WallMs};

    use super::*;

    /// Writes a restore point with 300 partitions. The damaged ones have records that the backup lacks.
    async fn write_point(backup: &Backup, index: u64, damaged: &[i32]) -> RestorePoint {
        let (index, folder) = (MetadataOffset(index), BackupFolder::new("c"));
        let partition = |number: i32| {
            let mut end = PartitionEnd::empty(0);
            if damaged.contains(&number) {
                (end.end, end.first_increment) = (5, Some(index));
            }
            (TopicIdPartition::new(TopicId::from_bytes([7; 16]), number), end)
        };
        let point = RestorePoint {
            position: None,
            id: RestorePointId {
                index,
                time: WallMs(1_000),
                previous_until: None,
            },
            metadata: MetadataOffset(1),
            interval: Duration::from_secs(1),
            partitions: (0..300).map(partition).collect(),
            kept_increments: Vec::new(),
            incomplete_times: strom_backup::IncompleteTimes::default(),
            earlier_intervals: strom_backup::EarlierIntervals::default(),
            previous: None,
        };
        let metadata = MetadataCopy {
            recovery_records: Vec::new(),
            index: point.metadata,
            records: Vec::new(),
        };
        let name = folder.name(BackupObjectId::Metadata(point.metadata));
        backup.store().put(&name, metadata.encode().into()).await.unwrap();
        let name = folder.name(point.id.into());
        backup.store().put(&name, point.encode().into()).await.unwrap();
        point
    }

    #[tokio::test]
    async fn lasting_damage_is_reported_while_the_checks_move_on() {
        let backup = Backup::new(ObjectStore::in_memory(), "c");
        let oldest = write_point(&backup, 2, &[0]).await;
        let newest = write_point(&backup, 3, &[0, 250]).await;
        let mut checks = Verification {
            skipped: Some(0),
            ..Verification::default()
        };
        for _ in 0..5 {
            assert!(checks.finds_damage(&backup, &newest, Some(oldest.clone())).await);
        }
        assert!(checks.describe_damage().unwrap().contains("1970-01-01T00:00:01"));
        let damaged = checks.take_damaged().into_keys().map(|key| key.partition);
        assert_eq!(Vec::from_iter(damaged), [0, 250]);

        let repaired = write_point(&backup, 4, &[]).await;
        for oldest in [Some(oldest), None] {
            assert!(checks.finds_damage(&backup, &repaired, oldest).await);
            assert!(checks.take_damaged().is_empty());
        }
        assert!(
            !checks
                .finds_damage(&backup, &repaired, Some(repaired.clone()))
                .await
        );
        assert_eq!(checks.describe_damage(), None);
    }

    /// Has found that the only restore point is damaged.
    async fn with_damage(backup: &Backup) -> (Verification, RestorePointId) {
        let damaged = write_point(backup, 2, &[0]).await;
        let mut checks = Verification {
            skipped: Some(0),
            checks_oldest: true,
            ..Verification::default()
        };
        assert!(checks.finds_damage(backup, &damaged, Some(damaged.clone())).await);
        (checks, damaged.id)
    }

    #[tokio::test]
    async fn a_recheck_ends_the_report_only_if_the_damage_is_gone() {
        let backup = Backup::new(ObjectStore::in_memory(), "c");
        let (mut checks, damaged) = with_damage(&backup).await;
        let intact = write_point(&backup, 3, &[]).await.id;
        for newest in [damaged, intact] {
            checks.recheck(&backup, newest, Some(damaged)).await.unwrap();
            assert!(checks.describe_damage().is_some());
        }
        // A listing that begins with another restore point does not count.
        write_point(&backup, 1, &[]).await;
        checks.recheck(&backup, intact, Some(damaged)).await.unwrap();
        assert!(checks.describe_damage().is_some());
        // The same restore point, as a right listing shows it.
        write_point(&backup, 2, &[]).await;
        checks.recheck(&backup, intact, Some(damaged)).await.unwrap();
        assert_eq!(checks.describe_damage(), None);
    }

    #[tokio::test]
    async fn the_damage_of_a_deleted_restore_point_remains_only_if_its_successor_has_it() {
        for damaged in [&[0][..], &[]] {
            let [before, after] = [(); 2].map(|()| Backup::new(ObjectStore::in_memory(), "c"));
            let (mut checks, deleted) = with_damage(&before).await;
            write_point(&after, 3, damaged).await;
            let intact = write_point(&after, 4, &[]).await.id;
            checks.recheck(&after, intact, Some(deleted)).await.unwrap();
            assert_eq!(checks.describe_damage().is_none(), damaged.is_empty());
        }
    }
}
