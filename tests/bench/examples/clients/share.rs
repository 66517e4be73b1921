//! Consumers of a share group (KIP-932) with the name of the topic, which together read it as fast as possible.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use serde_json::json;
use strom_kafka_client::{Connection, KafkaError};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use strom_kafka_codec::messages::{ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::fleet::{Fleet, RETRY_PAUSE, SECOND, deadline};
use crate::{Error, wait_for_line};

const ACCEPT: i8 = 1;
/// The defaults of the Java client.
const FETCH_WAIT_MS: i32 = 500;
const FETCH_BYTES_MAX: i32 = 50 << 20;
const RECORDS_MAX: i32 = 500;

/// Lets all consumers join, waits for the start, and prints the time until the group has received `records`.
pub(crate) async fn run(fleet: &Arc<Fleet>, count: usize, records: u64) -> Result<(), Error> {
    let missing = Arc::new(AtomicI64::new(i64::try_from(records)?));
    let (start, started) = watch::channel(false);
    let mut consumers = JoinSet::new();
    for _ in 0..count {
        consumers.spawn(consume(fleet.clone(), missing.clone(), started.clone()));
    }
    tokio::select! {
        ended = consumers.join_next() => return ended.ok_or("there are no consumers")??,
        line = wait_for_line(fleet, count) => line?,
    }
    let begun = Instant::now();
    start.send(true)?;
    // The first consumer that ends has received the last records.
    consumers.join_next().await.ok_or("there are no consumers")???;
    println!("{}", json!({ "seconds": begun.elapsed().as_secs_f64() }));
    Ok(())
}

struct Consumer {
    fleet: Arc<Fleet>,
    connection: Connection,
    id: ByteStr,
    member_epoch: i32,
    heartbeat_interval: Duration,
    partitions: Vec<i32>,
    session_epoch: i32,
    /// Offsets to acknowledge with the next fetch, by partition.
    received: BTreeMap<i32, Vec<(i64, i64)>>,
}

/// Reads until the group has received everything.
async fn consume(
    fleet: Arc<Fleet>,
    missing: Arc<AtomicI64>,
    mut started: watch::Receiver<bool>,
) -> Result<(), Error> {
    let mut consumer = Consumer {
        connection: fleet.connect().await?,
        id: Uuid::new_v4().to_string().into(),
        member_epoch: 0,
        heartbeat_interval: SECOND,
        partitions: Vec::new(),
        session_epoch: 0,
        received: BTreeMap::new(),
        fleet: fleet.clone(),
    };
    let limit = deadline();
    while consumer.partitions.is_empty() {
        let joined = consumer.heartbeat().await;
        if limit.has_passed() {
            joined?;
        }
        if consumer.partitions.is_empty() {
            sleep(RETRY_PAUSE).await;
        }
    }
    fleet.add_ready();
    let mut heartbeat = Instant::now();
    while missing.load(Ordering::Relaxed) > 0 {
        if heartbeat <= Instant::now() {
            heartbeat = Instant::now() + consumer.heartbeat_interval;
            consumer.heartbeat().await?;
        }
        if *started.borrow() {
            let records = consumer.fetch().await?;
            missing.fetch_sub(records, Ordering::Relaxed);
        } else {
            let _ = tokio::time::timeout_at(heartbeat, started.changed()).await;
        }
    }
    Ok(())
}

impl Consumer {
    async fn heartbeat(&mut self) -> Result<(), Error> {
        let is_new = self.member_epoch == 0;
        let request = |_| ShareGroupHeartbeatRequest {
            group_id: self.fleet.topic.clone(),
            member_id: self.id.clone(),
            member_epoch: self.member_epoch,
            subscribed_topic_names: is_new.then(|| vec![self.fleet.topic.clone()]),
            ..Default::default()
        };
        let reply = self.connection.call(deadline(), request).await?;
        KafkaError::check("a heartbeat", reply.error_code, None)?;
        self.member_epoch = reply.member_epoch;
        self.heartbeat_interval = Duration::from_millis(u64::try_from(reply.heartbeat_interval_ms)?);
        if let Some(assignment) = reply.assignment {
            let assigned = assignment.topic_partitions.into_iter();
            self.partitions = assigned.flat_map(|topic| topic.partitions).collect();
        }
        Ok(())
    }

    /// Acknowledges the records of the last fetch. Returns the number of new ones.
    async fn fetch(&mut self) -> Result<i64, Error> {
        let received = std::mem::take(&mut self.received);
        let wanted = match self.session_epoch {
            0 => self.partitions.clone(),
            _ => received.keys().copied().collect(),
        };
        let partitions = wanted.into_iter().map(|partition| FetchPartition {
            partition_index: partition,
            acknowledgement_batches: received
                .get(&partition)
                .map_or_else(Vec::new, |all| accepted(all)),
            ..Default::default()
        });
        let topics = vec![FetchTopic {
            topic_id: self.fleet.topic_id,
            partitions: partitions.collect(),
        }];
        let request = |_| ShareFetchRequest {
            group_id: Some(self.fleet.topic.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            max_records: RECORDS_MAX,
            batch_size: RECORDS_MAX,
            topics: topics
                .into_iter()
                .filter(|topic| !topic.partitions.is_empty())
                .collect(),
            ..Default::default()
        };
        let reply = self.connection.call(deadline(), request).await?;
        KafkaError::check("a fetch", reply.error_code, None)?;
        self.session_epoch += 1;
        self.take(&reply)
    }

    fn take(&mut self, reply: &ShareFetchResponse) -> Result<i64, Error> {
        let mut count = 0;
        for partition in reply.responses.iter().flat_map(|topic| &topic.partitions) {
            KafkaError::check("a partition", partition.error_code, None)?;
            KafkaError::check("an acknowledgement", partition.acknowledge_error_code, None)?;
            let acquired = partition.acquired_records.iter();
            let ranges: Vec<_> = acquired
                .map(|records| (records.first_offset, records.last_offset))
                .collect();
            count += ranges.iter().map(|(first, last)| last - first + 1).sum::<i64>();
            if !ranges.is_empty() {
                self.received.insert(partition.partition_index, ranges);
            }
        }
        Ok(count)
    }
}

fn accepted(ranges: &[(i64, i64)]) -> Vec<AcknowledgementBatch> {
    let batch = |(first_offset, last_offset): &(i64, i64)| AcknowledgementBatch {
        first_offset: *first_offset,
        last_offset: *last_offset,
        acknowledge_types: vec![ACCEPT],
    };
    ranges.iter().map(batch).collect()
}
