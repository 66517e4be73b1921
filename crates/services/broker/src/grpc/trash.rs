//! ListTrash: what this broker can restore from its disks and from the object store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use prost::Message;
use strom_broker_backups::live_log;
use strom_broker_core::broker::Broker;
use strom_broker_core::remote_trash::{RemoteCopies, remote_copies};
use strom_metadata::Image;
use strom_proto::convert::{topic_id, topic_id_partition};
use strom_proto::v1;
use strom_tasks::join;
use strom_trash::Reason;
use strom_trash::copies::{BucketRange, DirectoryEntry, PartitionTrash, continues_in_log};
use strom_types::{MetadataOffset, Offset, TopicId, TopicIdPartition};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;

const METADATA_WAIT_MAX: Duration = Duration::from_secs(10);
/// A large trash on a slow disk must still be listed before the gateway gives up.
const CHECK_TIME_MAX: Duration = Duration::from_secs(3);
/// Enough for 100,000 copies with the longest names. Gateways accept replies of 64 MiB.
const COPIES_BYTES_MAX: usize = 48 << 20;
const GROUPS_BYTES_MAX: usize = 512 << 10;
const PROBLEMS_MAX: usize = 20;

pub(super) async fn list(
    broker: &Broker,
    request: v1::ListTrashRequest,
) -> Result<v1::ListTrashReply, Status> {
    let (mut applied, wanted) = (
        broker.applied().subscribe(),
        MetadataOffset(request.metadata_offset),
    );
    let waiting = timeout(METADATA_WAIT_MAX, applied.wait_for(|at| *at >= wanted));
    if !waiting.await.is_ok_and(|seen| seen.is_ok()) {
        return Err(Status::deadline_exceeded(
            "this broker has not applied the metadata yet",
        ));
    }
    let image = broker.metadata().image();
    let topic = Some(request.topic).filter(|name| !name.is_empty());
    let named = image
        .trashed_topics()
        .filter(|record| Some(&record.name) == topic.as_ref());
    let deleted: Vec<TopicId> = named
        .filter_map(|record| topic_id(&record.topic_id).ok())
        .collect();
    let remote = Box::pin(remote_copies(broker, &image, topic.as_deref())).await;
    let starts = request.log_starts.iter().filter_map(|start| {
        Some((
            topic_id_partition(&start.topic_id, start.partition).ok()?,
            start.offset,
        ))
    });
    let (own, log_starts) = (broker.clone(), starts.collect());
    let mut reply = join(spawn_blocking(move || {
        list_copies(&own, &image, topic.as_deref(), remote, &log_starts)
    }))
    .await;
    if !deleted.is_empty() {
        match broker.coordinators().trashed_groups(&deleted).await {
            Ok(groups) => reply.groups = groups,
            Err(_) => reply.lacks_groups = true,
        }
    }
    limit_size(&mut reply);
    Ok(reply)
}

/// May read the files of live logs.
fn list_copies(
    broker: &Broker,
    image: &Image,
    topic: Option<&str>,
    remote: RemoteCopies,
    log_starts: &BTreeMap<TopicIdPartition, Offset>,
) -> v1::ListTrashReply {
    let mut reply = describe_dirs(broker, remote.pending_purges);
    let is_bucket_unknown = !remote.problems.is_empty();
    reply.problems.extend(remote.problems);
    reply.purge_obstacles.extend(unpurged_logs(broker, image, topic));
    reply.purge_obstacles.extend(remote.purge_obstacles);
    let mut partitions = on_disks(broker, image, topic);
    for range in remote.ranges {
        partitions
            .entry(range.partition)
            .or_default()
            .bucket
            .push(BucketRange {
                reason: range.reason,
                offsets: range.offsets,
                deleted_end: range.deleted_end,
                last_epoch: range.last_epoch,
                bytes: range.bytes,
                deleted_at: range.deleted_at,
                remaining_ms: range.remaining_ms,
            });
    }
    for (key, mut trash) in partitions {
        let Some(name) = topic_name(image, key.topic_id, &trash) else {
            continue;
        };
        let needs_log = trash.has_evicted_cut
            || !trash.bucket.is_empty()
            || trash
                .entries
                .iter()
                .any(|held| continues_in_log(held.entry.reason));
        if let Some(partition) = broker.partitions().get(key).filter(|_| needs_log) {
            match live_log(&partition) {
                Ok(log) => trash.live = Some(log),
                Err(error) => reply
                    .problems
                    .push(format!("cannot read {name}-{}: {error}", key.partition)),
            }
        }
        trash.tiered_start = tiered_start(broker, image, key, log_starts.get(&key).copied());
        let leader = image.partition(key).and_then(|state| state.leader);
        trash.is_tiered_follower = trash.tiered_start.is_some() && leader.is_some_and(|id| id != broker.id());
        trash.is_bucket_unknown = is_bucket_unknown;
        reply.copies.extend(trash.copies(broker.id(), key, &name));
    }
    reply
}

fn on_disks(
    broker: &Broker,
    image: &Image,
    topic: Option<&str>,
) -> BTreeMap<TopicIdPartition, PartitionTrash> {
    let mut partitions: BTreeMap<TopicIdPartition, PartitionTrash> = BTreeMap::new();
    let dirs = broker.dirs().all().iter().enumerate();
    let deadline = Instant::now() + CHECK_TIME_MAX;
    for (dir, log_dir) in dirs.filter(|(_, log_dir)| log_dir.failure().is_none()) {
        log_dir.trash().check_segments(topic, deadline);
        for (entry, remaining_ms) in log_dir.trash().entries() {
            if topic.is_none_or(|name| *name == *entry.topic) {
                let trash = partitions.entry(entry.partition).or_default();
                trash.entries.push(DirectoryEntry {
                    dir,
                    entry,
                    remaining_ms,
                });
            }
        }
        for key in log_dir.trash().evicted_cuts() {
            let name = topic_name(image, key.topic_id, &PartitionTrash::default());
            if topic.is_none() || topic == name.as_deref() {
                partitions.entry(key).or_default().has_evicted_cut = true;
            }
        }
    }
    partitions
}

fn describe_dirs(broker: &Broker, remote_purges: Vec<u64>) -> v1::ListTrashReply {
    let (dirs, mut reply) = (broker.dirs(), v1::ListTrashReply::default());
    let failed = dirs.all().iter().filter(|dir| dir.failure().is_some());
    let offline = failed
        .map(|dir| dir.path())
        .chain(dirs.missing().iter().map(|dir| dir.path.as_path()));
    reply
        .problems
        .extend(offline.map(|path| format!("the log directory {} is offline", path.display())));
    let full = dirs.online().filter(|dir| dir.trash().lacks_room());
    reply
        .full_dirs
        .extend(full.map(|dir| dir.path().display().to_string()));
    let purges = dirs.all().iter().flat_map(|dir| dir.trash().pending_purges());
    reply
        .pending_purges
        .extend(purges.chain(remote_purges).collect::<BTreeSet<u64>>());
    reply
}

/// At most two obstacles for each directory.
fn unpurged_logs(broker: &Broker, image: &Image, topic: Option<&str>) -> Vec<String> {
    let is_listed = |id: TopicId| {
        let name = topic_name(image, id, &PartitionTrash::default());
        topic.is_none() || topic == name.as_deref()
    };
    let obstacles = broker
        .dirs()
        .online()
        .filter_map(|dir| match dir.unpurged_logs() {
            Ok(mut logs) => {
                logs.retain(|(id, _)| is_listed(*id));
                let (first, count) = (logs.first()?.1.display(), logs.len());
                let id = broker.id().get();
                Some(format!(
                    "broker {id} keeps {first} (1 of {count}), which may be the last copy of other records"
                ))
            }
            Err(error) => Some(format!("cannot list {}: {error}", dir.path().display())),
        });
    let full = broker.dirs().online().filter_map(|dir| {
        let mut logs = dir.trash().logs_without_room().into_iter();
        let log = logs.find(|log| is_listed(log.topic_id))?;
        Some(format!(
            "broker {} needs more free space in {} to rewrite the first segment of {log}",
            broker.id().get(),
            dir.path().display()
        ))
    });
    obstacles.chain(full).collect()
}

fn topic_name(image: &Image, id: TopicId, trash: &PartitionTrash) -> Option<String> {
    let live = image.topic(id).map(|topic| topic.name.to_string());
    live.or_else(|| Some(image.trashed_topic(id)?.name.clone()))
        .or_else(|| Some(trash.entries.first()?.entry.topic.to_string()))
}

/// Only the leader of a tiered partition knows its log start. Without `of_leader`, the bucket may have any record.
fn tiered_start(
    broker: &Broker,
    image: &Image,
    key: TopicIdPartition,
    of_leader: Option<Offset>,
) -> Option<Offset> {
    const TIERED: &str = "remote.storage.enable";
    if let Some(partition) = broker.partitions().get(key) {
        let start = || {
            partition
                .unified_log()
                .log_start_offset()
                .ok()
                .or(of_leader)
                .unwrap_or(0)
        };
        return partition.remote().is_tiered().then(start);
    }
    let is_tiered = match image.trashed_topic(key.topic_id) {
        Some(record) => record
            .configs
            .get(TIERED)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true")),
        None => broker
            .partitions()
            .topic_config(image, key.topic_id)
            .remote_log
            .is_readable(),
    };
    is_tiered.then_some(0)
}

/// Keeps deleted topics first, and then the largest copies.
fn limit_size(reply: &mut v1::ListTrashReply) {
    reply.problems.truncate(PROBLEMS_MAX);
    reply
        .copies
        .sort_by_key(|copy| (copy.reason() != Reason::TopicDeleted, u64::MAX - copy.bytes));
    if truncate_to(&mut reply.copies, COPIES_BYTES_MAX) {
        reply
            .problems
            .push("the trash has too many entries for one list, so the smallest are left out. List one topic at a time".to_owned());
    }
    if truncate_to(&mut reply.groups, GROUPS_BYTES_MAX) {
        reply
            .problems
            .push("the deleted topic had too many groups to list them all".to_owned());
    }
}

/// Returns whether messages were removed.
fn truncate_to(messages: &mut Vec<impl Message>, bytes_max: usize) -> bool {
    /// The tag and the length of a field.
    const FIELD_BYTES: usize = 4;
    let mut bytes = 0;
    messages.retain(|message| {
        bytes += message.encoded_len() + FIELD_BYTES;
        bytes <= bytes_max
    });
    bytes > bytes_max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_copies_for_each_of_10_000_partitions_are_listed() {
        let copy = v1::TrashCopy {
            topic_id: vec![1_u8; 16].into(),
            topic: "t".repeat(249),
            source: Some(v1::TrashSource {
                entry_id: u64::MAX,
                start_offset: i64::MAX,
                end_offset: i64::MAX,
                ..Default::default()
            }),
            deleted_end_offset: i64::MAX,
            original_start_offset: i64::MAX,
            bytes: u64::MAX,
            restored_bytes: u64::MAX,
            deleted_ms: i64::MAX,
            remaining_ms: u64::MAX,
            ..Default::default()
        };
        let mut reply = v1::ListTrashReply::default();
        reply.copies.resize(100_000, copy);
        limit_size(&mut reply);
        assert_eq!((reply.copies.len(), reply.problems.len()), (100_000, 0));
    }

    #[test]
    fn a_shortened_list_keeps_deleted_topics_and_reports_a_problem() {
        let copy = |reason: Reason| v1::TrashCopy {
            topic: "t".repeat(249),
            reason: reason.into(),
            ..Default::default()
        };
        let mut reply = v1::ListTrashReply::default();
        reply.copies.resize(200_000, copy(Reason::Moved));
        reply.copies.push(copy(Reason::TopicDeleted));
        limit_size(&mut reply);
        assert!(reply.encoded_len() < 64 << 20);
        assert_eq!(reply.copies[0].reason(), Reason::TopicDeleted);
        assert_eq!(reply.problems.len(), 1);
    }
}
