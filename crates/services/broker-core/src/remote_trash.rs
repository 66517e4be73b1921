//! What this broker can restore from the object store, and which purges are not complete there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use strom_metadata::Image;
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_remote_log::{Manifest, RemoteLog, RestorableRange, topic_folder};
use strom_trash::Reason;
use strom_types::{BrokerId, LeaderEpoch, MetadataOffset, Offset, TopicId, TopicIdPartition, WallMs};
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;
use crate::partition::Partition;
use crate::remote_log::manifests::ManifestReader;
use crate::remote_log::remote_mode;

/// For all requests to the object store together.
const TIME_MAX: Duration = Duration::from_secs(4);
const REQUESTS_MAX: usize = 32;
const PROBLEMS_MAX: usize = 10;
const PAUSED: &str =
    "no objects are deleted while deletions are paused, as in safe mode. See `strom cluster doctor`";
const KEPT_FOR_BACKUP: &str = "uploaded segments stay in the object store until all restore points from before their \
                               deletion have expired";
const MORE_OBSTACLES: &str = "there are more such partitions";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteRange {
    pub partition: TopicIdPartition,
    pub reason: Reason,
    /// From the first deleted record on, including segments that the log still has.
    pub offsets: Range<Offset>,
    pub deleted_end: Offset,
    /// No record has a higher leader epoch.
    pub last_epoch: LeaderEpoch,
    pub bytes: u64,
    pub deleted_at: WallMs,
    pub remaining_ms: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RemoteCopies {
    pub ranges: Vec<RemoteRange>,
    /// Why the object store may have more.
    pub problems: Vec<String>,
    pub pending_purges: Vec<u64>,
    /// Why purged records are still in the object store. Unlike a problem, this does not concern restores.
    pub purge_obstacles: BTreeSet<String>,
}

/// A partition of a deleted topic that may have objects.
struct DeletedPartition {
    key: TopicIdPartition,
    topic: String,
    /// Whether it was still tiered at its deletion. `None` if the metadata has forgotten the topic.
    is_tiered: Option<bool>,
    /// Where this broker's replica began.
    local_start: Option<Offset>,
    deleted_at: WallMs,
    until: WallMs,
}

/// The purges that apply to a topic.
pub fn purges_of(image: &Image, topic: TopicId) -> impl Iterator<Item = &v1::TrashPurgeRecord> {
    let purges = image.trash_purges();
    purges.filter(move |purge| purge.topic_id.is_empty() || purge.topic_id == topic.as_bytes().as_slice())
}

/// Leaders report existing topics from memory. All former replicas read the manifests of deleted topics.
pub async fn remote_copies(broker: &Broker, image: &Image, topic: Option<&str>) -> RemoteCopies {
    let (deadline, now) = (Instant::now() + TIME_MAX, broker.context().expiry_clock().now());
    // A cancelled request would leave files that the cache has already forgotten.
    let (cache, purges) = (broker.remote_reads().clone(), Box::new(image.clone()));
    let purging = tokio::spawn(async move { cache.apply_purges(&purges).await });
    let mut copies = RemoteCopies {
        pending_purges: strom_tasks::join(purging).await,
        ..RemoteCopies::default()
    };
    broker.partitions().for_each(|partition| {
        let known = image.topic(partition.key().topic_id);
        if known.is_some_and(|known| known.may_have_remote_data && is_wanted(topic, &known.name)) {
            copies.add_replica(broker.id(), image, partition, now);
        }
    });
    let deleted = deleted_partitions(broker, image, topic);
    for group in deleted.chunks(REQUESTS_MAX) {
        let mut reads = Vec::new();
        for one in group {
            reads.push(read_manifest(broker, one.key, deadline));
        }
        let manifests = join_all(reads).await;
        for (one, manifest) in group.iter().zip(manifests) {
            copies.add_deleted(one, manifest, now);
        }
    }
    let usage = broker.partitions().backup_use(image);
    let (needed, unneeded): (Vec<TopicId>, Vec<TopicId>) =
        purged_topics(image, topic).into_iter().partition(|id| {
            !image.safeguards().witnesses.is_never_backed_up(*id)
                && broker.context().backup_needs().read().include_removed(*id, usage)
        });
    for id in unneeded {
        if timeout_at(deadline, has_no_objects(broker, id)).await != Ok(true) {
            copies
                .pending_purges
                .extend(purges_of(image, id).map(|purge| purge.id));
        }
    }
    for id in needed {
        if timeout_at(deadline, has_no_objects(broker, id)).await != Ok(true) {
            copies.purge_obstacles.insert(KEPT_FOR_BACKUP.to_owned());
            break;
        }
    }
    if !copies.pending_purges.is_empty() && broker.context().expiry_clock().holds_all() {
        copies.purge_obstacles.insert(PAUSED.to_owned());
    }
    copies.pending_purges.sort_unstable();
    copies.pending_purges.dedup();
    copies
}

fn is_wanted(wanted: Option<&str>, name: &str) -> bool {
    wanted.is_none_or(|wanted| wanted == name)
}

impl RemoteCopies {
    fn add_replica(&mut self, own: BrokerId, image: &Image, partition: &Partition, now: WallMs) {
        let (key, remote) = (partition.key(), partition.remote());
        let leader = image.partition(key).and_then(|state| state.leader);
        let uses_store = remote.is_tiered() || remote_mode(&partition.config()).is_some();
        if !uses_store || leader.is_some_and(|leader| leader != own) {
            return;
        }
        for purge in purges_of(image, key.topic_id) {
            if remote.led(|log| log.has_purged(MetadataOffset(purge.index))) != Some(true) {
                self.pending_purges.push(purge.id);
            }
        }
        let name = image.topic(key.topic_id).map_or("", |topic| &*topic.name);
        if purges_of(image, key.topic_id).next().is_some() {
            remote.led(|log| self.add_obstacles(name, key, log));
        }
        let local_start = partition.log().log_start_offset();
        match remote.led(|log| log.trashed_ranges(local_start)) {
            Some(ranges) => self.add_ranges(key, ranges, Reason::StartAdvanced, now),
            None => self.add_problem(name, key, "no leader has read its manifest"),
        }
    }

    fn add_obstacles(&mut self, topic: &str, key: TopicIdPartition, log: &RemoteLog) {
        if log.keeps_deleted_for_backup() {
            self.purge_obstacles.insert(KEPT_FOR_BACKUP.to_owned());
        }
        let Some(offsets) = log.unerased_offsets() else {
            return;
        };
        let (number, first, last) = (key.partition, offsets.start, offsets.end - 1);
        let end = log.find(last).map_or(offsets.end, |segment| segment.end_offset);
        let obstacle = match self.purge_obstacles.len() < PROBLEMS_MAX {
            true => format!(
                "the offsets {first} to {last} of {topic}-{number} share an object with later records. To erase \
                 them, delete the records below offset {end}, and purge again"
            ),
            false => MORE_OBSTACLES.to_owned(),
        };
        self.purge_obstacles.insert(obstacle);
    }

    fn add_deleted(
        &mut self,
        deleted: &DeletedPartition,
        manifest: Result<Option<Manifest>, String>,
        now: WallMs,
    ) {
        let (key, local_start) = (deleted.key, deleted.local_start.unwrap_or(0));
        let manifest = match manifest {
            Ok(manifest) => manifest,
            Err(cause) => return self.add_problem(&deleted.topic, key, &cause),
        };
        // The metadata no longer records the manifest, so only the disk shows that a listing has hidden it.
        if deleted.is_tiered == Some(true) && manifest.as_ref().map_or(0, Manifest::end) < local_start {
            let cause = format!("no manifest reaches offset {local_start}, where the local log began");
            self.add_problem(&deleted.topic, key, &cause);
        }
        let Some(manifest) = manifest else { return };
        let log = manifest.deleted_log(deleted.deleted_at, deleted.until);
        let log = log.filter(|_| deleted.is_tiered != Some(false));
        let start = log.as_ref().map(|log| log.offsets.start).or(deleted.local_start);
        let mut earlier = manifest.trashed_ranges(start.unwrap_or(Offset::MAX));
        // Without a leader, they leave the object store together with the topic.
        for range in &mut earlier {
            range.until = deleted.until;
        }
        self.add_ranges(key, earlier, Reason::StartAdvanced, now);
        self.add_ranges(key, log.into_iter().collect(), Reason::TopicDeleted, now);
    }

    fn add_ranges(
        &mut self,
        key: TopicIdPartition,
        ranges: Vec<RestorableRange>,
        reason: Reason,
        now: WallMs,
    ) {
        self.ranges.extend(ranges.into_iter().map(|range| RemoteRange {
            partition: key,
            reason: if range.is_diverged {
                Reason::Truncated
            } else {
                reason
            },
            offsets: range.offsets,
            deleted_end: range.deleted_end,
            last_epoch: range.last_epoch,
            bytes: range.bytes,
            deleted_at: range.deleted_at,
            remaining_ms: u64::try_from(range.until.0.saturating_sub(now.0)).unwrap_or(0),
        }));
    }

    fn add_problem(&mut self, topic: &str, key: TopicIdPartition, cause: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            let number = key.partition;
            self.problems.push(format!(
                "the object store may have deleted records of {topic}-{number}: {cause}"
            ));
        }
    }
}

/// Those of which this broker may become the source.
fn deleted_partitions(broker: &Broker, image: &Image, wanted: Option<&str>) -> Vec<DeletedPartition> {
    let mut entries = BTreeMap::new();
    for dir in broker.dirs().all() {
        for (entry, _) in dir.trash().entries() {
            if entry.reason == Reason::TopicDeleted && is_wanted(wanted, &entry.topic) {
                entries.insert(entry.partition, entry);
            }
        }
    }
    let is_active = |id: &i32| image.broker(BrokerId(*id)).is_some_and(|one| one.is_active());
    let mut deleted = Vec::new();
    for topic in image.trashed_topics() {
        let is_listed = topic.may_have_remote_data && is_wanted(wanted, &topic.name);
        let (Ok(id), true) = (topic_id(&topic.topic_id), is_listed) else {
            continue;
        };
        let setting = topic.configs.get("remote.storage.enable");
        for (number, state) in (0..).zip(&topic.partitions) {
            let key = TopicIdPartition::new(id, number);
            let local_start = entries.get(&key).map(|entry| entry.original_start);
            let was_replica = local_start.is_some() || state.replicas.contains(&broker.id().get());
            if was_replica || !state.replicas.iter().any(is_active) {
                deleted.push(DeletedPartition {
                    key,
                    topic: topic.name.clone(),
                    is_tiered: Some(setting.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))),
                    local_start,
                    deleted_at: WallMs(topic.deleted_ms),
                    until: WallMs(topic.deleted_ms.saturating_add(topic.retention_ms)),
                });
            }
        }
    }
    for (key, entry) in entries {
        let id = key.topic_id;
        let is_known = image.trashed_topic(id).is_some() || image.removed_topic(id).is_some();
        if !is_known && entry.offsets.start > 0 && broker.context().remote_storage().is_some() {
            deleted.push(DeletedPartition {
                key,
                topic: entry.topic.to_string(),
                is_tiered: None,
                local_start: Some(entry.original_start),
                deleted_at: entry.deleted_at,
                until: WallMs(entry.deleted_at.0.saturating_add_unsigned(entry.retention_ms)),
            });
        }
    }
    deleted
}

async fn read_manifest(
    broker: &Broker,
    key: TopicIdPartition,
    deadline: Instant,
) -> Result<Option<Manifest>, String> {
    let storage = broker.context().remote_storage();
    let storage = storage.ok_or("the broker has no strom.object.store.url")?;
    let manifests = ManifestReader::new(storage.requests(), &storage.cluster_id, key);
    if Instant::now() < deadline
        && let Ok(read) = timeout_at(deadline, manifests.intact(None)).await
    {
        return read;
    }
    Err("it has not answered in time".to_owned())
}

/// The deleted topics with a purge that may have objects.
fn purged_topics(image: &Image, wanted: Option<&str>) -> Vec<TopicId> {
    let purged = image.removed_topics().filter(|topic| {
        is_wanted(wanted, &topic.name)
            && image.trashed_topic(topic.id).is_none()
            && purges_of(image, topic.id).next().is_some()
    });
    purged.map(|topic| topic.id).collect()
}

async fn has_no_objects(broker: &Broker, topic: TopicId) -> bool {
    let Some(storage) = broker.context().remote_storage() else {
        return true;
    };
    let mut listing = storage.requests().list(&topic_folder(&storage.cluster_id, topic));
    loop {
        match listing.next_page().await {
            Ok(Some(page)) if page.is_empty() => {}
            page => return matches!(page, Ok(None)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_store_and_a_hidden_manifest_are_problems() {
        for (local_start, manifest, problems) in [
            (0, Ok(None), 0),
            (30, Ok(None), 1),
            (0, Err("denied".to_owned()), 1),
        ] {
            let deleted = DeletedPartition {
                key: TopicIdPartition::new(TopicId::from_bytes([7; 16]), 0),
                topic: "orders".to_owned(),
                is_tiered: Some(true),
                local_start: Some(local_start),
                deleted_at: WallMs(1),
                until: WallMs(2),
            };
            let mut copies = RemoteCopies::default();
            copies.add_deleted(&deleted, manifest, WallMs(1));
            assert_eq!(copies.problems.len(), problems);
        }
    }
}
