//! Handles recoveries of the cluster. Topics, reassignments and ISR changes that this broker has applied may be missing
//! afterwards, so it keeps the data that only it has.

use std::sync::atomic::Ordering;

use strom_grpc_client::MetadataChange;
use strom_metadata::{Image, LogReplacement};
use strom_replication::{Event, Removal, RoleKind};
use strom_types::TopicIdPartition;
use tracing::{error, warn};

use super::Partitions;

impl Partitions {
    /// Acknowledges and deletes nothing until the replicas have applied metadata of this timeline.
    pub fn promise(&self, timeline: u64) {
        self.context.lease().update(|exchange| {
            exchange.promise(timeline);
            if exchange.awaits_recovery() {
                self.context.expiry_clock().follow_recovery(true);
                self.trash.follow_recovery(true);
                self.pause_stray_deletion(true);
            }
        });
    }

    /// Call this after the replicas have applied `image`.
    pub(super) fn enter_timeline(&self, image: &Image) {
        self.timeline.fetch_max(image.index.timeline(), Ordering::Relaxed);
        self.context.lease().update(|exchange| {
            exchange.applied(image.index);
            self.context
                .expiry_clock()
                .follow_recovery(exchange.awaits_recovery());
        });
    }

    pub(super) fn begins_timeline(&self, image: &Image) -> bool {
        image.index.timeline() > self.timeline.load(Ordering::Relaxed)
    }

    /// Whether the next change may lack entries that this broker has seen. Then the directories must keep their strays
    /// before they store its position.
    pub fn may_have_lost_metadata(&self, change: &MetadataChange) -> bool {
        let MetadataChange { image, delta, .. } = change;
        let stored = self.dirs.all().iter().filter_map(|dir| dir.metadata_position());
        delta.lost.is_some() || self.begins_timeline(image) && !image.safeguards().lineage.has_all(stored)
    }

    /// Moves the kept logs to where nothing deletes them, so that the broker can work as usual again. Paused copies are
    /// among them, and begin again. After an error, the next metadata change continues.
    pub(super) fn archive_kept_logs(&self, image: &Image) {
        let (id, paused) = (self.config.broker_id, self.paused_copies(image));
        self.stop(&paused, Removal::Unassigned);
        for dir in self.dirs.all() {
            let mut kept = dir.partition_ids();
            kept.retain(|key| paused.contains(key) || !self.belongs_in(dir, image, *key));
            let mut damaged = dir.damaged().set_aside_logs();
            damaged.retain(|old| {
                matches!(
                    LogReplacement::of(image, old.id, id, old.epoch),
                    LogReplacement::Finished
                )
            });
            if let Err(error) = dir.archive_strays(&kept, &damaged) {
                warn!(%error, "cannot move the logs that are kept after a loss of metadata");
            }
        }
        self.unopened.lock().extend(paused);
        self.retry_unopened(image);
    }

    /// The incomplete copies of compacted logs that do not follow their leaders, because they would have to begin again.
    fn paused_copies(&self, image: &Image) -> Vec<TopicIdPartition> {
        let is_paused = |key: &TopicIdPartition| {
            let state = self.assigned(image, *key);
            state.is_some_and(|state| state.leader.is_some() && !state.may_lead(self.config.broker_id))
                && self.topic_config(image, key.topic_id).cleanup_policy.compact
        };
        let idle = self
            .all()
            .into_iter()
            .filter(|partition| partition.role() == RoleKind::Idle);
        idle.map(|partition| partition.key()).filter(is_paused).collect()
    }

    /// Keeps the logs of `gone` replicas, since their topics or assignments may be among the lost metadata. They are
    /// not deleted as stray logs after a restart either.
    pub(super) fn keep_lost_logs(&self, image: &Image, gone: &[TopicIdPartition]) {
        error!(
            logs = gone.len(),
            "the controllers have lost metadata; logs that no longer belong to a partition are kept"
        );
        let mut unopened = self.unopened.lock();
        unopened.retain(|key| self.assigned(image, *key).is_some());
    }

    /// Sets the logs of replicas aside that were taken from this broker. The end of their move may be among the lost
    /// metadata, so that a cancellation removes the only copy. Or the new replicas are on lost brokers.
    pub(super) fn keep_moved_logs(&self, image: &Image, keys: &[TopicIdPartition]) {
        if self.dirs.keeps_strays() {
            // A directory that was added later would delete them.
            self.dirs.keep_strays();
        } else {
            // The sweep at the end of this change decides which ones may be deleted.
            self.pause_stray_deletion(true);
        }
        for dir in self.dirs.online() {
            let here: Vec<_> = keys.iter().copied().filter(|key| dir.holds(*key)).collect();
            if !here.is_empty()
                && let Err(error) = dir.set_aside(&here, self.stray_delay(image))
            {
                error!(%error, logs = here.len(), "cannot set logs aside; they are kept");
            }
        }
    }

    /// Takes replicas out of service that the recovered metadata wrongly lists as in sync. They are reported as
    /// damaged, so another replica leads and these are fetched again.
    pub(super) fn stop_overrated_replicas(&self, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
        for key in delta.overrated_replicas(image, self.config.broker_id) {
            let Some(state) = image.partition(key) else {
                continue;
            };
            warn!(partition = %key, "the recovered metadata lists a replica as in sync that was not; it stays out of service");
            self.context.damaged_logs().add(key, state.leader_epoch);
            if let Some(partition) = self.get(key) {
                partition.step(Event::LogFailed);
            }
        }
    }
}
