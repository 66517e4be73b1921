//! Confirms that the object store still has a partition's records, right before retention deletes their local copies.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::Partition;
use strom_types::WallMs;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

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
            sender.confirm_objects().await
        };
        timeout(CONFIRMATION_MAX, confirm).await.ok()?.ok()?;
        Some(sender.partition)
    }
}
