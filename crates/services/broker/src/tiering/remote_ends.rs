//! Finds out where a log restarts after the records in the object store. A new replica need not copy them from the
//! leader, and an uncleanly elected leader must not give their offsets to other records.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_backup_reader::{BackupError, read_footer};
use strom_broker_core::partition::Partition;
use strom_broker_core::remote_log::manifests::{ManifestReader, NewestManifest};
use strom_log::inspect::is_producer_snapshot;
use strom_metadata::PartitionState;
use strom_object_store::ErrorKind;
use strom_proto::v1::node_problem::Kind;
use strom_remote_log::{Manifest, RemoteSegment};
use strom_tasks::join;
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::requests::RequestError;
use super::{RemoteLogs, local_log};

/// Without an answer in this time, a follower begins at the leader's log start, with the leader's producers.
const SEARCH_MAX: Duration = Duration::from_secs(20);
/// The same if the partition has too few in-sync replicas, so that producers wait for this one.
const URGENT_SEARCH_MAX: Duration = Duration::from_secs(1);
/// A follower without intact producers stays out of the ISR for this time, twice the longest default of the clients'
/// `delivery.timeout.ms`. All copies may be damaged, so an unlimited wait could cost the partition a replica for good.
const PRODUCERS_WAIT_MAX: Duration = Duration::from_secs(600);
/// A replica tries again after pauses that grow from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Only uploads of incomplete segments have no producers.
const SEGMENTS_MAX: usize = 50;

/// A replica that waits for the end of its log in the object store.
#[derive(Clone, Copy)]
pub(super) enum RemoteEndSearch {
    /// With the offset at which its log must restart, if that is given.
    Follower(TopicIdPartition, LeaderEpoch, Option<Offset>),
    UncleanLeader(TopicIdPartition, LeaderEpoch),
}

impl RemoteLogs {
    pub(super) fn start_searches(&self) {
        let searches = take(&mut *self.inner.searches.lock());
        for search in searches {
            let (this, stopped) = (self.clone(), self.inner.stopped.clone());
            tokio::spawn(async move {
                tokio::select! {
                    () = stopped.cancelled() => {}
                    () = this.search(search) => {}
                }
            });
        }
    }

    async fn search(&self, search: RemoteEndSearch) {
        match search {
            RemoteEndSearch::Follower(key, epoch, start) => self.start_follower(key, epoch, start).await,
            RemoteEndSearch::UncleanLeader(key, epoch) => {
                self.start_unclean_leader(key, epoch).await;
                self.inner.storage.leader_stops_waiting(key, epoch);
            }
        }
    }

    async fn start_follower(&self, key: TopicIdPartition, epoch: LeaderEpoch, start: Option<Offset>) {
        let clock = self.inner.broker.clock();
        let (began, mut pause) = (clock.mono(), PAUSE_MIN);
        let mut found = self.search_once(key, start).await;
        let (risks, subject) = (
            self.inner.broker.context().risks(),
            format!("{key} {}", epoch.get()),
        );
        while found.is_none()
            && let Some(partition) = self.inner.broker.partitions().get(key)
            && partition.leader().1 == epoch
            && clock.mono().since(began) < producers_wait(self.lacks_replicas(key))
            && are_unusable(start, partition.offered_producers())
        {
            let (topic, number) = (partition.topic(), key.partition);
            let detail = format!("the replica of {topic}-{number} waits for it outside the ISR");
            risks.set(Kind::MissingProducers, &subject, Some(detail));
            let _ = timeout(pause, self.until_under_min_isr(key)).await;
            pause = PAUSE_MAX.min(pause * 2);
            found = self.search_once(key, start).await;
        }
        risks.set(Kind::MissingProducers, &subject, None);
        let Some(partition) = self.inner.broker.partitions().get(key) else {
            return;
        };
        if let Some((start, _)) = &found {
            info!(topic = %partition.topic(), partition = key.partition, start, "a replica begins after records that are in the object store");
        }
        let (start, producers) = found.unzip();
        partition.begin_at_remote_end(epoch, start, producers);
    }

    async fn search_once(&self, key: TopicIdPartition, start: Option<Offset>) -> Option<(Offset, Bytes)> {
        let searched = tokio::select! {
            searched = timeout(SEARCH_MAX, self.follower_start(key, start)) => searched,
            () = self.until_under_min_isr(key) => Ok(Ok(None)),
        };
        match searched {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => {
                debug!(partition = %key, %error, "cannot read the end of a log in the object store");
                None
            }
            Err(_) => None,
        }
    }

    async fn until_under_min_isr(&self, key: TopicIdPartition) {
        loop {
            sleep(URGENT_SEARCH_MAX).await;
            if self.lacks_replicas(key) {
                return;
            }
        }
    }

    fn lacks_replicas(&self, key: TopicIdPartition) -> bool {
        let image = (self.inner.images)();
        image.partition(key).is_some_and(|state| is_under_min_isr(state))
    }

    async fn follower_start(
        &self,
        key: TopicIdPartition,
        start: Option<Offset>,
    ) -> Result<Option<(Offset, Bytes)>, RequestError> {
        let _permit = self.inner.requests.acquire().await;
        let store = self.inner.storage.store.with_deadline(SEARCH_MAX);
        let manifests = self.manifests(store, key);
        match self.newest_manifest(&manifests).await? {
            NewestManifest::Read(Some(manifest)) if !manifest.is_backup_only => {
                let ends = match start {
                    Some(start) => start..=start,
                    // The leader's disk may have the only copy of a lost segment, and this replica may replace it.
                    None => 0..=intact_end(&manifests, &manifest).await?,
                };
                let segments = manifest.segments.iter().rev();
                let segments = segments.filter(|segment| ends.contains(&segment.end_offset));
                first_producers(&manifests, segments).await
            }
            _ => Ok(None),
        }
    }

    /// Tries until the object store answers, the leader epoch ends, or the topic is no longer tiered.
    async fn start_unclean_leader(&self, key: TopicIdPartition, epoch: LeaderEpoch) {
        let (mut pause, mut logged) = (PAUSE_MIN, None);
        loop {
            let partition = self.inner.broker.partitions().get(key);
            let Some(partition) = partition.filter(|partition| partition.leader().1 == epoch) else {
                return;
            };
            let Err(error) = self.try_start_unclean_leader(&partition, epoch).await else {
                return;
            };
            let is_outage = match &error {
                RequestError::Store(error) => self.inner.storage.failed(error, partition.clock().mono()),
                _ => false,
            };
            let (topic, number) = (partition.topic(), key.partition);
            let reason =
                format!("the uncleanly elected leader of {topic}-{number} does not serve yet: {error}");
            self.inner.storage.leader_waits(key, epoch, reason);
            // An outage is logged once, however its errors differ.
            let cause = Some((!is_outage).then(|| error.to_string()));
            if cause != logged {
                logged = cause;
                warn!(%topic, partition = number, %error, "an uncleanly elected leader cannot serve until it has read the object store");
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    async fn try_start_unclean_leader(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<(), RequestError> {
        let _permit = self.inner.requests.acquire().await;
        let key = partition.key();
        let manifests = self.manifests(self.inner.storage.requests(), key);
        let manifest = match partition.remote().is_tiered() {
            true => self.read_or_rebuild(&manifests, partition).await?,
            false => None,
        };
        let mut start = None;
        let mut producers: Option<(Offset, Bytes)> = None;
        if let Some(manifest) = manifest.filter(|manifest| manifest.partition == key) {
            let replica = partition.clone();
            let local = join(spawn_blocking(move || local_log::read(&replica, Offset::MAX))).await?;
            start = manifest.restart_offset(epoch, &local);
            if let Some(start) = start {
                // Producers from before the last segments are better than none.
                producers = first_producers(&manifests, manifest.segments.iter().rev()).await?;
                warn!(topic = %partition.topic(), partition = key.partition, start, log_end = local.end, "an uncleanly elected leader continues after the records in the object store");
            }
        }
        partition.begin_at_remote_end(epoch, start, producers.map(|(_, producers)| producers));
        Ok(())
    }

    /// The newest manifest, unless it is from before the topic was tiered. The remote log writes a rebuilt one later.
    async fn read_or_rebuild(
        &self,
        manifests: &ManifestReader,
        partition: &Partition,
    ) -> Result<Option<Manifest>, RequestError> {
        let key = partition.key();
        match self.newest_manifest(manifests).await? {
            NewestManifest::Read(manifest) => {
                Ok(manifest.filter(|manifest| !manifest.predates_tiering(partition.config().history)))
            }
            NewestManifest::Unreadable(id) => {
                let (remains, now) = (manifests.remains(id).await?, partition.expiry_clock().now());
                let lost_before = self.lost_before();
                let rebuilt = remains.rebuild(self.witness(key), lost_before, Offset::MAX, now);
                rebuilt
                    .map(Some)
                    .map_err(|alarm| RequestError::Rebuild(self.describe(key, &alarm)))
            }
        }
    }
}

/// How long a follower waits for intact producers. If the partition lacks replicas, writes would wait with it.
fn producers_wait(lacks_replicas: bool) -> Duration {
    match lacks_replicas {
        true => Duration::ZERO,
        false => PRODUCERS_WAIT_MAX,
    }
}

/// Whether the producers that the leader has `offered` for a restart at `start` are unusable.
fn are_unusable(start: Option<Offset>, offered: Option<(Offset, Bytes)>) -> bool {
    offered.is_some_and(|(offset, bytes)| start == Some(offset) && !is_producer_snapshot(&bytes))
}

fn is_under_min_isr(state: &PartitionState) -> bool {
    usize::try_from(state.min_isr_in_force()).is_ok_and(|min_isr| state.isr.len() < min_isr)
}

/// If the listing is incomplete, the replica only copies more records.
async fn intact_end(manifests: &ManifestReader, manifest: &Manifest) -> Result<Offset, RequestError> {
    let listed = manifests.store.list_all(manifests.folder.as_str()).await?;
    let sizes: BTreeMap<String, u64> = listed.into_iter().map(|one| (one.name, one.bytes)).collect();
    Ok(manifest.intact_end(|id| sizes.get(&manifests.folder.name(id.into())).copied()))
}

/// The end of the first of `segments` with a readable producer snapshot, and that snapshot.
async fn first_producers(
    manifests: &ManifestReader,
    segments: impl Iterator<Item = &RemoteSegment>,
) -> Result<Option<(Offset, Bytes)>, RequestError> {
    let (store, folder, key) = (&manifests.store, &manifests.folder, manifests.partition);
    for segment in segments.take(SEGMENTS_MAX) {
        let producers = match read_footer(store, &folder.name(segment.id.into()), segment).await {
            Ok(footer) => footer.producers_at(segment.end_offset),
            Err(BackupError::Store(error))
                if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Damaged) =>
            {
                return Err(error.into());
            }
            Err(error) => {
                warn!(partition = %key, %error, "cannot read the producers of a segment in the object store");
                None
            }
        };
        if let Some(producers) = producers.filter(|bytes| is_producer_snapshot(bytes)) {
            return Ok(Some((segment.end_offset, producers)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_with_unusable_producers_waits_unless_writes_need_it() {
        let unusable = || Some((7, Bytes::from_static(b"unusable")));
        assert!(are_unusable(Some(7), unusable()));
        assert!(!are_unusable(None, unusable()));
        assert!(!are_unusable(Some(7), None));
        assert_eq!(producers_wait(false), PRODUCERS_WAIT_MAX);
        assert_eq!(producers_wait(true), Duration::ZERO);
    }
}
