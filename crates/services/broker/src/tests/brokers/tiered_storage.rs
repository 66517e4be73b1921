//! Tiered storage: what leaders copy to the object store, and what they delete there and on their disks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use strom_broker_core::partition::Partition;
use strom_log::LogDirs;
use strom_metadata::{SAFE_MODE_LEVEL, TIERED_STORAGE_LEVEL};
use strom_object_store::{DeletionReason, Error, Fault, ObjectStore, RequestKind};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1::{self, metadata_record::Record};
use strom_remote_log::{ManifestId, PartitionFolder, topic_folder};
use strom_replication::Acks;
use strom_types::{LeaderEpoch, Offset};

use super::cluster::{CLUSTER, Cluster, Settings, eventually, key, read_all};
use super::writing::Writer;
use crate::tasks::check_retention;

/// A record is 100 kB, so a segment has ten.
const RECORD_BYTES: usize = 100_000;
/// The writer's records are years old, so they must not expire by default.
const TIERED: [(&str, &str); 6] = [
    ("remote.storage.enable", "true"),
    ("segment.bytes", "1048576"),
    ("retention.ms", "-1"),
    ("local.retention.ms", "1000"),
    ("file.delete.delay.ms", "0"),
    ("strom.trash.retention.ms", "0"),
];

/// Switches an object store off and on.
#[derive(Default)]
pub(super) struct StoreOutage(Arc<AtomicBool>);

impl StoreOutage {
    /// An empty store that refuses all requests during the outage.
    pub(super) fn store(&self) -> ObjectStore {
        let is_away = self.0.clone();
        ObjectStore::in_memory().with_faults(move |_| match is_away.load(Ordering::Relaxed) {
            true => Fault::Refused(Error::Denied {
                cause: "no credentials".to_owned(),
            }),
            false => Fault::None,
        })
    }

    pub(super) fn set(&self, is_away: bool) {
        self.0.store(is_away, Ordering::Relaxed);
    }
}

pub(super) fn start(store: &ObjectStore, configs: &[(&'static str, &'static str)]) -> Cluster {
    let cluster = Cluster::start(Settings {
        topic_configs: [&TIERED, configs].concat(),
        object_store: Some(store.clone()),
        ..Settings::with_stable_isr()
    });
    cluster.finalize_features(TIERED_STORAGE_LEVEL);
    cluster
}

pub(super) async fn elect(cluster: &Cluster, leader: i32) {
    cluster.elect(leader, &[1, 2, 3]);
    let leads = || cluster.partition(leader, 0).led_epoch().is_some();
    eventually(|| format!("{leader} leads"), leads).await;
}

pub(super) async fn write(cluster: &Cluster, leader: i32, records: u8) {
    let mut writer = Writer::new();
    for value in 0..records {
        let leader = cluster.partition(leader, 0);
        writer.write(&leader, Acks::All, &[value; RECORD_BYTES]).unwrap();
        writer.outcome().await.unwrap();
    }
    cluster.converge().await;
}

/// Where the remote part ends, as far as later leaders know.
fn stored_end(partition: &Partition) -> Offset {
    let stored = partition.remote().query(|log| log.stored());
    let stored = stored.ok().flatten().flatten();
    stored.map_or(0, |range| range.remote_end)
}

pub(super) async fn uploaded(partition: &Partition, end: Offset) {
    let uploaded = || stored_end(partition) >= end;
    eventually(|| format!("uploaded up to {}", stored_end(partition)), uploaded).await;
}

/// As if all brokers had found all uploaded records.
pub(super) fn check_local_retention(cluster: &Cluster, id: i32) {
    for partition in cluster.node(id).partitions.all() {
        if let Some(epoch) = partition.remote().leader_epoch() {
            partition.remote().change(epoch, |led| {
                led.copies.end = Offset::MAX;
                led.copies.segments_end = Offset::MAX;
            });
        }
    }
    delete_confirmed_copies(cluster, id);
}

pub(super) fn delete_confirmed_copies(cluster: &Cluster, id: i32) {
    let node = cluster.node(id);
    let now = node.context.expiry_clock().now();
    check_retention(&LogDirs::from(node.dir.clone()), &node.partitions.all(), now);
}

pub(super) async fn objects(store: &ObjectStore, folder: &str) -> Vec<String> {
    let (mut listing, mut names) = (store.list(folder), Vec::new());
    while let Some(page) = listing.next_page().await.unwrap() {
        names.extend(page.into_iter().map(|object| object.name));
    }
    names
}

pub(super) async fn segments(store: &ObjectStore) -> usize {
    let folder = format!("{}/segments", PartitionFolder::new(CLUSTER, key(0)).as_str());
    objects(store, &folder).await.len()
}

/// Waits until the object store has this number of segments.
async fn segments_left(store: &ObjectStore, count: usize) {
    let deadline = tokio::time::Instant::now() + super::cluster::PATIENCE;
    while segments(store).await != count {
        assert!(
            tokio::time::Instant::now() < deadline,
            "{} segments",
            segments(store).await
        );
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

/// All records of the remote part.
pub(super) async fn remote_records(store: &ObjectStore, partition: &Partition) -> Vec<u8> {
    let folder = PartitionFolder::new(CLUSTER, partition.key());
    let segments = partition.remote().query(|log| log.segments().to_vec());
    let mut records = Vec::new();
    for segment in segments.unwrap().unwrap() {
        let name = folder.name(segment.id.into());
        let object = store.get_range(&name, 0..segment.records_len).await;
        records.extend_from_slice(&object.unwrap());
    }
    records
}

#[tokio::test(flavor = "multi_thread")]
async fn copied_segments_are_deleted_from_all_disks() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 45).await;
    let leader = cluster.partition(1, 0);
    let complete = leader.log().tiered().active_segment_base();
    assert!(complete >= 30, "{complete}");
    uploaded(&leader, complete).await;
    assert_eq!(
        remote_records(&store, &leader).await,
        read_all(&leader, 0, complete)
    );

    check_local_retention(&cluster, 1);
    assert_eq!(leader.log().log_start_offset(), complete);
    assert_eq!(
        leader.remote().log_start(complete),
        Ok(0),
        "clients notice nothing"
    );
    cluster.converge().await;
    assert_eq!(cluster.partition(2, 0).log().log_start_offset(), complete);

    // All records have expired on the disks, so the active segment is copied, too.
    uploaded(&leader, 45).await;
    check_local_retention(&cluster, 1);
    assert_eq!(leader.log().log_start_offset(), 45);
    write(&cluster, 1, 1).await;
    assert_eq!(leader.log().log_end_offset(), 46);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_deleted_while_the_object_store_does_not_work() {
    let works = Arc::new(AtomicBool::new(false));
    let seen = works.clone();
    let denied = Error::Denied {
        cause: "no credentials".to_owned(),
    };
    let refused = denied.clone();
    let memory = ObjectStore::in_memory();
    let store = memory.with_faults(move |_| match seen.load(Ordering::Relaxed) {
        true => Fault::None,
        false => Fault::Refused(refused.clone()),
    });
    let cluster = start(&store, &[]);
    write(&cluster, 1, 25).await;
    let leader = cluster.partition(1, 0);
    let storage = cluster.node(1).context.remote_storage().unwrap().clone();
    eventually(|| "noticed".into(), || storage.failure().is_some()).await;
    assert_eq!(storage.failure(), Some(denied.to_string()));
    check_local_retention(&cluster, 1);
    assert_eq!(leader.log().log_start_offset(), 0);
    assert!(
        leader.remote().query(|_| ()).is_err(),
        "it is unknown what the store has"
    );
    assert_eq!(leader.remote().log_start(0), Ok(0), "it has no older records");

    works.store(true, Ordering::Relaxed);
    uploaded(&leader, 20).await;
    assert_eq!(storage.failure(), None);
    check_local_retention(&cluster, 1);
    assert!(leader.log().log_start_offset() >= 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_continues_the_remote_log() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 25).await;
    uploaded(&cluster.partition(1, 0), 20).await;
    check_local_retention(&cluster, 1);
    cluster.converge().await;

    elect(&cluster, 2).await;
    assert!(cluster.partition(1, 0).remote().query(|_| ()).is_err());
    write(&cluster, 2, 25).await;
    let leader = cluster.partition(2, 0);
    uploaded(&leader, 40).await;
    let start = leader.log().log_start_offset();
    assert!(start >= 20);
    assert_eq!(leader.remote().log_start(start), Ok(0));
    let segments = leader.remote().query(|log| log.segments().to_vec());
    let segments = segments.unwrap().unwrap();
    assert!(
        segments
            .windows(2)
            .all(|pair| pair[0].end_offset == pair[1].id.base_offset),
        "{segments:?}"
    );
    check_local_retention(&cluster, 2);
    assert!(leader.log().log_start_offset() >= 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_requests_leave_no_gaps_and_no_other_records() {
    let memory = ObjectStore::in_memory();
    let mut requests = 0;
    let store = memory.with_faults(move |request| {
        // With the checks of its objects, each attempt to write a manifest would meet one of these regular faults.
        if request.kind == RequestKind::Get {
            return Fault::None;
        }
        requests += 1;
        match requests % 5 {
            0 => Fault::AnswerLost,
            3 => Fault::Refused(Error::Full {
                cause: "over quota".to_owned(),
            }),
            _ => Fault::None,
        }
    });
    let cluster = start(&store, &[]);
    for (round, leader_id) in (1..=3).enumerate() {
        if leader_id > 1 {
            elect(&cluster, leader_id).await;
        }
        write(&cluster, leader_id, 15).await;
        let leader = cluster.partition(leader_id, 0);
        let complete = leader.log().tiered().active_segment_base();
        assert!(complete > i64::try_from(round).unwrap() * 15);
        uploaded(&leader, complete).await;
        assert_eq!(
            remote_records(&memory, &leader).await,
            read_all(&leader, 0, complete)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_uploads_again_what_the_object_store_has_lost() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 25).await;
    let leader = cluster.partition(1, 0);
    uploaded(&leader, leader.log().tiered().active_segment_base()).await;
    let all = objects(&store, PartitionFolder::new(CLUSTER, key(0)).as_str()).await;
    store.delete(all, DeletionReason::Requested).await.unwrap();

    write(&cluster, 1, 20).await;
    let complete = leader.log().tiered().active_segment_base();
    uploaded(&leader, complete).await;
    assert_eq!(
        remote_records(&store, &leader).await,
        read_all(&leader, 0, complete)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn local_copies_stay_if_the_object_store_has_lost_the_manifest() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 25).await;
    let (node, leader) = (cluster.node(1), cluster.partition(1, 0));
    uploaded(&leader, leader.log().tiered().active_segment_base()).await;
    let (logs, now) = (
        node.remote_logs.clone().unwrap(),
        node.context.expiry_clock().now(),
    );
    assert_eq!(logs.confirm_copies(vec![leader.clone()], now).await.len(), 1);

    let all = objects(&store, PartitionFolder::new(CLUSTER, key(0)).as_str()).await;
    store.delete(all, DeletionReason::Requested).await.unwrap();
    assert!(logs.confirm_copies(vec![leader.clone()], now).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn local_copies_stay_until_another_broker_finds_the_manifest() {
    let outage = StoreOutage::default();
    let store = outage.store();
    let cluster = Cluster::start(Settings {
        topic_configs: TIERED.to_vec(),
        object_store: Some(store.clone()),
        store_of_broker_1: Some(ObjectStore::in_memory()),
        ..Settings::with_stable_isr()
    });
    cluster.finalize_features(SAFE_MODE_LEVEL);
    write(&cluster, 1, 25).await;
    let (node, leader) = (cluster.node(1), cluster.partition(1, 0));
    let is_recorded = || {
        if let Some(witness) = leader.remote().led(|log| log.unrecorded()).flatten() {
            let topics = vec![v1::TopicManifests {
                topic_id: topic_id_bytes(key(0).topic_id),
                partitions: vec![witness.to_proto(0)],
            }];
            cluster.commit(|_| (vec![Record::Manifests(v1::ManifestsRecord { topics })], ()));
        }
        leader.remote().led(|log| log.local_deletion_end()) >= Some(20)
    };
    eventually(|| "the manifest is recorded".into(), is_recorded).await;
    let (logs, now) = (
        node.remote_logs.clone().unwrap(),
        node.context.expiry_clock().now(),
    );
    let storage = node.context.remote_storage().unwrap();
    let confirm = || logs.confirm_copies(vec![leader.clone()], now);

    outage.set(true);
    assert!(confirm().await.is_empty());
    assert_eq!(storage.problem(), None, "the others do not know");
    assert!(confirm().await.is_empty() && confirm().await.is_empty());
    assert!(storage.problem().unwrap().contains("no other broker can confirm"));
    outage.set(false);
    assert!(confirm().await.is_empty());
    assert!(storage.problem().unwrap().contains("Keep both"));
    delete_confirmed_copies(&cluster, 1);
    assert_eq!(leader.log().log_start_offset(), 0);

    let later = ManifestId {
        leader_epoch: LeaderEpoch(1),
        sequence: 1_000,
    };
    let later = PartitionFolder::new(CLUSTER, key(0)).name(later.into());
    store.put(&later, "x".into()).await.unwrap();
    assert_eq!(confirm().await.len(), 1);
    delete_confirmed_copies(&cluster, 1);
    assert!(leader.log().log_start_offset() >= 20);
    eventually(|| "the problem ends".into(), || storage.problem().is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_partition_has_nothing_to_do() {
    let cluster = start(&ObjectStore::in_memory(), &[]);
    write(&cluster, 1, 25).await;
    let leader = cluster.partition(1, 0);
    let is_idle = || leader.remote().query(|log| log.is_idle()) == Ok(Some(true));
    eventually(|| "idle".into(), || stored_end(&leader) >= 20 && is_idle()).await;
    let next = leader.remote().query(|log| log.next_tick()).unwrap().flatten();
    let left = next.map(|next| next.since(leader.clock().mono()).as_secs());
    assert!(left.is_none_or(|seconds| seconds > 0), "{left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_deleted_in_the_object_store() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 45).await;
    let leader = cluster.partition(1, 0);
    let complete = leader.log().tiered().active_segment_base();
    uploaded(&leader, complete).await;
    check_local_retention(&cluster, 1);
    uploaded(&leader, 45).await;
    let copied = segments(&store).await;
    assert!(copied >= 4);

    let deletion = leader.delete_records(15).unwrap();
    assert_eq!(deletion.await.unwrap(), Ok(15));
    assert_eq!(leader.remote().log_start(complete), Ok(15));
    assert_eq!(leader.log().log_start_offset(), complete);
    segments_left(&store, copied - 1).await;
    let repeated = leader.delete_records(10).unwrap();
    assert_eq!(repeated.await.unwrap(), Ok(15), "as in Kafka");

    // The next leader knows it, too.
    elect(&cluster, 3).await;
    let leader = cluster.partition(3, 0);
    let start = || leader.remote().log_start(complete);
    eventually(|| format!("{:?}", start()), || start() == Ok(15)).await;

    let deletion = leader.delete_records(-1).unwrap();
    assert_eq!(deletion.await.unwrap(), Ok(45));
    assert_eq!(leader.log().log_start_offset(), 45);
    segments_left(&store, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_log_expires_in_the_object_store() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 45).await;
    let leader = cluster.partition(1, 0);
    uploaded(&leader, 30).await;
    cluster.configure(Some("t"), "retention.bytes", "2200000");
    let start = || leader.remote().log_start(leader.log().log_start_offset());
    eventually(
        || format!("{:?}", start()),
        || start().is_ok_and(|start| start >= 10),
    )
    .await;
    assert!(start().unwrap() <= 30);

    // The topic is not tiered any more.
    cluster.configure(Some("t"), "remote.log.delete.on.disable", "true");
    cluster.configure(Some("t"), "remote.storage.enable", "false");
    segments_left(&store, 0).await;
    assert_eq!(leader.remote().log_start(33), Ok(33));
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_of_removed_topics_are_deleted() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 25).await;
    uploaded(&cluster.partition(1, 0), 20).await;
    let topic = key(0).topic_id;
    let other = format!("{CLUSTER}/topics/other/0/segments/x");
    store.put(&other, "x".into()).await.unwrap();
    cluster.commit(|_| {
        let topic_id = bytes::Bytes::copy_from_slice(topic.as_bytes());
        let removed = Record::RemovedTopic(v1::RemovedTopicRecord {
            topic_id: topic_id.clone(),
            name: "t".into(),
            partitions: 1,
            removed_ms: cluster.node(1).context.clock().wall().0,
            final_point: None,
        });
        let remove = Record::RemoveTopic(v1::RemoveTopicRecord { topic_id });
        (vec![remove, removed], ())
    });
    let folder = topic_folder(CLUSTER, topic);
    let deadline = tokio::time::Instant::now() + super::cluster::PATIENCE;
    while !objects(&store, &folder).await.is_empty() {
        assert!(tokio::time::Instant::now() < deadline, "objects are left");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    assert_eq!(
        objects(&store, CLUSTER).await,
        [other],
        "unknown topics are left alone"
    );
}
