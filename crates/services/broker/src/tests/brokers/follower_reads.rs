//! Consumers that read from a follower (KIP-392).

use strom_proto::splice::{self, Payload, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{
    FetchHead, FetchPartition, FetchQuery, FetchRequestHead, fetch_request_head::Request as Asked,
};
use strom_replication::Acks;
use strom_types::{BrokerId, ErrorCode};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;

use super::cluster::{Cluster, PATIENCE, Settings, endpoint, eventually, key};
use super::node::REQUEST_BYTES;
use super::writing::Writer;

pub(super) struct Consumer {
    queries: SplicedSender<FetchRequestHead>,
    replies: SplicedStream<FetchHead>,
}

impl Consumer {
    async fn of_broker_2(cluster: &Cluster) -> Self {
        Consumer::of(cluster, 2).await
    }

    pub(super) async fn of(cluster: &Cluster, broker: i32) -> Self {
        let transport = cluster
            .node(3)
            .peers
            .data(BrokerId(broker), &endpoint(broker))
            .unwrap();
        let (queries, body) = splice::channel(1 << 20);
        let path = "/strom.v1.BrokerData/Fetch";
        let replies = splice::open(transport, path, MetadataMap::new(), body, 1 << 20).await;
        Consumer {
            queries,
            replies: replies.unwrap(),
        }
    }

    async fn request(&self, fetch_offset: i64, any_replica: bool) {
        self.request_under(1, fetch_offset, any_replica, false).await;
    }

    pub(super) async fn request_under(
        &self,
        correlation: u64,
        fetch_offset: i64,
        any_replica: bool,
        read_committed: bool,
    ) {
        let query = FetchQuery {
            correlation,
            max_wait_ms: 20_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            any_replica,
            read_committed,
            partitions: vec![FetchPartition {
                topic_id: key(0).topic_id.as_bytes().to_vec().into(),
                partition: 0,
                fetch_offset,
                max_bytes: 1 << 20,
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
            }],
            ..Default::default()
        };
        self.send(query).await;
    }

    pub(super) async fn send(&self, query: FetchQuery) {
        let head = FetchRequestHead {
            request: Some(Asked::Query(query)),
        };
        self.queries
            .send(SplicedMessage::new(head, Payload::new()))
            .await
            .unwrap();
    }

    pub(super) async fn reply(&mut self) -> FetchHead {
        self.reply_with_records().await.head
    }

    pub(super) async fn reply_with_records(&mut self) -> SplicedMessage<FetchHead> {
        let reply = timeout(PATIENCE, self.replies.next());
        reply.await.expect("no reply in time").unwrap().unwrap()
    }

    /// Returns the error code, the high watermark, and whether there are records.
    async fn answer(&mut self) -> (i32, i64, bool) {
        let reply = self.reply().await;
        let part = &reply.partitions[0];
        (part.error, part.high_watermark, part.length > 0)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_serves_reads_from_any_replica_up_to_its_high_watermark() {
    let cluster = Cluster::start(Settings::default());
    let mut writer = Writer::new();
    let leader = cluster.partition(1, 0);
    for _ in 0..10 {
        writer.write(&leader, Acks::All, b"x").unwrap();
        writer.outcome().await.unwrap();
    }
    cluster.converge().await;
    let mut consumer = Consumer::of_broker_2(&cluster).await;
    consumer.request(0, false).await;
    let refused = consumer.answer().await;
    assert_eq!(refused.0, ErrorCode::NotLeaderOrFollower as i32);
    consumer.request(0, true).await;
    assert_eq!(consumer.answer().await, (0, 10, true));
    // At the end the poll waits, and new records wake it.
    consumer.request(10, true).await;
    writer.write(&leader, Acks::All, b"y").unwrap();
    assert_eq!(consumer.answer().await, (0, 11, true));
    consumer.request(12, true).await;
    assert_eq!(consumer.answer().await.0, ErrorCode::OffsetOutOfRange as i32);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_returns_the_ends_and_it_adds_no_records() {
    let cluster = Cluster::start(Settings::default());
    let mut writer = Writer::new();
    writer.write(&cluster.partition(1, 0), Acks::All, b"x").unwrap();
    writer.outcome().await.unwrap();
    let query = FetchQuery {
        correlation: 1,
        max_bytes: 1,
        ends_only: true,
        partitions: vec![FetchPartition {
            topic_id: key(0).topic_id.as_bytes().to_vec().into(),
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            ..Default::default()
        }],
        ..Default::default()
    };
    let refused = (ErrorCode::NotLeaderOrFollower as i32, -1, false);
    for (broker, answer) in [(1, (0, 1, false)), (2, refused)] {
        let mut consumer = Consumer::of(&cluster, broker).await;
        consumer.send(query.clone()).await;
        assert_eq!(consumer.answer().await, answer);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_that_receives_nothing_does_not_use_up_the_memory_budget() {
    let cluster = Cluster::start(Settings::default());
    let mut writer = Writer::new();
    for _ in 0..12 {
        writer
            .write(&cluster.partition(1, 0), Acks::All, &[7; 100_000])
            .unwrap();
        writer.outcome().await.unwrap();
    }
    cluster.converge().await;
    // A gateway has this many fetch streams.
    let mut stalled = Vec::new();
    for _ in 0..5 {
        let consumer = Consumer::of_broker_2(&cluster).await;
        for _ in 0..30 {
            consumer.request(0, true).await;
        }
        stalled.push(consumer);
    }
    let used = || cluster.node(2).data.reply_bytes();
    eventually(
        || format!("replies wait: {}", used()),
        || used() > REQUEST_BYTES / 5,
    )
    .await;
    for _ in 0..20 {
        let mut other = Consumer::of_broker_2(&cluster).await;
        other.request(0, true).await;
        assert_eq!(other.answer().await, (0, 12, true));
        assert!(used() < REQUEST_BYTES / 16 * 9, "{}", used());
    }
    drop(stalled);
    eventually(|| format!("nothing waits: {}", used()), || used() == 0).await;
}
