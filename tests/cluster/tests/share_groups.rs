//! End-to-end tests of share groups (KIP-932).

mod redrive;

use std::collections::BTreeSet;

use strom_cluster::codes::*;
use strom_cluster::group::wait_coordinator;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::broker;
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, until};
use strom_kafka_codec::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use strom_kafka_codec::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use strom_kafka_codec::messages::share_fetch_response::PartitionData;
use strom_kafka_codec::messages::{
    DescribeShareGroupOffsetsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use strom_testkit::{Cluster, Wiring};
use tokio::time::Instant;
use uuid::Uuid;

const GROUP_RESOURCE: i8 = 32;
const ACCEPT: i8 = 1;
const REJECT: i8 = 3;

/// A member of group `workers` that reads partition 0 of one topic.
struct Consumer {
    raw: RawClient,
    id: String,
    member_epoch: i32,
    session_epoch: i32,
    topic_id: Uuid,
}

impl Consumer {
    async fn join(cluster: &Cluster, topic: &str, topic_id: Uuid) -> Self {
        let mut member = Consumer {
            raw: RawClient::connect(&cluster.bootstrap()).await,
            id: Uuid::new_v4().to_string(),
            member_epoch: 0,
            session_epoch: 0,
            topic_id,
        };
        wait_coordinator(&mut member.raw, "workers").await;
        let deadline = Instant::now() + PATIENCE;
        while !member.heartbeat(topic).await {
            assert!(Instant::now() < deadline, "no partition is assigned");
        }
        member
    }

    /// Returns whether the member has its partition.
    async fn heartbeat(&mut self, topic: &str) -> bool {
        let request = ShareGroupHeartbeatRequest {
            group_id: "workers".into(),
            member_id: self.id.clone().into(),
            member_epoch: self.member_epoch,
            subscribed_topic_names: Some(vec![topic.to_owned().into()]),
            ..Default::default()
        };
        let reply = self.raw.call(1, &request).await;
        if reply.error_code != NONE {
            return false;
        }
        self.member_epoch = reply.member_epoch;
        reply
            .assignment
            .is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    }

    /// Acknowledges a range of offsets with a type, and fetches the next records.
    async fn fetch(&mut self, acknowledged: Option<(i64, i64, i8)>) -> Option<PartitionData> {
        let batches = acknowledged.map(|(first_offset, last_offset, kind)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
        });
        let request = ShareFetchRequest {
            group_id: Some("workers".into()),
            member_id: Some(self.id.clone().into()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            batch_size: 500,
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![FetchPartition {
                    partition_index: 0,
                    acknowledgement_batches: batches.into_iter().collect(),
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        let reply = self.raw.call(1, &request).await;
        // After an error, the consumer begins a new session.
        self.session_epoch = if reply.error_code == NONE {
            self.session_epoch + 1
        } else {
            0
        };
        let topic = reply.responses.into_iter().next()?;
        topic.partitions.into_iter().next()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_delivers_what_was_not_acknowledged() {
    let mut cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("offsets.topic.replication.factor", "3")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let id = create_topic(&mut raw, "jobs", 1, &[]).await;
    let earliest = alter_config(
        &mut raw,
        (GROUP_RESOURCE, "workers"),
        "share.auto.offset.reset",
        "earliest",
    );
    assert_eq!(earliest.await, NONE);
    produce_values(&mut raw, "jobs", 0, &["0", "1", "2", "3"]).await;
    let mut member = Consumer::join(&cluster, "jobs", id).await;
    let read = loop {
        let data = member.fetch(None).await;
        if let Some(data) = data.filter(|data| !data.acquired_records.is_empty()) {
            break data;
        }
    };
    let acquired = &read.acquired_records[0];
    assert_eq!((acquired.first_offset, acquired.last_offset), (0, 3));
    let acknowledged = member.fetch(Some((0, 1, ACCEPT))).await.unwrap();
    assert_eq!(acknowledged.acknowledge_error_code, NONE);

    let leader = describe_topic(&mut raw, "jobs", false).await.partitions[0].leader_id;
    cluster.kill(broker(leader)).await;
    until("another broker accepts records", || async {
        let mut other = RawClient::connect(&cluster.bootstrap()).await;
        let produced = produce(&mut other, "jobs", 0, batch(&["4"])).await;
        (produced.error_code == NONE).then_some(())
    })
    .await;
    let mut read = BTreeSet::new();
    let deadline = Instant::now() + PATIENCE;
    while !read.contains(&4) {
        assert!(Instant::now() < deadline, "read only {read:?}");
        for acquired in member
            .fetch(None)
            .await
            .map_or(Vec::new(), |data| data.acquired_records)
        {
            read.extend(acquired.first_offset..=acquired.last_offset);
        }
    }
    assert!(read.is_superset(&BTreeSet::from([2, 3])), "{read:?}");
    assert!(read.is_disjoint(&BTreeSet::from([0, 1])), "{read:?}");
}

/// The start offset and the error message of the only partition of group `workers`.
async fn progress(cluster: &Cluster) -> Option<(i64, Option<String>)> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: "workers".into(),
            topics: None,
        }],
    };
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let reply = raw.call(1, &request).await;
    let partition = reply.groups.first()?.topics.first()?.partitions.first()?;
    assert_eq!(partition.error_code, NONE);
    let message = partition.error_message.as_deref().map(str::to_owned);
    Some((partition.start_offset, message))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_reports_a_missing_dead_letter_topic_until_it_is_created() {
    let cluster = Cluster::builder().allow_log("records still wait").start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let id = create_topic(&mut raw, "jobs", 1, &[]).await;
    for (key, value) in [
        ("share.auto.offset.reset", "earliest"),
        ("errors.deadletterqueue.topic.name", "dlq.jobs"),
    ] {
        assert_eq!(
            alter_config(&mut raw, (GROUP_RESOURCE, "workers"), key, value).await,
            NONE
        );
    }
    produce_values(&mut raw, "jobs", 0, &["0"]).await;
    let mut member = Consumer::join(&cluster, "jobs", id).await;
    let deadline = Instant::now() + PATIENCE;
    while member
        .fetch(None)
        .await
        .is_none_or(|data| data.acquired_records.is_empty())
    {
        assert!(Instant::now() < deadline, "no record is delivered");
    }
    let rejected = member.fetch(Some((0, 0, REJECT))).await.unwrap();
    assert_eq!(rejected.acknowledge_error_code, NONE);
    let failure = until("the failure is reported", || async {
        progress(&cluster).await?.1
    })
    .await;
    assert_eq!(
        failure,
        "Records wait for the dead-letter topic dlq.jobs: the topic does not exist"
    );

    let enabled = [("errors.deadletterqueue.group.enable", "true")];
    create_topic(&mut raw, "dlq.jobs", 1, &enabled).await;
    until("the record is archived", || async {
        (progress(&cluster).await? == (1, None)).then_some(())
    })
    .await;
    let letters = fetch(&mut raw, "dlq.jobs", 0, 0).await;
    assert_eq!(records_of(&letters).len(), 1);
}
