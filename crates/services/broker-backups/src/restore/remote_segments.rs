//! Restores the old records of tiered topics: their segments are copied to the cluster's own object store, because the
//! disks may be too small for them.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use strom_backup::{SegmentEnd, reusable_segments};
use strom_backup_reader::{PartitionLog, PartitionLogs, read_footer};
use strom_broker_core::broker::Broker;
use strom_broker_core::remote_log::manifests::ManifestReader;
use strom_grpc_client::RetrySafety;
use strom_log::snapshot_stable_offset;
use strom_metadata::SAFE_MODE_LEVEL;
use strom_object_store::ObjectStore;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_remote_log::epochs::epoch_at;
use strom_remote_log::{
    Manifest, ManifestId, ManifestWitness, PartitionFolder, RemoteSegment, SegmentFooter,
};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};
use tracing::info;

use super::sources::RestoreError;
use super::{CALL_TIMEOUT, Restores};

/// Requests for one partition at the same time.
const REQUESTS_MAX: usize = 8;

/// Where the local log begins, after the records in the object store.
pub(super) struct RemoteEnd {
    pub(super) offset: Offset,
    /// The producers there, in the format of `strom-log`.
    pub(super) producers: Bytes,
}

/// The last segment that is copied.
struct LastSegment {
    /// The number of segments up to this one.
    count: usize,
    end: RemoteEnd,
    /// Where the leader epochs of all these segments begin.
    leader_epochs: Vec<(LeaderEpoch, Offset)>,
}

impl Restores {
    /// Copies the segments whose footers are right for the restored log. `None` if there are none: then the local log
    /// gets all records. `epoch` is the partition's leader epoch, so the manifests of its leaders are newer.
    pub(super) async fn copy_segments(
        &self,
        key: TopicIdPartition,
        epoch: LeaderEpoch,
        source: &PartitionLog,
        logs: &PartitionLogs,
        may_miss: bool,
    ) -> Result<Option<RemoteEnd>, RestoreError> {
        let Some(storage) = self.broker.context().remote_storage() else {
            return Ok(None);
        };
        let mut segments: Vec<(&str, RemoteSegment)> = source.segments().collect();
        let Some(last) = last_segment(logs.store(), &segments, may_miss).await? else {
            return Ok(None);
        };
        segments.truncate(last.count);
        let (store, folder) = (&storage.store, PartitionFolder::new(&storage.cluster_id, key));
        let existing = sizes(store, &folder).await?;
        for some in segments.chunks(REQUESTS_MAX) {
            let copies = some.iter().map(|(name, segment)| {
                let (target, bytes) = (folder.name(segment.id.into()), segment.object_len);
                let exists = existing.get(&target) == Some(&bytes);
                async move {
                    if !exists {
                        store.copy(logs.store(), name, &target, bytes).await?;
                        self.progress().add_bytes(bytes);
                    }
                    Ok::<_, RestoreError>(())
                }
            });
            try_join_all(copies).await?;
        }
        let manifest = Manifest {
            partition: key,
            id: manifest_id(epoch, segments.len()),
            log_start: source.end.log_start,
            leader_epochs: last.leader_epochs,
            segments: segments.iter().map(|(_, segment)| *segment).collect(),
            retired: Vec::new(),
            is_backup_only: false,
            trash: Box::default(),
            provenance: Default::default(),
        };
        let name = folder.name(manifest.id.into());
        store.put(&name, manifest.encode().into()).await?;
        self.record_manifest(&manifest).await?;
        info!(
            partition = %self.name_of(key), segments = last.count, end = last.end.offset,
            "the old records of a partition are in the object store"
        );
        Ok(Some(last.end))
    }

    /// The local log will lack these records, so no listing may hide the manifest from the first leader.
    pub(super) async fn record_manifest(&self, manifest: &Manifest) -> Result<(), RestoreError> {
        let (broker, key) = (&self.broker, manifest.partition);
        if broker.metadata().image().feature_level() < SAFE_MODE_LEVEL {
            return Ok(());
        }
        let witness = ManifestWitness::of(manifest, broker.clock().wall());
        let storage = broker.context().remote_storage();
        let request = v1::RecordManifestsRequest {
            store_id: storage
                .map(|storage| storage.store_id_bytes())
                .unwrap_or_default(),
            broker_id: broker.id().get(),
            broker_epoch: broker.epoch().get(),
            topics: vec![v1::TopicManifests {
                topic_id: topic_id_bytes(key.topic_id),
                partitions: vec![witness.to_proto(key.partition)],
            }],
        };
        let call = broker.controller().call(
            CALL_TIMEOUT,
            RetrySafety::Idempotent,
            request,
            |mut stub, request| async move { stub.record_manifests(request).await },
        );
        call.await?;
        Ok(())
    }
}

/// The leader epoch of the last record that the restore has put into the object store. An earlier attempt may have done
/// that, so only the manifest has it.
pub(super) async fn remote_epoch_before(
    broker: &Broker,
    key: TopicIdPartition,
    local_start: Offset,
) -> Result<LeaderEpoch, RestoreError> {
    let storage = broker.context().remote_storage();
    let storage = storage.ok_or(RestoreError::WithoutStore)?;
    let reader = ManifestReader::new(storage.requests(), &storage.cluster_id, key);
    match newest_manifest(broker, &reader).await? {
        manifest if manifest.end() >= local_start => Ok(epoch_at(&manifest.leader_epochs, local_start - 1)),
        _ => Err(RestoreError::Waiting(format!(
            "{} lacks the newest manifest",
            reader.folder.manifests()
        ))),
    }
}

/// The witness keeps a listing from hiding it.
pub(super) async fn newest_manifest(
    broker: &Broker,
    reader: &ManifestReader,
) -> Result<Manifest, RestoreError> {
    let image = broker.metadata().image();
    let witness = image.safeguards().witnesses.manifest(reader.partition);
    let witness = witness.map(|witness| ManifestWitness::from(witness).id);
    let manifest = reader.intact(witness).await.map_err(RestoreError::Waiting)?;
    manifest.ok_or_else(|| RestoreError::Waiting(format!("{} is empty", reader.folder.manifests())))
}

/// Two brokers may restore the partition, if one was cut off. Both manifests begin with the same segments, and the longer
/// one counts. So there is no gap before the local log of either broker.
pub(super) fn manifest_id(leader_epoch: LeaderEpoch, segments: usize) -> ManifestId {
    ManifestId {
        leader_epoch,
        sequence: u32::try_from(segments).unwrap_or(u32::MAX),
    }
}

async fn last_segment(
    store: &ObjectStore,
    segments: &[(&str, RemoteSegment)],
    may_miss: bool,
) -> Result<Option<LastSegment>, RestoreError> {
    let (mut history, mut ends) = (Vec::new(), Vec::new());
    'segments: for some in segments.chunks(REQUESTS_MAX) {
        let footers = some
            .iter()
            .map(|(name, segment)| read_footer(store, name, segment));
        for ((_, segment), footer) in some.iter().zip(join_all(footers).await) {
            let footer = match footer {
                // The local log gets the records from here on, which needs no footers.
                Err(error) if error.is_damage() || (may_miss && error.is_archived()) => break 'segments,
                footer => footer?,
            };
            let offset = segment.end_offset;
            add_epochs(&mut history, &footer, offset);
            let producers = footer.producers_at(offset);
            ends.push(SegmentEnd {
                offset,
                stable_offset: producers.and_then(|snapshot| snapshot_stable_offset(&snapshot, offset)),
            });
        }
    }
    let count = reusable_segments(&ends);
    let Some((name, segment)) = count.checked_sub(1).and_then(|at| segments.get(at)) else {
        return Ok(None);
    };
    // The snapshots of all segments would not fit into memory.
    let offset = segment.end_offset;
    let producers = read_footer(store, name, segment).await?.producers_at(offset);
    history.retain(|(_, start)| *start < offset);
    Ok(producers.map(|producers| LastSegment {
        count,
        end: RemoteEnd { offset, producers },
        leader_epochs: history,
    }))
}

/// The objects that an earlier attempt has copied.
async fn sizes(store: &ObjectStore, folder: &PartitionFolder) -> Result<BTreeMap<String, u64>, RestoreError> {
    let (mut listing, mut sizes) = (store.list(folder.as_str()), BTreeMap::new());
    while let Some(page) = listing.next_page().await? {
        sizes.extend(page.into_iter().map(|object| (object.name, object.bytes)));
    }
    Ok(sizes)
}

/// Adds the leader epochs that begin in a segment. Its object has further ones if an unclean leader election has
/// replaced the records from `end` on.
fn add_epochs(history: &mut Vec<(LeaderEpoch, Offset)>, footer: &SegmentFooter, end: Offset) {
    for (epoch, start) in footer.leader_epochs.iter().filter(|(_, start)| *start < end) {
        if history.last().is_none_or(|(last, _)| last < epoch) {
            history.push((*epoch, *start));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longer_manifest_is_newer() {
        let epoch = LeaderEpoch(65_540);
        assert!(manifest_id(epoch, 12) > manifest_id(epoch, 9));
        assert!(manifest_id(LeaderEpoch(65_541), 1) > manifest_id(epoch, 12));
    }

    #[test]
    fn the_history_has_each_epoch_of_the_log_once() {
        let footer = |epochs: &[(i32, Offset)]| SegmentFooter {
            leader_epochs: epochs
                .iter()
                .map(|(epoch, start)| (LeaderEpoch(*epoch), *start))
                .collect(),
            ..Default::default()
        };
        let mut history = Vec::new();
        for (next, end) in [
            (footer(&[(1, 0)]), 10),
            (footer(&[(1, 10), (3, 14)]), 20),
            // An unclean leader has replaced the end of this one.
            (footer(&[(3, 20), (4, 28)]), 25),
            (footer(&[(5, 25)]), 30),
        ] {
            add_epochs(&mut history, &next, end);
        }
        assert_eq!(history, footer(&[(1, 0), (3, 14), (5, 25)]).leader_epochs);
    }

    #[tokio::test]
    async fn a_segment_with_a_damaged_footer_is_left_to_the_local_log() {
        let store = ObjectStore::in_memory();
        store.put("segment", Bytes::from(vec![0; 100])).await.unwrap();
        let segment = RemoteSegment {
            id: strom_remote_log::SegmentId {
                base_offset: 0,
                leader_epoch: LeaderEpoch(1),
                uuid: uuid::Uuid::nil(),
            },
            end_offset: 10,
            records_len: 60,
            object_len: 100,
            newest_ms: 0,
            has_gaps: false,
            batches_crc: None,
        };
        let last = last_segment(&store, &[("segment", segment)], false).await;
        assert!(last.unwrap().is_none());
    }
}
