//! What all clients have in common: the server, the topic, and the count of those that work.

use std::time::Duration;

use strom_kafka_client::{Address, ClientSecurity, Connection, Deadline, KafkaError};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::metadata_request::MetadataRequestTopic;
use strom_kafka_codec::messages::{FindCoordinatorRequest, MetadataRequest};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::Error;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(500);
const REQUEST_MAX: Duration = Duration::from_secs(60);
/// Kafka needs a while until 10,000 new partitions have leaders.
pub(crate) const CREATION_MAX: Duration = Duration::from_secs(180);
/// Less than the default of `socket.listen.backlog.size`, above which the kernel drops connection attempts.
const CONNECTING_MAX: usize = 32;

pub(crate) struct Fleet {
    address: Address,
    pub(crate) topic: ByteStr,
    pub(crate) topic_id: Uuid,
    pub(crate) partitions: i32,
    /// One permit for each client that works.
    ready: Semaphore,
    connecting: Semaphore,
}

impl Fleet {
    pub(crate) async fn new(address: &str, topic: &str) -> Result<Self, Error> {
        let mut fleet = Fleet {
            address: address.parse()?,
            topic: topic.to_owned().into(),
            topic_id: Uuid::nil(),
            partitions: 0,
            ready: Semaphore::new(0),
            connecting: Semaphore::new(CONNECTING_MAX),
        };
        let connection = fleet.connect().await?;
        let limit = Deadline::after(CREATION_MAX);
        loop {
            match fleet.describe_topic(&connection).await {
                Ok((topic_id, partitions)) => {
                    (fleet.topic_id, fleet.partitions) = (topic_id, partitions);
                    return Ok(fleet);
                }
                Err(error) if limit.has_passed() => return Err(error),
                Err(_) => sleep(SECOND).await,
            }
        }
    }

    pub(crate) async fn connect(&self) -> Result<Connection, Error> {
        let _permit = self.connecting.acquire().await?;
        let security = ClientSecurity::default();
        Ok(Connection::open(&self.address, "bench", &security, deadline()).await?)
    }

    /// Returns the topic's id and the number of its partitions. All of them must have leaders.
    pub(crate) async fn describe_topic(&self, connection: &Connection) -> Result<(Uuid, i32), Error> {
        let request = |_| MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(self.topic.clone()),
                ..Default::default()
            }]),
            ..Default::default()
        };
        let response = connection.call(deadline(), request).await?;
        let topic = response.topics.into_iter().next().ok_or("no metadata")?;
        let partitions = topic.partitions.iter().map(|partition| partition.error_code);
        for error_code in partitions.chain([topic.error_code]) {
            KafkaError::check("the topic", error_code, None)?;
        }
        Ok((topic.topic_id, i32::try_from(topic.partitions.len())?))
    }

    /// Servers create `__consumer_offsets` when a client first looks for a coordinator. The response does not matter,
    /// because there is only one node, and members repeat their first heartbeat until it succeeds.
    pub(crate) async fn find_coordinator(&self) -> Result<(), Error> {
        let request = |_| FindCoordinatorRequest {
            key: self.topic.clone(),
            ..Default::default()
        };
        self.connect().await?.call(deadline(), request).await?;
        Ok(())
    }

    /// A client works.
    pub(crate) fn add_ready(&self) {
        self.ready.add_permits(1);
    }

    pub(crate) async fn all_ready(&self, clients: usize) -> Result<(), Error> {
        let _all = self.ready.acquire_many(u32::try_from(clients)?).await?;
        Ok(())
    }
}

pub(crate) fn deadline() -> Deadline {
    Deadline::after(REQUEST_MAX)
}

/// When a client first acts, so that all of them are spread over `interval`.
pub(crate) fn first_turn(number: usize, interval: Duration) -> Instant {
    // The golden ratio spreads any number of clients evenly.
    let part = (number as f64 * 0.618_033_988_749_895).fract();
    Instant::now() + interval.mul_f64(part)
}
