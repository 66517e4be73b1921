//! Confirms that the object store still has a partition's records, right before retention deletes their local copies.
//! From feature level 10 on, another broker must find them, too.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::Partition;
use strom_remote_log::{ManifestId, ManifestSearch, ObjectId, RemoteMode};
use strom_types::{BrokerId, WallMs};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::error;

use super::RemoteLogs;
use super::requests::RequestSender;

/// The retention of other partitions waits at most this long for the object store.
const CONFIRMATION_MAX: Duration = Duration::from_secs(10);

impl RemoteLogs {
    /// Leaves out the partitions that would delete local copies of records which the store may have lost.
    pub(crate) async fn confirm_copies(
        &self,
        partitions: Vec<Arc<Partition>>,
        now: WallMs,
    ) -> Vec<Arc<Partition>> {
        let split = spawn_blocking(move || -> (Vec<Arc<Partition>>, Vec<Arc<Partition>>) {
            // Retention reports the error itself.
            partitions
                .into_iter()
                .partition(|one| one.has_expired_copies(now).unwrap_or(true))
        });
        let (due, mut others) = split.await.unwrap_or_default();
        if let Some(runtime) = self.inner.runtime.get() {
            let checks: Vec<_> = due
                .into_iter()
                .map(|one| runtime.spawn(self.clone().confirm_partition(one)))
                .collect();
            for check in checks {
                others.extend(check.await.ok().flatten());
            }
        }
        others
    }

    async fn confirm_partition(self, partition: Arc<Partition>) -> Option<Arc<Partition>> {
        let leader_epoch = partition.remote().leader_epoch()?;
        let sender = RequestSender {
            logs: self.clone(),
            partition,
            leader_epoch,
        };
        let confirm = async {
            let _permit = self.inner.requests.acquire().await;
            sender.confirm_copies().await
        };
        timeout(CONFIRMATION_MAX, confirm).await.ok()??;
        Some(sender.partition)
    }
}

impl RequestSender {
    /// `None` if no local copy may be deleted now.
    async fn confirm_copies(&self) -> Option<()> {
        let (remote, key) = (self.partition.remote(), self.partition.key());
        let (is_needed, end, newest, before) = remote.change(self.leader_epoch, |led| {
            let newest = led.log.newest_objects().iter().find_map(|object| match object {
                ObjectId::Manifest(id) => Some(*id),
                ObjectId::Segment(_) => None,
            });
            let is_needed = led.config.has_witness && led.config.mode == RemoteMode::Enabled;
            (is_needed, led.log.local_deletion_end(), newest, led.copies)
        })?;
        if !is_needed || end <= before.end {
            return self.confirm_objects().await.ok();
        }
        let manifest = newest.or_else(|| Some(self.logs.witness(key)?.id))?;
        let is_new = !before.has_found(manifest);
        let search = match is_new {
            true => self.logs.ask_other_brokers(key, manifest).await,
            false => ManifestSearch::Found,
        };
        // This comes first, because a manifest that all brokers lack is lost, and is no sign of a copy.
        let found = (is_new && search == ManifestSearch::Found).then_some(ObjectId::Manifest(manifest));
        self.confirm_objects_except(found).await.ok()?;
        let copies = remote.change(self.leader_epoch, |led| {
            led.copies.record(manifest, end, &search);
            led.copies
        })?;
        match search {
            ManifestSearch::Missing(broker) => self.report_dispute(broker, manifest, before.is_disputed()),
            ManifestSearch::Failed(reason) if copies.is_stalled() && !copies.is_disputed() => {
                let wait =
                    format!("local copies stay, because no other broker can confirm their upload ({reason})");
                self.logs.report_wait(&self.partition, self.leader_epoch, &wait);
            }
            _ => {}
        }
        (copies.end >= end).then_some(())
    }

    fn report_dispute(&self, broker: BrokerId, manifest: ManifestId, is_known: bool) {
        let alarm = format!(
            "broker {} cannot find {}, which is in {}, so local copies stay. Check that all brokers use the same store and \
             not a copy. Keep both, because each may have the only copy of some records",
            broker.get(),
            self.folder().name(manifest.into()),
            self.logs.inner.storage.store
        );
        if !is_known {
            let partition = self.partition.key().partition;
            error!(topic = %self.partition.topic(), partition, alarm, "alarm of tiered storage");
        }
        self.logs.report_wait(&self.partition, self.leader_epoch, &alarm);
    }
}
