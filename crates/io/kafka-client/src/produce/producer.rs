//! A producer for one topic. It puts records into batches and batches into requests, and keeps the order through
//! retries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use strom_kafka_codec::messages::{InitProducerIdRequest, ProduceResponse};
use strom_records::{BatchBuilder, Compression, NewRecord};
use strom_types::{ProducerEpoch, ProducerId};
use tokio::time::Instant;

use super::partitioner::partition_of;
use crate::{Client, Connection, Deadline, KafkaError, Target, TopicView};

/// How to produce.
#[derive(Clone, Debug)]
pub struct ProducerSettings {
    /// 0, 1 or -1 (all).
    pub acks: i16,
    pub compression: Compression,
    /// Size before compression at which a batch is sent.
    pub batch_bytes: usize,
    /// Time after which a smaller batch is sent.
    pub linger: Duration,
    /// Number of unanswered produce requests per broker.
    pub requests_in_flight: usize,
    /// Whether the broker drops the duplicates of retries (KIP-98). Needs acks=all.
    pub idempotent: bool,
    /// How long a batch may be retried.
    pub delivery_timeout: Duration,
}

/// A batch that the broker has acknowledged.
#[derive(Debug)]
pub struct DeliveredBatch {
    pub partition: i32,
    /// -1 if it is unknown (acks=0, or a duplicate).
    pub base_offset: i64,
    /// The `stamp` of each record, in the order of the batch.
    pub stamps: Vec<Instant>,
    /// Keys and values, uncompressed.
    pub payload_bytes: usize,
    pub acked: Instant,
}

/// A batch that takes more records.
struct OpenBatch {
    builder: BatchBuilder,
    begun: Instant,
    stamps: Vec<Instant>,
    payload_bytes: usize,
}

/// A complete batch that is sent until it is acknowledged.
pub(super) struct SealedBatch {
    /// The order within its partition.
    pub(super) ordinal: u64,
    pub(super) bytes: Bytes,
    pub(super) stamps: Vec<Instant>,
    pub(super) payload_bytes: usize,
    pub(super) deadline: Deadline,
    /// Whether an attempt has failed.
    pub(super) is_retry: bool,
}

/// One partition's batches.
#[derive(Default)]
pub(super) struct PartitionQueue {
    open: Option<OpenBatch>,
    pub(super) ready: VecDeque<SealedBatch>,
    /// Ordinals of the batches in flight.
    pub(super) in_flight: BTreeSet<u64>,
    /// Whether the broker knows the producer id in this partition. Until then it accepts any sequence number as the
    /// first. A second batch in flight could then be written before the first one, which has to be sent again.
    pub(super) is_producer_known: bool,
    /// Batches to retry as soon as the partition has no batch in flight, which keeps the order.
    pub(super) retries: Vec<SealedBatch>,
    next_sequence: i32,
    next_ordinal: u64,
}

impl PartitionQueue {
    /// Whether another batch may be sent after those in flight.
    pub(super) fn may_send(&self, idempotent: bool) -> bool {
        self.retries.is_empty() && (self.is_producer_known || !idempotent || self.in_flight.is_empty())
    }

    /// Whether a batch before `ordinal` is not yet acknowledged.
    pub(super) fn has_before(&self, ordinal: u64) -> bool {
        let earlier_retry = self.retries.iter().any(|earlier| earlier.ordinal < ordinal);
        earlier_retry || self.in_flight.range(..ordinal).next().is_some()
    }

    /// Puts the batches to retry in front of the queue, in order.
    pub(super) fn requeue(&mut self) {
        self.retries.sort_by_key(|batch| std::cmp::Reverse(batch.ordinal));
        for batch in self.retries.drain(..) {
            self.ready.push_front(batch);
        }
    }

    fn is_idle(&self) -> bool {
        self.open.is_none() && self.ready.is_empty() && self.in_flight.is_empty() && self.retries.is_empty()
    }
}

/// The batches of one request, by partition.
pub(super) type RequestBatches = Vec<(i32, SealedBatch)>;

/// An operation that has ended.
pub(super) enum Event {
    Reply {
        leader: i32,
        sent: RequestBatches,
        result: Result<ProduceResponse, KafkaError>,
    },
    Connected {
        leader: i32,
        result: Result<Arc<Connection>, KafkaError>,
    },
    Leaders(Result<TopicView, KafkaError>),
}

/// A producer for one topic.
pub struct Producer<'a> {
    pub(super) client: &'a Client,
    pub(super) settings: ProducerSettings,
    pub(super) topic: TopicView,
    identity: Option<(ProducerId, ProducerEpoch)>,
    pub(super) queues: BTreeMap<i32, PartitionQueue>,
    /// Index of the partition for records without a key, until its batch is full.
    sticky: usize,
    pub(super) connections: BTreeMap<i32, Arc<Connection>>,
    /// Leaders that are being connected to.
    pub(super) connecting: BTreeSet<i32>,
    /// Whether the leaders are being looked up.
    pub(super) refreshing: bool,
    /// Number of requests in flight, by leader.
    pub(super) requests: BTreeMap<i32, usize>,
    /// All pending operations. They are kept here so that dropping [`poll`](Self::poll) loses nothing.
    pub(super) pending: FuturesUnordered<LocalBoxFuture<'a, Event>>,
    pub(super) buffered_bytes: usize,
    /// No requests before this instant, after an error.
    pub(super) paused_until: Option<Instant>,
    pub(super) last_error: Option<KafkaError>,
}

impl<'a> Producer<'a> {
    /// Looks up the topic and, if idempotent, requests a producer id.
    pub async fn start(
        client: &'a Client,
        topic: &str,
        settings: ProducerSettings,
    ) -> Result<Self, KafkaError> {
        let topic = client.topic(topic).await?;
        let identity = if settings.idempotent {
            Some(request_producer_id(client).await?)
        } else {
            None
        };
        let queues: BTreeMap<i32, PartitionQueue> = topic
            .partitions
            .keys()
            .map(|&index| (index, PartitionQueue::default()))
            .collect();
        Ok(Self {
            client,
            settings,
            topic,
            identity,
            // Parallel producers should start with different partitions.
            sticky: usize::from(uuid::Uuid::new_v4().as_bytes()[0]) % queues.len().max(1),
            queues,
            connections: BTreeMap::new(),
            connecting: BTreeSet::new(),
            refreshing: false,
            requests: BTreeMap::new(),
            pending: FuturesUnordered::new(),
            buffered_bytes: 0,
            paused_until: None,
            last_error: None,
        })
    }

    /// Number of partitions of the topic.
    pub fn partition_count(&self) -> usize {
        self.queues.len()
    }

    /// Bytes that are not yet acknowledged.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// The partition for a record with this key, or the sticky partition for a record without one.
    pub fn choose(&self, key: Option<&[u8]>) -> i32 {
        let index = key.map_or(self.sticky, |key| partition_of(key, self.queues.len()));
        self.queues.keys().nth(index).copied().unwrap_or(0)
    }

    /// Whether the topic has this partition.
    pub fn has_partition(&self, partition: i32) -> bool {
        self.queues.contains_key(&partition)
    }

    /// Adds a record. `partition` must exist. `stamp` is returned with the acknowledged batch, for example to measure
    /// latency.
    pub fn push(&mut self, partition: i32, record: &NewRecord<'_>, stamp: Instant) -> Result<(), KafkaError> {
        let unbuildable =
            |error: strom_records::BuildError| KafkaError::Records("batch".to_owned(), error.to_string());
        let compression = self.settings.compression;
        let Some(queue) = self.queues.get_mut(&partition) else {
            return Err(KafkaError::Records(
                format!("partition {partition}"),
                "the topic has no such partition".to_owned(),
            ));
        };
        let (identity, sequence) = (self.identity, queue.next_sequence);
        let open = queue.open.get_or_insert_with(|| {
            let mut builder = BatchBuilder::new().compression(compression);
            if let Some((id, epoch)) = identity {
                builder = builder.producer(id, epoch, sequence);
            }
            OpenBatch {
                builder,
                begun: Instant::now(),
                stamps: Vec::new(),
                payload_bytes: 0,
            }
        });
        let before = open.builder.uncompressed_len();
        open.builder.push(record).map_err(unbuildable)?;
        open.stamps.push(stamp);
        open.payload_bytes += record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        let after = open.builder.uncompressed_len();
        self.buffered_bytes += after - before;
        if after >= self.settings.batch_bytes {
            self.seal(partition)?;
            if self.queues.keys().nth(self.sticky) == Some(&partition) {
                self.sticky = (self.sticky + 1) % self.queues.len().max(1);
            }
        }
        Ok(())
    }

    /// Completes a partition's open batch.
    fn seal(&mut self, partition: i32) -> Result<(), KafkaError> {
        let Some(queue) = self.queues.get_mut(&partition) else {
            return Ok(());
        };
        let Some(open) = queue.open.take() else {
            return Ok(());
        };
        let (count, uncompressed) = (open.builder.count(), open.builder.uncompressed_len());
        let built = open.builder.build();
        let bytes = built.map_err(|error| KafkaError::Records("batch".to_owned(), error.to_string()))?;
        queue.next_sequence = sequence_after(queue.next_sequence, count);
        self.buffered_bytes = self.buffered_bytes.saturating_sub(uncompressed) + bytes.len();
        queue.ready.push_back(SealedBatch {
            ordinal: queue.next_ordinal,
            bytes,
            stamps: open.stamps,
            payload_bytes: open.payload_bytes,
            deadline: Deadline::after(self.settings.delivery_timeout),
            is_retry: false,
        });
        queue.next_ordinal += 1;
        Ok(())
    }

    /// Completes the batches that have been open for `linger`.
    pub(super) fn seal_lingering(&mut self, linger: Duration) -> Result<(), KafkaError> {
        let due = |queue: &PartitionQueue| {
            queue
                .open
                .as_ref()
                .is_some_and(|open| open.begun.elapsed() >= linger)
        };
        let partitions: Vec<i32> = self
            .queues
            .iter()
            .filter(|(_, queue)| due(queue))
            .map(|(&p, _)| p)
            .collect();
        partitions
            .into_iter()
            .try_for_each(|partition| self.seal(partition))
    }

    /// When the next open batch has to be sent.
    pub(super) fn next_linger(&self) -> Option<Instant> {
        let opens = self.queues.values().filter_map(|queue| queue.open.as_ref());
        opens.map(|open| open.begun + self.settings.linger).min()
    }

    /// Whether all records are acknowledged.
    pub fn is_idle(&self) -> bool {
        self.queues.values().all(PartitionQueue::is_idle)
    }
}

/// A new id for an idempotent producer.
pub async fn request_producer_id(client: &Client) -> Result<(ProducerId, ProducerEpoch), KafkaError> {
    let subject = "requesting a producer id";
    let build = |_: i16, _: Deadline| InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    };
    let response = client
        .request(Target::Any, subject, build, |r| {
            KafkaError::from_code(subject, r.error_code, None)
        })
        .await?;
    KafkaError::check(subject, response.error_code, None)?;
    Ok((
        ProducerId(response.producer_id),
        ProducerEpoch(response.producer_epoch),
    ))
}

/// The sequence number after `count` records. It wraps to 0, as in Kafka's `DefaultRecordBatch.incrementSequence`.
fn sequence_after(sequence: i32, count: i32) -> i32 {
    sequence
        .checked_add(count)
        .unwrap_or_else(|| count - (i32::MAX - sequence) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_wrap_to_zero() {
        assert_eq!(sequence_after(5, 3), 8);
        assert_eq!(sequence_after(i32::MAX, 1), 0);
        assert_eq!(sequence_after(i32::MAX - 1, 3), 1);
    }
}
