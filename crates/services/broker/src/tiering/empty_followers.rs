//! Finds out where the log of a new replica can begin: at the end of a segment in the object store. Older records need not
//! be copied from the leader.

use std::mem::take;
use std::time::Duration;

use bytes::Bytes;
use strom_backup_reader::read_footer;
use strom_metadata::PartitionState;
use strom_remote_log::PartitionFolder;
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};
use tokio::time::{sleep, timeout};
use tracing::{debug, info};

use super::RemoteLogs;
use super::requests::{RequestError, newest_manifest};

/// Without an answer in this time, the replica copies the leader's whole log.
const SEARCH_MAX: Duration = Duration::from_secs(20);
/// The same if the partition has too few in-sync replicas, so that producers wait for this one.
const URGENT_SEARCH_MAX: Duration = Duration::from_secs(1);
/// Only uploads of incomplete segments have no producers.
const SEGMENTS_MAX: usize = 50;

impl RemoteLogs {
    pub(super) fn start_empty_followers(&self) {
        for (key, epoch) in take(&mut *self.inner.empty_followers.lock()) {
            let (this, stopped) = (self.clone(), self.inner.stopped.clone());
            tokio::spawn(async move {
                tokio::select! {
                    () = stopped.cancelled() => {}
                    () = this.start_empty_follower(key, epoch) => {}
                }
            });
        }
    }

    async fn start_empty_follower(&self, key: TopicIdPartition, epoch: LeaderEpoch) {
        let searched = tokio::select! {
            searched = timeout(SEARCH_MAX, self.last_end_with_producers(key)) => searched,
            () = self.until_under_min_isr(key) => Ok(Ok(None)),
        };
        let found = match searched {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => {
                debug!(partition = %key, %error, "cannot read the end of a log in the object store");
                None
            }
            Err(_) => None,
        };
        let Some(partition) = self.inner.broker.partitions().get(key) else {
            return;
        };
        if let Some((start, _)) = &found {
            info!(topic = %partition.topic(), partition = key.partition, start, "a new replica begins after the records in the object store");
        }
        partition.begin_at_remote_end(epoch, found);
    }

    async fn until_under_min_isr(&self, key: TopicIdPartition) {
        let is_under = |state: &PartitionState| {
            usize::try_from(state.min_isr_in_force()).is_ok_and(|min_isr| state.isr.len() < min_isr)
        };
        loop {
            sleep(URGENT_SEARCH_MAX).await;
            if (self.inner.images)()
                .partition(key)
                .is_some_and(|state| is_under(state))
            {
                return;
            }
        }
    }

    /// The end of the last segment with a producer snapshot, and that snapshot.
    async fn last_end_with_producers(
        &self,
        key: TopicIdPartition,
    ) -> Result<Option<(Offset, Bytes)>, RequestError> {
        let _permit = self.inner.requests.acquire().await;
        let store = self.inner.storage.store.with_deadline(SEARCH_MAX);
        let folder = PartitionFolder::new(&self.inner.storage.cluster_id, key);
        let Some(manifest) = newest_manifest(&store, &folder).await? else {
            return Ok(None);
        };
        for segment in manifest.segments.iter().rev().take(SEGMENTS_MAX) {
            let footer = read_footer(&store, &folder.name(segment.id.into()), segment).await?;
            if let Some(producers) = footer.producers_at(segment.end_offset) {
                return Ok(Some((segment.end_offset, producers)));
            }
        }
        Ok(None)
    }
}
