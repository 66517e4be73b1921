//! Consumers of share groups at the leaders of their partitions (KIP-932).

use std::time::Duration;

use bytes::Bytes;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::Registry;
use strom_proto::convert::{partition_key, topic_id_bytes};
use strom_proto::splice::{self, Payload, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{
    self, ShareAcknowledgementBatch, ShareFetchQuery, ShareReplyHead, ShareRequestHead,
    metadata_record::Record,
};
use strom_records::BatchIter;
use strom_replication::{Acks, RoleKind};
use strom_types::{BrokerId, ErrorCode, GROUP_METADATA_TOPIC, TopicId, TopicIdPartition};
use tokio::time::{Instant, timeout};
use tonic::metadata::MetadataMap;

use super::cluster::{Cluster, Settings, endpoint, eventually, key, new_partition, read_all, topic_record};
use super::node::REQUEST_BYTES;
use super::transactions::{Producer, abort, begin, end};
use super::writing::{Writer, batch};

const PATIENCE: Duration = Duration::from_secs(20);
const ACCEPT: u8 = 1;
const RELEASE: u8 = 2;
const REJECT: u8 = 3;
const RENEW: u8 = 4;

/// A gateway's stream to one broker. Its consumers are identified by number.
pub(super) struct Gateway {
    requests: SplicedSender<ShareRequestHead>,
    replies: SplicedStream<ShareReplyHead>,
    next: u64,
}

/// First offset, last offset and delivery count.
type AcquiredRange = (i64, i64, i32);
/// First offset, last offset, and acknowledge types.
type AcknowledgedRanges<'a> = &'a [(i64, i64, &'a [u8])];

impl Gateway {
    pub(super) async fn to(cluster: &Cluster, broker: i32) -> Self {
        let transport = cluster
            .node(3)
            .peers
            .data(BrokerId(broker), &endpoint(broker))
            .unwrap();
        let (requests, body) = splice::channel(1 << 20);
        let path = "/strom.v1.ShareData/Share";
        let replies = splice::open(transport, path, MetadataMap::new(), body, 1 << 24).await;
        Gateway {
            requests,
            replies: replies.unwrap(),
            next: 0,
        }
    }

    async fn send(&mut self, head: ShareRequestHead) -> u64 {
        self.next += 1;
        let head = ShareRequestHead {
            correlation: self.next,
            begins_session: true,
            group_id: match head.group_id.as_str() {
                "" => "g".into(),
                _ => head.group_id,
            },
            ..head
        };
        self.requests
            .send(SplicedMessage::new(head, Payload::new()))
            .await
            .unwrap();
        self.next
    }

    async fn reply(&mut self) -> SplicedMessage<ShareReplyHead> {
        let reply = timeout(PATIENCE, self.replies.next()).await;
        reply.expect("a reply in time").unwrap().unwrap()
    }

    async fn request(&mut self, head: ShareRequestHead) -> ShareReplyHead {
        let correlation = self.send(head).await;
        let reply = self.reply().await.head;
        assert_eq!(reply.correlation, correlation);
        reply
    }

    /// Fetches from partition 0, and waits for records.
    pub(super) async fn fetch(&mut self, session: u64) -> Vec<AcquiredRange> {
        acquired(&self.request(fetch(session)).await)
    }

    pub(super) async fn acknowledge(&mut self, session: u64, batches: AcknowledgedRanges<'_>) -> ErrorCode {
        let reply = self.request(acknowledge(session, batches)).await;
        ErrorCode::try_from(reply.acknowledgements[0].error).unwrap()
    }

    /// The client's connection has ended.
    async fn end(&mut self, session: u64) {
        self.send(ShareRequestHead {
            session,
            ends_session: true,
            ..Default::default()
        })
        .await;
        self.reply().await;
    }
}

fn fetch(session: u64) -> ShareRequestHead {
    ShareRequestHead {
        session,
        fetch: Some(ShareFetchQuery {
            max_wait_ms: 20_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            batch_size: 500,
            partitions: vec![partition_key(key(0))],
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn acknowledge(session: u64, batches: AcknowledgedRanges<'_>) -> ShareRequestHead {
    let batches = batches
        .iter()
        .map(|(first, last, types)| ShareAcknowledgementBatch {
            first_offset: *first,
            last_offset: *last,
            types: types.to_vec().into(),
        });
    ShareRequestHead {
        session,
        acknowledgements: vec![v1::ShareAcknowledgements {
            topic_id: topic_id_bytes(key(0).topic_id),
            partition: 0,
            batches: batches.collect(),
        }],
        ..Default::default()
    }
}

fn acquired(reply: &ShareReplyHead) -> Vec<AcquiredRange> {
    assert_eq!((reply.error, reply.partitions[0].error), (0, 0));
    let acquired = reply.partitions[0].acquired.iter();
    acquired
        .map(|records| (records.first_offset, records.last_offset, records.delivery_count))
        .collect()
}

/// Group `g` reads from the start of the partitions.
fn cluster() -> Cluster {
    let cluster = Cluster::start(Settings {
        partitions: 2,
        ..Settings::default()
    });
    add_group(&cluster);
    cluster
}

pub(super) fn add_group(cluster: &Cluster) {
    let offsets = TopicIdPartition::new(TopicId::from_bytes([7; 16]), 0);
    let records = vec![
        topic_record(offsets.topic_id, GROUP_METADATA_TOPIC),
        new_partition(offsets, 2, 2),
    ];
    cluster.commit(|_| (records, ()));
    configure(cluster, "share.auto.offset.reset", "earliest");
}

fn configure(cluster: &Cluster, name: &str, value: &str) {
    let record = Record::Config(v1::ConfigRecord {
        resource_type: v1::ConfigResourceType::Group.into(),
        resource_name: "g".into(),
        key: name.into(),
        value: Some(value.into()),
    });
    cluster.commit(|_| (vec![record], ()));
}

/// Group `g` gets the dead-letter topic `dlq.g`. Returns its only partition, which broker 2 leads. Groups may not write
/// to it yet.
fn dead_letter_topic(cluster: &Cluster) -> TopicIdPartition {
    let topic = TopicIdPartition::new(TopicId::from_bytes([6; 16]), 0);
    let records = vec![topic_record(topic.topic_id, "dlq.g"), new_partition(topic, 2, 2)];
    cluster.commit(|_| (records, ()));
    configure(cluster, "errors.deadletterqueue.topic.name", "dlq.g");
    topic
}

fn allow_dead_letters(cluster: &Cluster) {
    cluster.configure(Some("dlq.g"), "errors.deadletterqueue.group.enable", "true");
}

/// Writes single records.
async fn write(cluster: &Cluster, broker: i32, count: usize) {
    let mut writer = Writer::new();
    for _ in 0..count {
        writer
            .write(&cluster.partition(broker, 0), Acks::All, b"x")
            .unwrap();
        writer.outcome().await.unwrap();
    }
}

/// Writes a record that is so large that the log keeps its batch in two pieces.
async fn write_large(cluster: &Cluster, broker: i32, partition: i32) {
    let mut writer = Writer::new();
    let partition = cluster.partition(broker, partition);
    writer.write(&partition, Acks::All, &[b'x'; 5_000]).unwrap();
    writer.outcome().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn large_records_are_delivered() {
    let cluster = cluster();
    write(&cluster, 1, 1).await;
    write_large(&cluster, 1, 0).await;
    write_large(&cluster, 1, 0).await;
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    gateway.send(fetch(1)).await;
    let mut reply = gateway.reply().await;
    assert_eq!(acquired(&reply.head), [(0, 3, 1)]);
    let records = reply.payload.take_bytes(reply.payload.len()).unwrap();
    let batches: Result<Vec<_>, _> = BatchIter::new(records).collect();
    let offsets: Vec<i64> = batches
        .unwrap()
        .iter()
        .map(|batch| batch.header.base_offset)
        .collect();
    assert_eq!(offsets, [0, 1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_without_room_for_a_partition_say_that_there_is_more() {
    let cluster = cluster();
    let mut gateway = Gateway::to(&cluster, 1).await;
    let request = |partitions: &[i32]| {
        let mut request = fetch(1);
        let query = request.fetch.as_mut().unwrap();
        let keys = partitions.iter().map(|partition| partition_key(key(*partition)));
        (query.partitions, query.max_bytes) = (keys.collect(), 6_000);
        request
    };
    for partition in [0, 1] {
        write_large(&cluster, 1, partition).await;
        let reply = gateway.request(request(&[partition])).await;
        assert_eq!((acquired(&reply), reply.has_more), (vec![(0, 0, 1)], false));
        write_large(&cluster, 1, partition).await;
    }
    let reply = gateway.request(request(&[0, 1])).await;
    assert_eq!(acquired(&reply), [(1, 1, 1)]);
    assert!(reply.partitions[1].acquired.is_empty() && reply.has_more);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_with_enough_records_does_not_wait_for_more_bytes() {
    let cluster = cluster();
    write(&cluster, 1, 3).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    let mut request = fetch(1);
    let query = request.fetch.as_mut().unwrap();
    (query.max_records, query.min_bytes, query.max_wait_ms) = (2, 1 << 19, 600_000);
    assert_eq!(acquired(&gateway.request(request).await), [(0, 1, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_that_receives_nothing_leaves_memory_to_others() {
    let cluster = cluster();
    cluster.node(1).share_coordinator.begin_at_start();
    let mut writer = Writer::new();
    for _ in 0..12 {
        let partition = cluster.partition(1, 0);
        writer.write(&partition, Acks::All, &[7; 100_000]).unwrap();
        writer.outcome().await.unwrap();
    }
    let request = |session| ShareRequestHead {
        group_id: format!("group-{session}"),
        ..fetch(session)
    };
    // Each group gets a megabyte. Together, that is more than the budget.
    let mut stalled = Gateway::to(&cluster, 1).await;
    for session in 0..150 {
        stalled.send(request(session)).await;
    }
    let used = || cluster.node(1).data.reply_bytes();
    eventually(
        || format!("replies wait: {}", used()),
        || used() > REQUEST_BYTES / 32,
    )
    .await;
    let mut other = Gateway::to(&cluster, 1).await;
    for session in 150..170 {
        let reply = other.request(request(session)).await;
        assert!(!acquired(&reply).is_empty());
        assert!(used() < REQUEST_BYTES / 8, "{}", used());
    }
    drop(stalled);
    eventually(|| format!("nothing waits: {}", used()), || used() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn former_leaders_stop_asking_for_the_state() {
    let cluster = cluster();
    write(&cluster, 1, 1).await;
    let coordinator = cluster.node(1).share_coordinator.clone();
    coordinator.refuse_with(Some(ErrorCode::CoordinatorLoadInProgress));
    let mut gateway = Gateway::to(&cluster, 1).await;
    gateway.send(fetch(1)).await;
    eventually(|| "the leader asks".into(), || coordinator.reads() > 0).await;
    cluster.converge().await;
    cluster.elect(2, &[1, 2, 3]);
    let refused = gateway.reply().await.head;
    assert_eq!(refused.partitions[0].error, ErrorCode::NotLeaderOrFollower as i32);
    // The pause between two reads is up to a second.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    let reads = coordinator.reads();
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert_eq!(coordinator.reads(), reads);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_is_delivered_to_one_consumer() {
    let cluster = cluster();
    write(&cluster, 1, 3).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    gateway.send(fetch(1)).await;
    let mut first = gateway.reply().await;
    assert_eq!(acquired(&first.head), [(0, 2, 1)]);
    let length = usize::try_from(first.head.partitions[0].length).unwrap();
    assert_eq!(length, first.payload.len());
    assert!(
        first.payload.take_bytes(length).unwrap().len() > 3 * 61,
        "three batches"
    );
    // The second consumer waits for the next record.
    gateway.send(fetch(2)).await;
    write(&cluster, 1, 1).await;
    assert_eq!(acquired(&gateway.reply().await.head), [(3, 3, 1)]);
    assert_eq!(
        gateway
            .acknowledge(1, &[(0, 1, &[ACCEPT]), (2, 2, &[RELEASE])])
            .await,
        ErrorCode::None
    );
    assert_eq!(gateway.fetch(2).await, [(2, 2, 2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_continues_after_the_acknowledged_records() {
    let cluster = cluster();
    write(&cluster, 1, 4).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    assert_eq!(gateway.fetch(1).await, [(0, 3, 1)]);
    assert_eq!(
        gateway.acknowledge(1, &[(0, 1, &[ACCEPT])]).await,
        ErrorCode::None
    );
    cluster.converge().await;
    cluster.elect(2, &[1, 2, 3]);
    let replica = cluster.partition(2, 0);
    eventually(|| "2 leads".into(), || replica.role() == RoleKind::Leader).await;
    let mut next = Gateway::to(&cluster, 2).await;
    // Only acknowledgements are durable, so the deliveries of the lost leader are forgotten.
    assert_eq!(next.fetch(1).await, [(2, 3, 1)]);
    let late = gateway.request(acknowledge(1, &[(2, 3, &[ACCEPT])])).await;
    let late = &late.acknowledgements[0];
    assert_eq!(late.error, ErrorCode::NotLeaderOrFollower as i32);
    assert_eq!(late.current_leader.unwrap().leader_id, 2);
    let refused = gateway.request(fetch(1)).await;
    assert_eq!(refused.partitions[0].error, ErrorCode::NotLeaderOrFollower as i32);
    assert_eq!(refused.partitions[0].current_leader.unwrap().leader_id, 2);
    assert_eq!(next.acknowledge(1, &[(2, 3, &[ACCEPT])]).await, ErrorCode::None);
    assert_eq!(cluster.node(1).share_coordinator.start_offset("g", key(0)), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_lost_consumers_are_delivered_again() {
    let cluster = cluster();
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    assert_eq!(gateway.fetch(1).await, [(0, 0, 1)]);
    gateway.send(fetch(2)).await;
    // The reply to the end of the session may arrive before or after that to the fetch.
    gateway
        .send(ShareRequestHead {
            session: 1,
            ends_session: true,
            ..Default::default()
        })
        .await;
    let mut replies = [gateway.reply().await.head, gateway.reply().await.head];
    replies.sort_by_key(|reply| reply.correlation);
    assert_eq!(acquired(&replies[0]), [(0, 0, 2)]);
    // The end of a gateway's stream ends all its sessions. That is not the consumers' fault.
    let mut other = Gateway::to(&cluster, 1).await;
    other.send(fetch(1)).await;
    drop(gateway);
    assert_eq!(acquired(&other.reply().await.head), [(0, 0, 2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restarts_of_gateways_do_not_count_as_deliveries() {
    let cluster = cluster();
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    for session in 0..10 {
        assert_eq!(gateway.fetch(session).await, [(0, 0, 1)]);
        let end = ShareRequestHead {
            session,
            ends_session: true,
            end_reason: v1::ShareSessionEnd::Restart.into(),
            ..Default::default()
        };
        gateway.request(end).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_expire_unless_they_are_renewed() {
    let cluster = cluster();
    configure(&cluster, "share.record.lock.duration.ms", "1000");
    write(&cluster, 1, 2).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    let reply = gateway.request(fetch(1)).await;
    assert_eq!(
        (acquired(&reply), reply.lock_duration_ms),
        (vec![(0, 1, 1)], 1000)
    );
    let begun = Instant::now();
    gateway.send(fetch(2)).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    let renewal = ShareRequestHead {
        is_renew: true,
        ..acknowledge(1, &[(0, 0, &[RENEW])])
    };
    assert_eq!(gateway.request(renewal).await.acknowledgements[0].error, 0);
    assert_eq!(acquired(&gateway.reply().await.head), [(1, 1, 2)]);
    assert_eq!(gateway.fetch(2).await, [(0, 0, 2)]);
    assert!(begun.elapsed() >= Duration::from_millis(1500));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_acknowledgements_change_nothing() {
    let cluster = cluster();
    write(&cluster, 1, 4).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    assert_eq!(gateway.fetch(1).await, [(0, 3, 1)]);
    let invalid: [(u64, AcknowledgedRanges<'_>, ErrorCode); 9] = [
        (2, &[(0, 0, &[ACCEPT])], ErrorCode::InvalidRecordState),
        (1, &[(3, 4, &[ACCEPT])], ErrorCode::InvalidRecordState),
        (
            1,
            &[(2, 2, &[ACCEPT]), (1, 1, &[ACCEPT])],
            ErrorCode::InvalidRequest,
        ),
        (
            1,
            &[(0, 2, &[ACCEPT]), (2, 3, &[ACCEPT])],
            ErrorCode::InvalidRequest,
        ),
        (1, &[(1, 0, &[ACCEPT])], ErrorCode::InvalidRequest),
        (1, &[(0, 3, &[ACCEPT, ACCEPT])], ErrorCode::InvalidRequest),
        (1, &[(0, 0, &[])], ErrorCode::InvalidRequest),
        (1, &[(0, 0, &[RENEW])], ErrorCode::InvalidRequest),
        (1, &[(0, i64::MAX, &[ACCEPT])], ErrorCode::InvalidRecordState),
    ];
    for (session, batches, expected) in invalid {
        assert_eq!(
            gateway.acknowledge(session, batches).await,
            expected,
            "{batches:?}"
        );
    }
    assert_eq!(
        gateway.acknowledge(1, &[(0, 3, &[ACCEPT])]).await,
        ErrorCode::None
    );
    assert_eq!(
        gateway.acknowledge(1, &[(0, 3, &[ACCEPT])]).await,
        ErrorCode::None,
        "below the start offset"
    );
    let unknown = v1::ShareAcknowledgements {
        topic_id: vec![1; 3].into(),
        ..Default::default()
    };
    let reply = gateway
        .request(ShareRequestHead {
            session: 1,
            acknowledgements: vec![unknown],
            ..Default::default()
        })
        .await;
    assert_eq!(reply.acknowledgements[0].error, ErrorCode::InvalidRequest as i32);
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledgements_wait_for_the_coordinator() {
    let cluster = cluster();
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    assert_eq!(gateway.fetch(1).await, [(0, 0, 1)]);
    let coordinator = cluster.node(1).share_coordinator.clone();
    coordinator.refuse_with(Some(ErrorCode::CoordinatorLoadInProgress));
    gateway.send(acknowledge(1, &[(0, 0, &[ACCEPT])])).await;
    let early = timeout(Duration::from_millis(300), gateway.replies.next()).await;
    assert!(early.is_err(), "nothing is durable yet");
    coordinator.refuse_with(None);
    assert_eq!(gateway.reply().await.head.acknowledgements[0].error, 0);
    coordinator.refuse_with(Some(ErrorCode::UnknownServerError));
    write(&cluster, 1, 1).await;
    assert_eq!(gateway.fetch(1).await, [(1, 1, 1)]);
    let refused = gateway.acknowledge(1, &[(1, 1, &[ACCEPT])]).await;
    assert_eq!(refused, ErrorCode::UnknownServerError);
    coordinator.refuse_with(None);
    assert_eq!(
        gateway.acknowledge(1, &[(1, 1, &[ACCEPT])]).await,
        ErrorCode::None,
        "the consumer still has it"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn read_committed_groups_get_no_aborted_records() {
    let cluster = cluster();
    configure(&cluster, "share.isolation.level", "read_committed");
    let mut producer = Producer::new(&cluster).await;
    for (sequence, commit) in [(0, false), (1, true)] {
        begin(&cluster, &mut producer, 0, sequence).await;
        let marker = v1::TxnMarker {
            commit,
            ..abort(0, 1)
        };
        assert_eq!(end(&cluster, 1, marker).await, 0);
    }
    let mut gateway = Gateway::to(&cluster, 1).await;
    // Offset 0 is aborted by the marker at offset 1.
    assert_eq!(gateway.fetch(1).await, [(2, 2, 1)]);
    assert_eq!(
        gateway.acknowledge(1, &[(2, 2, &[ACCEPT])]).await,
        ErrorCode::None
    );
    write(&cluster, 1, 1).await;
    assert_eq!(gateway.fetch(1).await, [(4, 4, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_records_are_copied_to_the_dead_letter_topic() {
    let cluster = cluster();
    let topic = dead_letter_topic(&cluster);
    allow_dead_letters(&cluster);
    write(&cluster, 1, 1).await;
    write_large(&cluster, 1, 0).await;
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    assert_eq!(gateway.fetch(1).await, [(0, 2, 1)]);
    let outcome = gateway.acknowledge(1, &[(0, 1, &[ACCEPT, REJECT]), (2, 2, &[ACCEPT])]);
    assert_eq!(outcome.await, ErrorCode::None);
    let copies = cluster.node(2).partitions.get(topic).unwrap();
    eventually(|| "the copy is written".into(), || copies.high_watermark() == 1).await;
    let stored = Bytes::from(read_all(&copies, 0, 1));
    let batch = BatchIter::new(stored).next().unwrap().unwrap();
    let copy = batch.records(1 << 20).unwrap().next().unwrap().unwrap();
    assert_eq!((copy.key, copy.value), (None, None));
    let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let headers: Vec<_> = copy
        .headers
        .iter()
        .map(|header| format!("{}={}", text(&header.key), text(&header.value.unwrap())))
        .collect();
    let expected = [
        "__dlq.errors.topic=t",
        "__dlq.errors.partition=0",
        "__dlq.errors.offset=1",
        "__dlq.errors.group=g",
        "__dlq.errors.delivery.count=1",
        "__dlq.errors.message=rejected by a consumer",
        "__dlq.strom.topic.id=09090909-0909-0909-0909-090909090909",
        "__dlq.strom.record=disabled",
    ];
    assert_eq!(headers, expected);
    let coordinator = &cluster.node(1).share_coordinator;
    let start = || coordinator.start_offset("g", key(0));
    eventually(|| format!("archived up to {}", start()), || start() == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_one_batch_wait_for_their_own_copies() {
    let cluster = cluster();
    let topic = dead_letter_topic(&cluster);
    configure(&cluster, "share.delivery.count.limit", "2");
    let mut writer = Writer::new();
    let two = batch(&[b"x", b"y"]);
    writer
        .write_batch(&cluster.partition(1, 0), Acks::All, &two)
        .unwrap();
    writer.outcome().await.unwrap();
    let mut gateway = Gateway::to(&cluster, 1).await;
    assert_eq!(gateway.fetch(1).await, [(0, 1, 1)]);
    let released = gateway.acknowledge(1, &[(0, 1, &[RELEASE])]).await;
    assert_eq!(released, ErrorCode::None);
    assert_eq!(gateway.fetch(1).await, [(0, 1, 2)]);
    let rejected = gateway.acknowledge(1, &[(0, 0, &[REJECT])]).await;
    assert_eq!(rejected, ErrorCode::None);
    // The group gives up the second record as well, but cannot store this before the first one is copied.
    let coordinator = cluster.node(1).share_coordinator.clone();
    coordinator.refuse_with(Some(ErrorCode::CoordinatorLoadInProgress));
    gateway.end(1).await;
    allow_dead_letters(&cluster);
    let copies = cluster.node(2).partitions.get(topic).unwrap();
    eventually(|| "the first copy".into(), || copies.high_watermark() == 1).await;
    // The leader needs a moment to archive the first record.
    tokio::time::sleep(Duration::from_millis(300)).await;
    coordinator.refuse_with(None);
    eventually(|| "the second copy".into(), || copies.high_watermark() == 2).await;
    let start = || coordinator.start_offset("g", key(0));
    eventually(|| format!("archived up to {}", start()), || start() == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_for_one_broker_share_a_produce_stream() {
    let cluster = cluster();
    let topic = dead_letter_topic(&cluster);
    allow_dead_letters(&cluster);
    let copies = cluster.node(2).partitions.get(topic).unwrap();
    let mut gateway = Gateway::to(&cluster, 1).await;
    for offset in 0..3 {
        write(&cluster, 1, 1).await;
        assert_eq!(gateway.fetch(1).await, [(offset, offset, 1)]);
        let rejected = gateway.acknowledge(1, &[(offset, offset, &[REJECT])]).await;
        assert_eq!(rejected, ErrorCode::None);
        eventually(
            || format!("the copy of {offset}"),
            || copies.high_watermark() == offset + 1,
        )
        .await;
    }
    assert_eq!(cluster.node(2).data.produce_senders(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_are_delivered_too_often_are_counted() {
    let cluster = cluster();
    configure(&cluster, "share.delivery.count.limit", "2");
    write(&cluster, 1, 3).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    for delivery in 1..=2 {
        assert_eq!(gateway.fetch(1).await, [(0, 2, delivery)]);
        let released = gateway.acknowledge(1, &[(0, 2, &[RELEASE])]).await;
        assert_eq!(released, ErrorCode::None);
    }
    let mut registry = Registry::default();
    cluster.node(1).share_metrics.register(&mut registry);
    let mut metrics = String::new();
    encode_registry(&mut metrics, &registry).unwrap();
    assert!(
        metrics.contains("\nstrom_share_delivery_limit_reached_total 3\n"),
        "{metrics}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_share_partition_has_one_scheduled_deadline() {
    let cluster = cluster();
    configure(&cluster, "share.delivery.count.limit", "10");
    configure(&cluster, "strom.share.redelivery.backoff.ms", "10");
    configure(&cluster, "strom.share.redelivery.backoff.max.ms", "10");
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    let scheduled = || cluster.node(1).broker.share_groups().scheduled();
    // The deadline moves from the end of the lock to the next delivery and back.
    for delivery in 1..=8 {
        assert_eq!(gateway.fetch(1).await, [(0, 0, delivery)]);
        assert_eq!(scheduled(), 1);
        let released = gateway.acknowledge(1, &[(0, 0, &[RELEASE])]).await;
        assert_eq!(released, ErrorCode::None);
    }
    gateway.end(1).await;
    eventually(|| format!("{} are scheduled", scheduled()), || scheduled() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_takes_effect_while_a_record_is_delayed() {
    let cluster = cluster();
    configure(&cluster, "strom.share.redelivery.backoff.ms", "60000");
    write(&cluster, 1, 3).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    assert_eq!(gateway.fetch(1).await, [(0, 2, 1)]);
    let outcome = gateway
        .acknowledge(1, &[(0, 2, &[RELEASE, ACCEPT, ACCEPT])])
        .await;
    assert_eq!(outcome, ErrorCode::None);
    gateway.end(1).await;
    cluster.node(1).share_coordinator.reset("g", key(0), 1);
    // The fetch gets an error if the old state is dropped while it begins.
    let mut reply = gateway.request(fetch(2)).await;
    if reply.partitions[0].error == ErrorCode::NotLeaderOrFollower as i32 {
        reply = gateway.request(fetch(2)).await;
    }
    assert_eq!(acquired(&reply), [(1, 2, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_sessions_is_limited() {
    let cluster = cluster();
    let mut gateway = Gateway::to(&cluster, 1).await;
    let empty = |session| ShareRequestHead {
        session,
        ..Default::default()
    };
    for session in 1..=2000 {
        assert_eq!(gateway.request(empty(session)).await.error, 0);
    }
    let limit = ErrorCode::ShareSessionLimitReached as i32;
    assert_eq!(gateway.request(empty(2001)).await.error, limit);
    gateway.end(5).await;
    assert_eq!(gateway.request(empty(2001)).await.error, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_without_consumers_use_no_memory() {
    let cluster = cluster();
    cluster.node(1).share_coordinator.begin_at_start();
    write(&cluster, 1, 1).await;
    let mut gateway = Gateway::to(&cluster, 1).await;
    let groups = || cluster.node(1).broker.share_groups().open_groups();
    // In all, more sessions than a broker accepts at once.
    for round in 0..25 {
        for n in 0..100 {
            let session = round * 100 + n;
            let request = ShareRequestHead {
                group_id: format!("group-{session}"),
                ..fetch(session)
            };
            gateway.send(request).await;
        }
        for _ in 0..100 {
            assert_eq!(acquired(&gateway.reply().await.head), [(0, 0, 1)]);
        }
        for n in 0..100 {
            gateway.end(round * 100 + n).await;
        }
    }
    eventually(|| format!("no group is left: {}", groups()), || groups() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fetches_that_outlive_the_last_session_keep_no_group() {
    let cluster = cluster();
    // With the order of keys, all fetches read from disk. Some sessions end meanwhile.
    configure(&cluster, "strom.share.key.order.enable", "true");
    let mut gateway = Gateway::to(&cluster, 1).await;
    let groups = || cluster.node(1).broker.share_groups().open_groups();
    for session in 0..50 {
        write(&cluster, 1, 2).await;
        let mut one = fetch(session);
        let query = one.fetch.as_mut().unwrap();
        (query.max_records, query.is_record_limit_strict) = (1, true);
        let (first, last, _) = acquired(&gateway.request(one).await)[0];
        // The session holds no records when it ends, so that nothing else has to be written.
        let outcome = gateway.acknowledge(session, &[(first, last, &[ACCEPT])]).await;
        assert_eq!(outcome, ErrorCode::None);
        gateway.send(fetch(session)).await;
        gateway.end(session).await;
        gateway.reply().await;
        eventually(|| format!("session {session} leaves no group"), || groups() == 0).await;
    }
}
