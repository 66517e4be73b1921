//! After each cleanup, checks that some partitions of a restore point could be restored. It reads no records.

use std::collections::BTreeSet;

use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, BackupError, PartitionLogs};
use strom_tasks::random_id;
use strom_types::TopicIdPartition;
use strom_types::datetime::rfc3339;
use tracing::{debug, error};

/// Partitions in one check. Each costs a listing, a manifest and one byte of a segment.
const PARTITIONS_MAX: usize = 100;

/// Checks the newest and the oldest restore point in turn. A check that has failed is repeated first.
#[derive(Default)]
pub(super) struct Verification {
    checks_oldest: bool,
    /// The number of partitions to skip. At first, it is random, because the writer may change often.
    skipped: Option<usize>,
}

impl Verification {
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
        let keys = keys.take(PARTITIONS_MAX).copied().collect();
        let problem = match missing_records(backup, point, keys).await {
            Ok(Some(problem)) => problem,
            Err(error) if error.is_unreadable() => error.to_string(),
            Ok(None) => {
                self.skipped = Some(skipped + if self.checks_oldest { PARTITIONS_MAX } else { 0 });
                self.checks_oldest = !self.checks_oldest;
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

/// Describes the first records that are missing.
async fn missing_records(
    backup: &Backup,
    point: RestorePoint,
    keys: BTreeSet<TopicIdPartition>,
) -> Result<Option<String>, BackupError> {
    let (_, metadata) = backup.metadata(point.metadata).await?;
    let logs = PartitionLogs::open(backup.clone(), point, keys.clone()).await?;
    for key in keys.into_iter().filter(|key| logs.covers(*key)) {
        let log = logs.partition(key).await?;
        // Rules archive the oldest objects first.
        if let Some(error) = log.first_archived(&logs, 1).await? {
            return Err(error);
        }
        if let Some(offsets) = log.missing.first() {
            let topic = metadata.topic(key.topic_id).map_or("", |topic| &topic.name);
            let (first, last) = (offsets.start, offsets.end - 1);
            return Ok(Some(format!(
                "{topic}-{} lacks the offsets {first} to {last}",
                key.partition
            )));
        }
    }
    Ok(None)
}
