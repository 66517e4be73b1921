//! Consumers that read records which only the object store has.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::partition::{OffsetLookup, PartitionRead, Reader, Source};
use strom_object_store::{Error, Fault, ObjectStore};
use strom_proto::v1::{FetchPartition, FetchPartitionReply, FetchQuery};
use strom_records::BatchHeader;
use strom_replication::EpochEnd;
use strom_types::{ErrorCode, LeaderEpoch, Offset};

use super::cluster::{Cluster, eventually, key, read_all};
use super::follower_reads::Consumer;
use super::share_groups::{Gateway, add_group};
use super::tiered_storage::{check_local_retention, elect, start, uploaded, write};
use super::transactions::{Producer, abort, begin, end};

/// The writer's records all have this timestamp.
const WRITTEN_AT: i64 = 1_700_000_000_000;
/// Kafka's special timestamps (`ListOffsetsRequest`).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Copies all records of a leader, deletes them from the disks, and returns where the local log begins now.
async fn tier(cluster: &Cluster, leader: i32) -> Offset {
    let partition = cluster.partition(leader, 0);
    let end = partition.log().log_end_offset();
    uploaded(&partition, partition.log().tiered().active_segment_base()).await;
    // All records have expired on the disks, so this also ends the active segment.
    check_local_retention(cluster, leader);
    uploaded(&partition, end).await;
    check_local_retention(cluster, leader);
    assert_eq!(partition.log().log_start_offset(), end);
    cluster.converge().await;
    end
}

fn partition(fetch_offset: Offset) -> FetchPartition {
    FetchPartition {
        topic_id: key(0).topic_id.as_bytes().to_vec().into(),
        partition: 0,
        fetch_offset,
        max_bytes: 1 << 20,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
    }
}

/// Fetches partition 0 without waiting for new records.
async fn fetch(
    consumer: &mut Consumer,
    partition: FetchPartition,
    read_committed: bool,
) -> (FetchPartitionReply, Bytes) {
    let query = FetchQuery {
        min_bytes: 1,
        max_bytes: 1 << 20,
        read_committed,
        partitions: vec![partition],
        ..Default::default()
    };
    consumer.send(query).await;
    let mut reply = consumer.reply_with_records().await;
    let records = reply.payload.take_bytes(reply.payload.len()).unwrap();
    (reply.head.partitions.remove(0), records)
}

/// Fetches until there are records. The object store may be slower than `remote.fetch.max.wait.ms`.
async fn fetch_records(
    consumer: &mut Consumer,
    offset: Offset,
    read_committed: bool,
) -> (FetchPartitionReply, Bytes) {
    loop {
        let (reply, records) = fetch(consumer, partition(offset), read_committed).await;
        assert_eq!(reply.error, 0, "at {offset}");
        if !records.is_empty() {
            return (reply, records);
        }
    }
}

fn header(mut records: &[u8]) -> BatchHeader {
    let mut last = BatchHeader::parse(records).unwrap();
    while let Some(rest) = records.get(last.total_len()..).filter(|rest| !rest.is_empty()) {
        (records, last) = (rest, BatchHeader::parse(rest).unwrap());
    }
    last
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_read_the_whole_log() {
    let cluster = start(&ObjectStore::in_memory(), &[]);
    let mut producer = Producer::new(&cluster).await;
    assert_eq!(begin(&cluster, &mut producer, 0, 0).await, 0);
    write(&cluster, 1, 12).await;
    assert_eq!(end(&cluster, 1, abort(0, 1)).await, 0);
    write(&cluster, 1, 30).await;
    let leader = cluster.partition(1, 0);
    let mut expected = read_all(&leader, 0, leader.log().log_end_offset());
    let local_start = tier(&cluster, 1).await;
    write(&cluster, 1, 3).await;
    let log_end = local_start + 3;
    expected.extend(read_all(&leader, local_start, log_end));

    let mut consumer = Consumer::of(&cluster, 1).await;
    for read_committed in [false, true] {
        let (mut next, mut read) = (0, Vec::new());
        while next < log_end {
            let (reply, records) = fetch_records(&mut consumer, next, read_committed).await;
            assert_eq!((reply.high_watermark, reply.log_start_offset), (log_end, 0));
            let aborted: Vec<_> = reply.aborted.iter().map(|txn| txn.first_offset).collect();
            let overlaps = read_committed && next <= 13;
            assert_eq!(aborted, if overlaps { vec![0] } else { vec![] }, "at {next}");
            next = header(&records).next_offset();
            read.extend_from_slice(&records);
        }
        assert!(read == expected, "read_committed: {read_committed}");
    }
    let traffic = leader.traffic();
    assert!(traffic.remote_fetch_requests.get() > 0 && traffic.remote_fetch_bytes.get() > 0);
    assert_eq!(traffic.remote_fetch_errors.get(), 0);
    // Followers leave these reads to the leader.
    let mut consumer = Consumer::of(&cluster, 2).await;
    consumer.request_under(1, 0, true, false).await;
    let refused = consumer.reply().await.partitions.remove(0);
    assert_eq!(refused.error, ErrorCode::KafkaStorageError as i32);
}

/// What the object store does with requests for segments.
#[derive(Clone, Default)]
struct SegmentFaults {
    /// 0 = none, 1 = slow, 2 = refused.
    kind: Arc<AtomicU8>,
    requests: Arc<AtomicUsize>,
}

impl SegmentFaults {
    fn set(&self, kind: u8) {
        self.kind.store(kind, Relaxed);
    }

    /// Applies to objects whose name contains `part`.
    fn of(&self, store: &ObjectStore, part: &'static str) -> ObjectStore {
        let faults = self.clone();
        store.with_faults(move |request| {
            if !request.name.contains(part) {
                return Fault::None;
            }
            faults.requests.fetch_add(1, Relaxed);
            match faults.kind.load(Relaxed) {
                0 => Fault::None,
                1 => Fault::Delayed(Duration::from_millis(500)),
                _ => Fault::Refused(Error::Denied {
                    cause: "no credentials".to_owned(),
                }),
            }
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_object_store_delays_only_its_own_records() {
    let faults = SegmentFaults::default();
    let cluster = start(&faults.of(&ObjectStore::in_memory(), "/segments/"), &[]);
    write(&cluster, 1, 24).await;
    let local_start = tier(&cluster, 1).await;
    write(&cluster, 1, 1).await;
    cluster.configure(None, "remote.fetch.max.wait.ms", "1");
    faults.set(1);
    let mut consumer = Consumer::of(&cluster, 1).await;
    let (reply, records) = fetch(&mut consumer, partition(0), false).await;
    assert_eq!((reply.error, reply.high_watermark, records.len()), (0, 25, 0));
    let (_, local) = fetch(&mut consumer, partition(local_start), false).await;
    assert!(!local.is_empty());
    let (_, records) = fetch_records(&mut consumer, 0, false).await;
    assert_eq!(
        BatchHeader::parse(&records).unwrap().base_offset,
        0,
        "what arrived late is cached"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_retry_while_the_object_store_does_not_work() {
    let faults = SegmentFaults::default();
    let cluster = start(&faults.of(&ObjectStore::in_memory(), "/segments/"), &[]);
    write(&cluster, 1, 24).await;
    let local_start = tier(&cluster, 1).await;
    write(&cluster, 1, 1).await;
    faults.set(2);
    let mut consumer = Consumer::of(&cluster, 1).await;
    let (reply, _) = fetch(&mut consumer, partition(0), false).await;
    assert_eq!(reply.error, ErrorCode::KafkaStorageError as i32);
    let (reply, records) = fetch(&mut consumer, partition(local_start), false).await;
    assert_eq!(
        (reply.error, reply.log_start_offset, records.is_empty()),
        (0, 0, false)
    );
    let errors = cluster.partition(1, 0).traffic().remote_fetch_errors.get();
    assert_eq!(errors, 1);
    faults.set(0);
    fetch_records(&mut consumer, 0, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_does_not_guess_where_the_log_begins() {
    let faults = SegmentFaults::default();
    let cluster = start(&faults.of(&ObjectStore::in_memory(), "/manifests"), &[]);
    write(&cluster, 1, 24).await;
    let local_start = tier(&cluster, 1).await;
    write(&cluster, 1, 1).await;
    faults.set(2);
    elect(&cluster, 2).await;
    let leader = cluster.partition(2, 0);
    let mut consumer = Consumer::of(&cluster, 2).await;
    let is_ready = || leader.admit_read(None, None).is_ok() && leader.high_watermark() == 25;
    eventually(|| "the new leader serves".into(), is_ready).await;
    let (reply, _) = fetch(&mut consumer, partition(0), false).await;
    assert_eq!(reply.error, ErrorCode::KafkaStorageError as i32);
    let (reply, records) = fetch(&mut consumer, partition(local_start), false).await;
    assert_eq!(
        (reply.error, reply.log_start_offset, records.is_empty()),
        (0, -1, false)
    );
    let list = |timestamp| {
        leader
            .list_offset(lookup(timestamp), None)
            .map(|found| found.offset)
    };
    assert_eq!(list(EARLIEST), Err(ErrorCode::KafkaStorageError));
    assert_eq!(list(EARLIEST_LOCAL), Ok(local_start));
    faults.set(0);
    eventually(|| format!("{:?}", list(EARLIEST)), || list(EARLIEST) == Ok(0)).await;
    fetch_records(&mut consumer, 0, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_at_the_local_log_start_validates_its_position_without_the_object_store() {
    let faults = SegmentFaults::default();
    let cluster = start(&faults.of(&ObjectStore::in_memory(), "/manifests"), &[]);
    write(&cluster, 1, 11).await;
    let (_, epoch) = cluster.partition(1, 0).leader();
    let end_offset = tier(&cluster, 1).await;
    faults.set(2);
    elect(&cluster, 2).await;
    let leader = cluster.partition(2, 0);
    let end = || leader.end_offset_for_epoch(None, epoch);
    let expected = Ok(Some(EpochEnd { epoch, end_offset }));
    eventually(|| format!("{:?}", end()), || end() == expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_replaced_during_the_read_returns_nothing() {
    let faults = SegmentFaults::default();
    let cluster = start(&faults.of(&ObjectStore::in_memory(), "/segments/"), &[]);
    write(&cluster, 1, 25).await;
    tier(&cluster, 1).await;
    cluster.configure(None, "remote.fetch.max.wait.ms", "60000");
    faults.set(1);
    let before = faults.requests.load(Relaxed);
    let mut consumer = Consumer::of(&cluster, 1).await;
    consumer.request_under(1, 0, false, false).await;
    let is_reading = || faults.requests.load(Relaxed) > before;
    eventually(|| "the object store is asked".into(), is_reading).await;
    elect(&cluster, 2).await;
    let reply = consumer.reply().await;
    assert_eq!(reply.partitions[0].error, ErrorCode::NotLeaderOrFollower as i32);
}

/// Retention may run between the moment when a fetch gets its bounds and the read (KAFKA-16073).
#[tokio::test(flavor = "multi_thread")]
async fn offsets_stay_valid_when_the_local_log_start_moves() {
    let cluster = start(&ObjectStore::in_memory(), &[]);
    write(&cluster, 1, 25).await;
    let leader = cluster.partition(1, 0);
    let bounds = leader.admit_fetch(Reader::default(), None).unwrap().fetch;
    assert!(tier(&cluster, 1).await > 3);
    let read = PartitionRead {
        offset: 3,
        last_fetched_epoch: None,
        read_committed: false,
        max_bytes: 1 << 20,
        min_one: true,
    };
    assert!(leader.read(bounds, &read, Source::Memory).unwrap().is_none());
    let part = leader.read(bounds, &read, Source::Files(None)).unwrap().unwrap();
    assert_eq!((part.len, part.is_late), (0, true));
}

fn lookup(timestamp: i64) -> OffsetLookup {
    OffsetLookup {
        timestamp,
        leader_epoch: None,
        read_committed: false,
    }
}

/// Offset and leader epoch, as clients get them.
async fn list(cluster: &Cluster, broker: i32, timestamp: i64) -> (Offset, i32) {
    let (leader, lookup) = (cluster.partition(broker, 0), lookup(timestamp));
    let remote_reads = cluster.node(broker).broker.remote_reads().clone();
    let remote = remote_reads.look_up(&leader, &lookup, None).await.unwrap();
    let found = leader.list_offset(lookup, remote).unwrap();
    (found.offset, found.leader_epoch.get())
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_and_epochs_include_the_object_store() {
    let cluster = start(&ObjectStore::in_memory(), &[]);
    let leader = cluster.partition(1, 0);
    let is_ready = || leader.remote().query(|_| ()).is_ok();
    eventually(|| "the manifests are listed".into(), is_ready).await;
    assert_eq!(
        list(&cluster, 1, EARLIEST_PENDING_UPLOAD).await.0,
        0,
        "nothing is uploaded"
    );
    assert_eq!(list(&cluster, 1, LATEST_TIERED).await.0, -1);
    write(&cluster, 1, 15).await;
    elect(&cluster, 2).await;
    write(&cluster, 2, 29).await;
    let local_start = tier(&cluster, 2).await;
    write(&cluster, 2, 1).await;
    let (first, second) = (1, 2);
    for (timestamp, expected) in [
        (EARLIEST, (0, first)),
        (EARLIEST_LOCAL, (local_start, second)),
        (LATEST_TIERED, (local_start - 1, second)),
        (EARLIEST_PENDING_UPLOAD, (local_start, second)),
        (LATEST, (45, second)),
        (MAX_TIMESTAMP, (0, first)),
        (0, (0, first)),
        (WRITTEN_AT, (0, first)),
        (WRITTEN_AT + 1, (-1, -1)),
    ] {
        assert_eq!(list(&cluster, 2, timestamp).await, expected, "{timestamp}");
    }

    let leader = cluster.partition(2, 0);
    let end_of_first = EpochEnd {
        epoch: LeaderEpoch(first),
        end_offset: 15,
    };
    let end = leader.end_offset_for_epoch(None, LeaderEpoch(first));
    assert_eq!(end, Ok(Some(end_of_first)));
    let mut consumer = Consumer::of(&cluster, 2).await;
    let position = |fetch_offset| FetchPartition {
        last_fetched_epoch: first,
        ..partition(fetch_offset)
    };
    let (reply, _) = fetch(&mut consumer, position(15), false).await;
    assert_eq!((reply.error, reply.diverging_epoch), (0, None));
    let (reply, _) = fetch(&mut consumer, position(16), false).await;
    let diverging = reply.diverging_epoch.unwrap();
    assert_eq!((diverging.epoch, diverging.end_offset), (first, 15));
}

#[tokio::test(flavor = "multi_thread")]
async fn share_groups_read_the_whole_log() {
    let cluster = start(&ObjectStore::in_memory(), &[]);
    add_group(&cluster);
    write(&cluster, 1, 24).await;
    tier(&cluster, 1).await;
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    let mut next = 0;
    while next < 25 {
        for (first, last, deliveries) in gateway.fetch(1).await {
            assert_eq!((first, deliveries), (next, 1));
            next = last + 1;
            let accepted = gateway.acknowledge(1, &[(first, last, &[1])]).await;
            assert_eq!(accepted, ErrorCode::None);
        }
    }
}
