//! A consumer group with one member (KIP-848), which waits for records and commits its offset every second.

use std::sync::Arc;
use std::time::Duration;

use strom_kafka_client::{Connection, KafkaError};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::consumer_group_heartbeat_request::TopicPartitions;
use strom_kafka_codec::messages::fetch_request::{FetchPartition, FetchTopic};
use strom_kafka_codec::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use strom_kafka_codec::messages::{ConsumerGroupHeartbeatRequest, FetchRequest, OffsetCommitRequest};
use tokio::time::{Instant, sleep, sleep_until};
use uuid::Uuid;

use crate::Error;
use crate::fleet::{Fleet, RETRY_PAUSE, SECOND, deadline, first_turn};

const REBALANCE_TIMEOUT_MS: i32 = 300_000;
/// The default of `fetch.max.wait.ms`.
const FETCH_WAIT_MS: i32 = 500;
const PARTITION_BYTES_MAX: i32 = 1 << 20;

struct Member {
    fleet: Arc<Fleet>,
    coordinator: Connection,
    group: ByteStr,
    id: ByteStr,
    epoch: i32,
    heartbeat_interval: Duration,
    /// Partitions of the topic.
    owned: Vec<i32>,
}

pub(crate) async fn run(fleet: Arc<Fleet>, number: usize) -> Result<!, Error> {
    let mut member = Member {
        coordinator: fleet.connect().await?,
        group: format!("{}-{number}", fleet.topic).into(),
        id: Uuid::new_v4().to_string().into(),
        epoch: 0,
        heartbeat_interval: SECOND,
        owned: Vec::new(),
        fleet: fleet.clone(),
    };
    member.join().await?;
    let leader = fleet.connect().await?;
    let owned = member.owned.clone();
    fleet.add_ready();
    tokio::select! {
        ended = member.keep_alive(number) => ended,
        ended = fetch(&fleet, &leader, &owned) => ended,
    }
}

/// Long polls at the end of the partitions, which get no records.
async fn fetch(fleet: &Fleet, leader: &Connection, owned: &[i32]) -> Result<!, Error> {
    loop {
        let partitions = owned.iter().map(|partition| FetchPartition {
            partition: *partition,
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..Default::default()
        });
        let topic = FetchTopic {
            topic: fleet.topic.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request = |_| FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            topics: vec![topic],
            ..Default::default()
        };
        let response = leader.call(deadline(), request).await?;
        KafkaError::check("a fetch", response.error_code, None)?;
    }
}

impl Member {
    /// Repeats heartbeats until the member has its partitions, and confirms them.
    async fn join(&mut self) -> Result<(), Error> {
        let limit = deadline();
        while self.owned.is_empty() {
            // The coordinator may not be ready yet.
            let joined = self.heartbeat(self.epoch == 0).await;
            if limit.has_passed() {
                joined?;
            }
            if self.owned.is_empty() {
                sleep(RETRY_PAUSE).await;
            }
        }
        self.heartbeat(true).await
    }

    /// The first heartbeat, and the one after the assignment, contain the whole subscription.
    async fn heartbeat(&mut self, is_full: bool) -> Result<(), Error> {
        let owned = TopicPartitions {
            topic_id: self.fleet.topic_id,
            partitions: self.owned.clone(),
        };
        let owned = Some(owned).filter(|owned| !owned.partitions.is_empty());
        let request = |_| ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_full { REBALANCE_TIMEOUT_MS } else { -1 },
            subscribed_topic_names: is_full.then(|| vec![self.fleet.topic.clone()]),
            topic_partitions: is_full.then(|| owned.into_iter().collect()),
            ..Default::default()
        };
        let reply = self.coordinator.call(deadline(), request).await?;
        KafkaError::check("a heartbeat", reply.error_code, None)?;
        self.epoch = reply.member_epoch;
        self.heartbeat_interval = Duration::from_millis(u64::try_from(reply.heartbeat_interval_ms)?);
        if let Some(assignment) = reply.assignment {
            let assigned = assignment.topic_partitions.into_iter();
            self.owned = assigned.flat_map(|topic| topic.partitions).collect();
        }
        Ok(())
    }

    async fn commit(&self) -> Result<(), Error> {
        let partitions = self.owned.iter().map(|partition| OffsetCommitRequestPartition {
            partition_index: *partition,
            ..Default::default()
        });
        let topic = OffsetCommitRequestTopic {
            name: self.fleet.topic.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request = |_| OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.coordinator.call(deadline(), request).await?;
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            KafkaError::check("a commit", partition.error_code, None)?;
        }
        Ok(())
    }

    async fn keep_alive(&mut self, number: usize) -> Result<!, Error> {
        let mut heartbeat = Instant::now() + self.heartbeat_interval;
        let mut due = first_turn(number, SECOND);
        loop {
            sleep_until(due).await;
            due += SECOND;
            self.commit().await?;
            if heartbeat <= Instant::now() {
                heartbeat += self.heartbeat_interval;
                self.heartbeat(false).await?;
            }
        }
    }
}
