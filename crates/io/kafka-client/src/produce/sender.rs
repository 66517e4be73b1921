//! The sending half of the producer: connections and requests to the partitions' leaders.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_kafka_codec::messages::{MetadataRequest, ProduceRequest};
use strom_types::ErrorCode;
use tokio::time::{Instant, sleep_until};

use super::producer::{DeliveredBatch, Event, Producer, RequestBatches, SealedBatch};
use crate::client::metadata_request::metadata_request;
use crate::{Deadline, KafkaError, TopicView};

/// The pause after a retriable error.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Requests get no more batches above this size.
const REQUEST_BYTES: usize = 4 << 20;

impl Producer<'_> {
    /// Sends the batches that are due, then waits until a batch is acknowledged or the next one is due. Dropping the
    /// future loses nothing.
    ///
    /// # Errors
    /// Returns an error for the first batch that fails permanently or is not delivered in time.
    pub async fn poll(&mut self) -> Result<Vec<DeliveredBatch>, KafkaError> {
        self.seal_lingering(self.settings.linger)?;
        let mut delivered = self.send_ready()?;
        if !delivered.is_empty() {
            return Ok(delivered);
        }
        let wake = [self.next_linger(), self.paused_until]
            .into_iter()
            .flatten()
            .min();
        let timer = async {
            match wake {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some(event) = self.pending.next(), if !self.pending.is_empty() => {
                self.take(event, &mut delivered)?;
            }
            () = timer => {}
        }
        Ok(delivered)
    }

    fn take(&mut self, event: Event, delivered: &mut Vec<DeliveredBatch>) -> Result<(), KafkaError> {
        match event {
            Event::Reply { leader, sent, result } => self.take_reply(leader, sent, result, delivered),
            Event::Connected { leader, result } => {
                self.connecting.remove(&leader);
                match result {
                    Ok(connection) => {
                        self.connections.insert(leader, connection);
                        Ok(())
                    }
                    Err(error) if error.is_retriable() || error.is_timeout() => {
                        self.pause(error);
                        Ok(())
                    }
                    Err(error) => Err(error),
                }
            }
            Event::Leaders(result) => {
                self.refreshing = false;
                self.take_leaders(result)
            }
        }
    }

    /// Sends all records without lingering, and waits for their acknowledgements.
    pub async fn flush(&mut self, mut each: impl FnMut(DeliveredBatch)) -> Result<(), KafkaError> {
        self.seal_lingering(Duration::ZERO)?;
        while !self.is_idle() {
            self.poll().await?.into_iter().for_each(&mut each);
        }
        if self.settings.acks == 0 {
            self.await_unanswered().await?;
        }
        Ok(())
    }

    /// With acks=0, the reply to another request on the same connection shows that all earlier requests have arrived.
    async fn await_unanswered(&self) -> Result<(), KafkaError> {
        let deadline = self.client.deadline();
        for connection in self.connections.values() {
            let none: [String; 0] = [];
            connection
                .call(deadline, |version| -> MetadataRequest {
                    metadata_request(Some(&none), version)
                })
                .await?;
        }
        Ok(())
    }

    fn send_ready(&mut self) -> Result<Vec<DeliveredBatch>, KafkaError> {
        let mut delivered = Vec::new();
        if self.refreshing || self.paused_until.is_some_and(|until| until > Instant::now()) {
            return Ok(delivered);
        }
        if self.paused_until.take().is_some() {
            self.refresh_leaders();
            self.expire()?;
            return Ok(delivered);
        }
        let mut leaders: Vec<i32> = self
            .topic
            .partitions
            .values()
            .map(|partition| partition.leader)
            .collect();
        leaders.sort_unstable();
        leaders.dedup();
        for leader in leaders {
            while self.requests.get(&leader).copied().unwrap_or(0) < self.settings.requests_in_flight {
                if !self.has_ready(leader) || !self.connect(leader) {
                    break;
                }
                let sent = self.take_ready(leader);
                self.send(leader, sent, &mut delivered)?;
            }
        }
        self.expire()?;
        Ok(delivered)
    }

    fn has_ready(&self, leader: i32) -> bool {
        let led = self
            .topic
            .partitions
            .iter()
            .filter(|(_, partition)| partition.leader == leader);
        let mut queues = led.filter_map(|(index, _)| self.queues.get(index));
        queues.any(|queue| !queue.ready.is_empty() && queue.may_send(self.settings.idempotent))
    }

    /// Takes one batch of each partition that `leader` leads.
    fn take_ready(&mut self, leader: i32) -> RequestBatches {
        let (mut sent, mut size) = (RequestBatches::new(), 0);
        for (&index, partition) in &self.topic.partitions {
            let Some(queue) = self.queues.get_mut(&index).filter(|_| partition.leader == leader) else {
                continue;
            };
            if size >= REQUEST_BYTES || !queue.may_send(self.settings.idempotent) {
                continue;
            }
            if let Some(batch) = queue.ready.pop_front() {
                size += batch.bytes.len();
                queue.in_flight.insert(batch.ordinal);
                sent.push((index, batch));
            }
        }
        sent
    }

    /// Whether a connection to `leader` is open. If not, starts to open one. Without a leader, pauses sending.
    fn connect(&mut self, leader: i32) -> bool {
        if self
            .connections
            .get(&leader)
            .is_some_and(|connection| !connection.is_broken())
        {
            return true;
        }
        if leader < 0 {
            let subject = format!("producing to {}", self.topic.name);
            self.pause(KafkaError::Server {
                subject,
                code: ErrorCode::LeaderNotAvailable,
                message: None,
            });
        } else if self.connecting.insert(leader) {
            let client = self.client;
            self.pending.push(Box::pin(async move {
                Event::Connected {
                    leader,
                    result: client.open_connection(leader).await,
                }
            }));
        }
        false
    }

    pub(super) fn pause(&mut self, error: KafkaError) {
        self.paused_until = Some(Instant::now() + RETRY_PAUSE);
        self.last_error = Some(error);
    }

    fn refresh_leaders(&mut self) {
        let (client, name) = (self.client, self.topic.name.clone());
        self.refreshing = true;
        self.pending
            .push(Box::pin(async move { Event::Leaders(client.topic(&name).await) }));
    }

    fn take_leaders(&mut self, result: Result<TopicView, KafkaError>) -> Result<(), KafkaError> {
        match result {
            // Partitions that were added since the start are not used.
            Ok(topic) => self.topic.partitions.extend(topic.partitions),
            Err(error) if error.is_retriable() || error.is_timeout() => self.pause(error),
            Err(error) => return Err(error),
        }
        self.topic
            .partitions
            .retain(|index, _| self.queues.contains_key(index));
        Ok(())
    }

    fn send(
        &mut self,
        leader: i32,
        sent: RequestBatches,
        delivered: &mut Vec<DeliveredBatch>,
    ) -> Result<(), KafkaError> {
        let Some(connection) = self.connections.get(&leader) else {
            return Ok(());
        };
        let deadlines = sent.iter().map(|(_, batch)| batch.deadline);
        let Some(deadline) = deadlines.max_by_key(|deadline| deadline.remaining()) else {
            return Ok(());
        };
        let request = self.request(&sent, deadline);
        if self.settings.acks == 0 {
            match connection.send_unanswered(|_| request) {
                Ok(()) => sent.into_iter().for_each(|(index, batch)| {
                    delivered.push(self.finish(index, batch, -1));
                }),
                Err(error) => self.retry(sent, error)?,
            }
            return Ok(());
        }
        match connection.send(|_| request) {
            Ok(reply) => {
                *self.requests.entry(leader).or_default() += 1;
                self.pending.push(Box::pin(async move {
                    Event::Reply {
                        leader,
                        sent,
                        result: reply.wait(deadline).await,
                    }
                }));
            }
            Err(error) => self.retry(sent, error)?,
        }
        Ok(())
    }

    fn request(&self, sent: &RequestBatches, deadline: Deadline) -> ProduceRequest {
        let data = |(index, batch): &(i32, SealedBatch)| {
            let records: Bytes = batch.bytes.clone();
            PartitionProduceData {
                index: *index,
                records: Some(records),
            }
        };
        ProduceRequest {
            acks: self.settings.acks,
            timeout_ms: deadline.remaining_ms(),
            topic_data: vec![TopicProduceData {
                name: ByteStr::from(self.topic.name.clone()),
                partition_data: sent.iter().map(data).collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }
}
