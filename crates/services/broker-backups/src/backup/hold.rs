//! The moment of a restore point: high watermarks stand still, and the ends of all led partitions are noted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_metadata::restore_point_hold_max;
use strom_object_store::Access;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_tasks::join;
use strom_types::{MetadataOffset, Mono, TopicId, TopicIdPartition};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Backup;
use super::error::BackupError;
use super::held_partition::HeldPartition;

/// High watermarks go on after this many times the wait of the controllers, whatever happens.
const HOLD_FACTOR: u32 = 2;
/// Partitions whose high watermarks go on at a time.
const TICKS_PER_TURN: usize = 1_024;

/// The partitions that this broker led when the high watermarks stood still.
pub(super) struct HeldPartitions {
    hold: u64,
    since: Mono,
    pub(super) partitions: BTreeMap<TopicIdPartition, HeldPartition>,
}

/// The topics whose deletion waits for a transaction. Logs whose transactions are unknown are read for the next hold.
fn delayed_deletions(partitions: &BTreeMap<TopicIdPartition, HeldPartition>) -> BTreeSet<TopicId> {
    let delaying = partitions.iter().filter(|(_, held)| held.end.delays_deletion);
    let (topics, logs): (BTreeSet<_>, Vec<_>) = delaying
        .map(|(key, held)| (key.topic_id, held.partition.log()))
        .unzip();
    if !logs.is_empty() {
        spawn_blocking(move || {
            for log in logs {
                // A log that cannot be read keeps delaying the deletion.
                let _ = log.preload();
            }
        });
    }
    topics
}

impl Backup {
    /// Does the work of a hold that needs no pause, and fails if the hold would.
    pub(super) async fn prepare_hold(&self, prepare: v1::PrepareHold) -> Result<(), BackupError> {
        self.check_store_for_hold()?;
        self.wait_for_hold(prepare.metadata_index, prepare.hold_max_ms)
            .await?;
        let inner = self.inner.clone();
        join(spawn_blocking(move || inner.led.lock().update(&(inner.images)()))).await;
        Ok(())
    }

    fn check_store_for_hold(&self) -> Result<(), BackupError> {
        let store = self.store()?;
        self.check_first_point(store)?;
        // The record of another restore point would hide that the store has later ones than the metadata.
        match store.storage.store.access() {
            Access::Granted => Ok(()),
            Access::Undecided => Err(BackupError::StoreUnchecked),
            Access::ReadOnly(error) | Access::Refused(error) => Err(error.into()),
        }
    }

    /// Waits until the partitions have applied the metadata of a hold. Returns how long the controller waits.
    async fn wait_for_hold(&self, metadata_index: u64, hold_max_ms: u32) -> Result<Duration, BackupError> {
        let index = MetadataOffset(metadata_index);
        let mut applied = self.inner.broker.applied().subscribe();
        let asked = Duration::from_millis(hold_max_ms.into());
        let hold_max = restore_point_hold_max(&(self.inner.images)(), asked);
        // So that the controller learns the cause.
        let reached = timeout(hold_max * 4 / 5, applied.wait_for(|applied| *applied >= index)).await;
        if !reached.is_ok_and(|reached| reached.is_ok()) {
            return Err(BackupError::MetadataBehind);
        }
        // A config of this broker alone may have changed. Its logs would then count as empty.
        match self.usage().is_enabled {
            true => Ok(hold_max),
            false => Err(BackupError::Disabled),
        }
    }

    /// Stops the high watermarks. Returns the report for the controller. It does not rely on a preparation, because older
    /// controllers request none.
    pub(super) async fn hold(
        &self,
        hold: u64,
        begin: v1::BeginHold,
    ) -> Result<v1::HighWatermarksHeld, BackupError> {
        self.check_store_for_hold()?;
        self.begin_hold(&begin);
        let hold_max = self
            .wait_for_hold(begin.metadata_index, begin.hold_max_ms)
            .await?;
        let (context, image) = (self.inner.broker.context(), (self.inner.images)());
        let since = self.inner.broker.clock().mono();
        context.pause_high_watermarks(hold_max.saturating_mul(HOLD_FACTOR));
        let (inner, partitions) = (self.inner.clone(), self.inner.broker.partitions().clone());
        let note_ends = move || -> BTreeMap<TopicIdPartition, HeldPartition> {
            let mut led = inner.led.lock();
            led.update(&image);
            let held = led.keys().filter_map(|key| {
                let partition = partitions.get(key)?;
                let end = partition.held_end()?;
                Some((
                    key,
                    HeldPartition {
                        partition,
                        end,
                        lost_object: None,
                    },
                ))
            });
            held.collect()
        };
        let partitions = join(spawn_blocking(note_ends)).await;
        let in_transaction = delayed_deletions(&partitions);
        let oldest = context.backup_needs().read().oldest().map(Into::into);
        let mut state = self.inner.state.lock();
        let has_changes = partitions.iter().any(|(key, held)| {
            let retention = || held.partition.tombstone_retention();
            state.participant.has_changed(*key, &held.end.log, retention)
        });
        state.held = Some(HeldPartitions {
            hold,
            since,
            partitions,
        });
        Ok(v1::HighWatermarksHeld {
            has_changes,
            oldest,
            open_transaction_topic_ids: in_transaction.into_iter().map(topic_id_bytes).collect(),
        })
    }

    /// The last restore point is stored or given up.
    fn begin_hold(&self, begin: &v1::BeginHold) {
        // Both need the cleanup's lock. The rarer one comes first.
        if let Some(stored) = begin.stored {
            self.recheck_damage_if_due(stored.into());
        }
        if let Some(oldest) = begin.oldest {
            self.follow_cleanup(oldest.into());
        }
        self.abort_upload();
        self.inner
            .state
            .lock()
            .participant
            .begin_hold(begin.stored.map(Into::into));
    }

    pub(super) fn abort_upload(&self) {
        if let Some(upload) = self.inner.state.lock().upload.take() {
            upload.abort();
        }
    }

    /// Lets the high watermarks go on. Returns the partitions of this hold if they stood still until now.
    pub(super) async fn release(&self, hold: u64) -> Option<HeldPartitions> {
        let held = {
            let mut state = self.inner.state.lock();
            state.held.take_if(|held| held.hold == hold)?
        };
        let context = self.inner.broker.context();
        let was_held = context.resume_high_watermarks();
        let broker = self.inner.broker.clone();
        // Acknowledgements wait for this.
        join(spawn_blocking(move || {
            loop {
                let at = &broker.context().now_with_lease();
                let due = broker.context().tick_queue().take_due(at, TICKS_PER_TURN);
                if due.is_empty() {
                    return;
                }
                let due = due.into_iter().filter_map(|key| broker.partitions().get(key));
                due.for_each(|partition| partition.tick());
            }
        }))
        .await;
        let now = self.inner.broker.clock().mono();
        self.inner.broker.metrics().held(now.since(held.since));
        was_held.then_some(held)
    }
}
