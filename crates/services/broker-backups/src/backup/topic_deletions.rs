//! Checks that the objects of a topic exist before a restore point completes the topic's deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_backup::RestorePoint;
use strom_backup_reader::PartitionLogs;
use strom_metadata::Image;
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};
use tokio::time::{Instant, timeout};
use tracing::{debug, error};

use super::{Backup, BackupStore};

/// A longer check continues in the background, and counts for a later restore point.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The result of a check counts for at most this time.
const RESULT_AGE_MAX: Duration = Duration::from_secs(300);
/// A failed check is repeated after this fraction of the time since the first check.
const PAUSE_FRACTION: u32 = 4;
/// A leader gets this time for a repair. Another request would make it begin again.
const REPAIR_PAUSE: Duration = Duration::from_secs(60);

pub(super) type DeletionChecks = BTreeMap<TopicIdPartition, DeletionCheck>;

pub(super) struct DeletionCheck {
    /// All records were found up to here.
    found_end: Option<(Offset, LeaderEpoch)>,
    first_at: Instant,
    next_at: Instant,
    next_repair_at: Instant,
}

fn end_of(point: &RestorePoint, key: TopicIdPartition) -> Option<(Offset, LeaderEpoch)> {
    point.partitions.get(&key).map(|log| (log.end, log.last_epoch))
}

impl Backup {
    /// The partitions with a pending deletion whose records were not all found in the object store.
    pub(super) async fn unconfirmed_deletions(
        &self,
        store: &BackupStore,
        point: &Arc<RestorePoint>,
        image: &Image,
    ) -> BTreeSet<TopicIdPartition> {
        let mut keys = BTreeSet::new();
        for (key, log) in &point.partitions {
            if image.is_deletion_pending(key.topic_id) && !log.is_outdated && log.log_start < log.end {
                keys.insert(*key);
            }
        }
        let Ok(mut checks) = self.inner.deletions.clone().try_lock_owned() else {
            return keys;
        };
        checks.retain(|key, _| keys.contains(key));
        if keys.is_empty() {
            return keys;
        }
        let (this, reader, point, mut left) = (self.clone(), store.reader(), point.clone(), keys.clone());
        let task = store.runtime.spawn(async move {
            this.check_deletions(&reader, &point, &left, &mut checks).await;
            left.retain(|key| {
                checks
                    .get(key)
                    .is_none_or(|check| check.found_end != end_of(&point, *key))
            });
            left
        });
        timeout(WAIT_MAX, task)
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or(keys)
    }

    async fn check_deletions(
        &self,
        reader: &strom_backup_reader::Backup,
        point: &RestorePoint,
        keys: &BTreeSet<TopicIdPartition>,
        checks: &mut DeletionChecks,
    ) {
        let (mut due, mut first_missing) = (Vec::from_iter(keys.clone()), BTreeMap::new());
        due.retain(|key| {
            checks.get(key).is_none_or(|check| {
                let has_changed = check.found_end.is_some() && check.found_end != end_of(point, *key);
                has_changed || check.next_at <= Instant::now()
            })
        });
        let search = PartitionLogs::find_each(reader, point, due.clone().into(), |log| match log {
            Ok(log) => _ = first_missing.insert(log.partition, log.missing.first().map(|gap| gap.start)),
            Err(error) => debug!(%error, "cannot check a partition before its deletion"),
        });
        if let Err(error) = search.await {
            debug!(%error, "cannot check topics before their deletion");
        }
        let now = Instant::now();
        for key in due {
            let check = checks.entry(key).or_insert(DeletionCheck {
                found_end: None,
                first_at: now,
                next_at: now,
                next_repair_at: now,
            });
            check.found_end = None;
            check.next_at = now + RESULT_AGE_MAX.min(check.first_at.elapsed() / PAUSE_FRACTION);
            match first_missing.remove(&key) {
                Some(None) => (check.found_end, check.next_at) = (end_of(point, key), now + RESULT_AGE_MAX),
                Some(Some(offset)) if check.next_repair_at <= now => {
                    error!(partition = %key, offset, "a restore point cannot be restored completely, so the deletion of a topic waits");
                    check.next_repair_at = now + REPAIR_PAUSE;
                    self.inner.state.lock().damaged.insert(key, offset);
                }
                _ => {}
            }
        }
    }
}
