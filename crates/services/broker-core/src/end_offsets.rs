//! Requests the end offsets or the start offsets of partitions from their leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use strom_grpc_client::Peers;
use strom_metadata::Image;
use strom_proto::convert::partition_key;
use strom_proto::v1::{self, broker_control_client::BrokerControlClient};
use strom_types::{BrokerId, Offset, TopicIdPartition};
use tokio::time::timeout;
use tracing::debug;

use crate::broker_context::Images;

/// Maximum time to wait for the leaders.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Kafka's `ListOffsetsRequest.LATEST_TIMESTAMP`.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

#[derive(Clone, Copy, Debug)]
pub struct EndRequest<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// The reply then also has the timestamp of the next record that is read from here.
    pub read_from: Option<Offset>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct EndOffsets {
    images: Images,
    peers: Peers,
    shared_with_source: bool,
    timestamp: i64,
}

impl EndOffsets {
    pub fn new(images: Images, peers: Peers) -> Self {
        EndOffsets {
            images,
            peers,
            shared_with_source: false,
            timestamp: LATEST,
        }
    }

    /// Limits the ends to the records that the source cluster of a mirror is known to have at the same offsets.
    #[must_use]
    pub fn shared_with_source(self) -> Self {
        EndOffsets {
            shared_with_source: true,
            ..self
        }
    }

    /// Requests the log start offsets instead.
    #[must_use]
    pub fn earliest(self) -> Self {
        EndOffsets {
            timestamp: EARLIEST,
            ..self
        }
    }

    /// Returns the leaders' replies with the index of their request. Partitions whose leader does not answer are left
    /// out.
    pub async fn fetch(&self, requests: &[EndRequest<'_>]) -> Vec<(usize, v1::ListOffsetsPartitionReply)> {
        let image = (self.images)();
        let mut by_leader: BTreeMap<BrokerId, Vec<(usize, v1::ListOffsetsPartition)>> = BTreeMap::new();
        for (index, request) in requests.iter().enumerate() {
            if let Some((leader, request)) = for_leader(&image, request, self.timestamp) {
                by_leader.entry(leader).or_default().push((index, request));
            }
        }
        let calls = by_leader.into_iter().map(|(leader, requests)| {
            let endpoint = image.broker(leader).map(|broker| broker.endpoint.clone());
            async move {
                let (indexes, partitions): (Vec<usize>, Vec<_>) = requests.into_iter().unzip();
                let answers = self
                    .call(leader, endpoint.as_deref().unwrap_or_default(), partitions)
                    .await;
                indexes.into_iter().zip(answers).collect::<Vec<_>>()
            }
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// Returns one reply for each partition, or nothing if the call fails.
    async fn call(
        &self,
        leader: BrokerId,
        endpoint: &str,
        partitions: Vec<v1::ListOffsetsPartition>,
    ) -> Vec<v1::ListOffsetsPartitionReply> {
        let request = v1::ListOffsetsRequest {
            partitions,
            shared_with_source: self.shared_with_source,
            ..Default::default()
        };
        let call = async {
            let peer = self
                .peers
                .control(leader, endpoint)
                .map_err(|error| error.to_string())?;
            let reply = BrokerControlClient::new(peer).list_offsets(request).await;
            reply.map_err(|status| status.to_string())
        };
        let failure = match timeout(ANSWER_MAX, call).await {
            Ok(Ok(reply)) => return reply.into_inner().partitions,
            Ok(Err(error)) => error,
            Err(_) => "no answer".to_owned(),
        };
        debug!(%endpoint, %failure, "cannot fetch end offsets from a broker; its partitions are left out");
        Vec::new()
    }
}

/// The partition's leader, and the request for its offset.
fn for_leader(
    image: &Image,
    request: &EndRequest<'_>,
    timestamp: i64,
) -> Option<(BrokerId, v1::ListOffsetsPartition)> {
    let topic = image.topic_by_name(request.topic)?;
    let leader = topic.partitions.get(&request.partition)?.leader?;
    let key = TopicIdPartition::new(topic.id, request.partition);
    let request = v1::ListOffsetsPartition {
        key: Some(partition_key(key)),
        current_leader_epoch: -1,
        timestamp,
        read_from: request.read_from,
    };
    Some((leader, request))
}
