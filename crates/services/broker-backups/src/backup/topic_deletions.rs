//! Checks that the objects of a topic exist before a restore point completes the topic's deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_backup::RestorePoint;
use strom_backup_reader::PartitionLogs;
use strom_metadata::Image;
use strom_proto::v1;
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

/// Forgets all partitions but `keys`, and returns those that need a check.
fn take_due(
    checks: &mut DeletionChecks,
    point: &RestorePoint,
    keys: &BTreeSet<TopicIdPartition>,
) -> Vec<TopicIdPartition> {
    checks.retain(|key, _| keys.contains(key));
    let is_due = |key: &TopicIdPartition| {
        checks.get(key).is_none_or(|check| {
            let has_changed = check.found_end.is_some() && check.found_end != end_of(point, *key);
            has_changed || check.next_at <= Instant::now()
        })
    };
    keys.iter().copied().filter(is_due).collect()
}

impl Backup {
    /// The report on a stored restore point. It postpones the deletions of topics whose records were not all found.
    pub(super) async fn checked_report(
        &self,
        store: &BackupStore,
        point: &Arc<RestorePoint>,
        image: &Image,
    ) -> v1::RestorePointStored {
        let mut keys = BTreeSet::new();
        for (key, log) in &point.partitions {
            if image.is_deletion_pending(key.topic_id) && !log.is_outdated && log.log_start < log.end {
                keys.insert(*key);
            }
        }
        let due = take_due(&mut self.inner.state.lock().deletion_checks, point, &keys);
        if !due.is_empty()
            && let Ok(running) = self.inner.deletion_check.clone().try_lock_owned()
        {
            let (this, reader, point) = (self.clone(), store.reader(), point.clone());
            let task = store.runtime.spawn(async move {
                this.check_deletions(&reader, &point, due).await;
                drop(running);
            });
            let _ = timeout(WAIT_MAX, task).await;
        }
        let checks = &self.inner.state.lock().deletion_checks;
        keys.retain(|key| {
            checks
                .get(key)
                .is_none_or(|check| check.found_end != end_of(point, *key))
        });
        // A check that is merely slow is no reason for a finding.
        let mut failed = keys.clone();
        failed.retain(|key| checks.get(key).is_some_and(|check| check.found_end.is_none()));
        let report = |mut keys: BTreeSet<_>| {
            keys.extend(point.outdated());
            image.stored_report(keys.into_iter())
        };
        v1::RestorePointStored {
            postponed: report(failed).postponed,
            ..report(keys)
        }
    }

    async fn check_deletions(
        &self,
        reader: &strom_backup_reader::Backup,
        point: &RestorePoint,
        due: Vec<TopicIdPartition>,
    ) {
        let mut first_missing = BTreeMap::new();
        let search = PartitionLogs::find_each(reader, point, due.clone().into(), |log| match log {
            Ok(log) => _ = first_missing.insert(log.partition, log.missing.first().map(|gap| gap.start)),
            Err(error) => debug!(%error, "cannot check a partition before its deletion"),
        });
        if let Err(error) = search.await {
            debug!(%error, "cannot check topics before their deletion");
        }
        let (now, mut state) = (Instant::now(), self.inner.state.lock());
        for key in due {
            let check = state.deletion_checks.entry(key).or_insert(DeletionCheck {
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
                    state.damaged.insert(key, offset);
                }
                _ => {}
            }
        }
    }
}
