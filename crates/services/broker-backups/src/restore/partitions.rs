//! Finds the partitions that this broker has to restore, and starts jobs for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;
use strom_metadata::{Image, restoring_broker};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::cluster::CLUSTER;
use super::job::{Attempts, PendingPartition, RestoreJob};
use super::older_copies::CheckedCopies;
use super::{RETRY_PAUSE, Restores};

const LOOK_INTERVAL: Duration = Duration::from_millis(100);

impl Restores {
    /// Runs until the broker stops.
    pub(super) async fn restore_partitions(&self) {
        let mut applied = self.broker.applied().subscribe();
        let attempts = Arc::new(Mutex::new(Attempts::default()));
        let mut jobs = JoinSet::new();
        let mut copies = CheckedCopies::default();
        loop {
            let image = self.broker.metadata().image();
            let mut has_failed = false;
            if !is_incomplete(&image) {
                for partitions in self.due(&image, &attempts) {
                    jobs.spawn(RestoreJob::new(self.clone(), attempts.clone()).run(partitions));
                }
                has_failed = self.check_older_copies(&image, &mut copies).await;
            }
            // One look for many changes.
            sleep(LOOK_INTERVAL).await;
            let has_more = has_failed || !self.broker.partitions().restoring().is_empty();
            if !has_more {
                // The topics were deleted, or other brokers have restored them.
                self.progress().keep_only(CLUSTER);
                copies.forget_decisions();
            }
            tokio::select! {
                changed = applied.changed() => if changed.is_err() { return },
                Some(_) = jobs.join_next() => {}
                () = sleep(RETRY_PAUSE), if has_more => {}
            }
        }
    }

    /// The partitions to begin with now, grouped by restore point. Those from the trash form one group.
    fn due(&self, image: &Image, attempts: &Mutex<Attempts>) -> Vec<Vec<PendingPartition>> {
        let own = self
            .broker
            .partitions()
            .restoring()
            .into_iter()
            .filter_map(|key| {
                let is_own = restoring_broker(image, key) == Some(self.broker.id());
                let restore = image.topic_restore(key.topic_id).filter(|_| is_own)?.clone();
                Some(PendingPartition { key, restore })
            });
        let own: Vec<PendingPartition> = own.collect();
        self.progress().set_partitions(own.len());
        self.progress().set_from_trash(
            own.iter()
                .filter(|pending| pending.restore.trash.is_some())
                .count(),
        );
        let mut attempts = attempts.lock();
        let mut groups: BTreeMap<_, Vec<PendingPartition>> = BTreeMap::new();
        attempts.end_pauses();
        for pending in own {
            if attempts.begin(pending.key, pending.restore.allow_missing) {
                let origin = &pending.restore.origin;
                let point = pending
                    .restore
                    .trash
                    .is_none()
                    .then(|| (origin.cluster_id.clone(), origin.index));
                groups.entry(point).or_default().push(pending);
            }
        }
        groups.into_values().collect()
    }
}

/// Whether more topics of the same restore point follow. They are restored together.
fn is_incomplete(image: &Image) -> bool {
    image
        .restored_cluster()
        .is_some_and(|restored| !restored.is_complete)
}
