//! Sends transaction markers to the leaders of their partitions. One call to a broker carries many markers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use strom_grpc_client::Peers;
use strom_metadata::Image;
use strom_proto::convert::{error_code, partition_key};
use strom_proto::v1::{self, broker_control_client::BrokerControlClient};
use strom_transactions::{Event, MarkerOutcome, TopicPartition, TxnMarker};
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::debug;

use super::TransactionCore;
use super::cluster::Cluster;
use crate::coordinator::Coordinators;

/// Maximum number of concurrent calls to one broker. Markers that arrive in the meantime share the next call.
const CALLS_PER_BROKER: usize = 4;
const PARTITIONS_PER_CALL: usize = 5_000;
/// How long a leader waits for its followers. A follower that hangs must not delay the other partitions of a call.
const REPLICATION_MAX: Duration = Duration::from_secs(1);
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// A marker for some partitions of its transaction.
struct QueuedMarker {
    /// The coordinator that receives the outcome.
    coordinator: TopicIdPartition,
    marker: Arc<TxnMarker>,
    partitions: Vec<(TopicPartition, v1::PartitionKey)>,
}

/// The markers for one broker.
#[derive(Default)]
struct Outbox {
    waiting: VecDeque<QueuedMarker>,
    calls: usize,
}

pub(super) struct Markers {
    reports: Reports,
    cluster: Cluster,
    peers: Peers,
    outboxes: BTreeMap<BrokerId, Outbox>,
    /// Running calls. Each returns the broker that it was sent to.
    running: JoinSet<Option<BrokerId>>,
}

#[derive(Clone)]
struct Reports(Coordinators<TransactionCore>);

impl Markers {
    pub(super) fn new(coordinators: Coordinators<TransactionCore>, cluster: Cluster, peers: Peers) -> Self {
        Markers {
            reports: Reports(coordinators),
            cluster,
            peers,
            outboxes: BTreeMap::new(),
            running: JoinSet::new(),
        }
    }

    /// Sends a marker to the leaders of its partitions. The coordinator gets one outcome for each partition.
    pub(super) fn send(&mut self, coordinator: TopicIdPartition, marker: TxnMarker) {
        let (image, marker) = (self.cluster.image(), Arc::new(marker));
        let (mut led, mut absent, mut leaderless) = (BTreeMap::<_, Vec<_>>::new(), Vec::new(), Vec::new());
        for partition in partitions_of(&marker) {
            match find(&image, &partition) {
                Some((key, Some(leader))) => {
                    led.entry(leader)
                        .or_default()
                        .push((partition, partition_key(key)));
                }
                Some((_, None)) => {
                    leaderless.push((partition, MarkerOutcome::Failed(ErrorCode::LeaderNotAvailable)));
                }
                None => absent.push(partition),
            }
        }
        for (leader, mut partitions) in led {
            let outbox = self.outboxes.entry(leader).or_default();
            while !partitions.is_empty() {
                let rest = partitions.split_off(partitions.len().min(PARTITIONS_PER_CALL));
                outbox.waiting.push_back(QueuedMarker {
                    coordinator,
                    marker: marker.clone(),
                    partitions,
                });
                partitions = rest;
            }
            self.call(leader);
        }
        let (reports, cluster) = (self.reports.clone(), self.cluster.clone());
        if !(leaderless.is_empty() && absent.is_empty()) {
            self.running.spawn(async move {
                reports.report(coordinator, &marker, leaderless);
                let outcomes = recheck(&cluster, absent).await;
                reports.report(coordinator, &marker, outcomes);
                None
            });
        }
    }

    pub(super) fn are_under_way(&self) -> bool {
        !self.running.is_empty()
    }

    /// Waits until a call ends, and sends the markers that wait for the broker. Cancel-safe.
    pub(super) async fn call_ended(&mut self) {
        match self.running.join_next().await {
            Some(Ok(Some(broker))) => {
                if let Some(outbox) = self.outboxes.get_mut(&broker) {
                    outbox.calls -= 1;
                }
                self.call(broker);
            }
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            _ => {}
        }
    }

    /// Sends the markers that wait for a broker, up to the maximum number of calls.
    fn call(&mut self, broker: BrokerId) {
        let Some(outbox) = self.outboxes.get_mut(&broker) else {
            return;
        };
        while outbox.calls < CALLS_PER_BROKER
            && let Some(first) = outbox.waiting.pop_front()
        {
            let mut partitions = first.partitions.len();
            let mut markers = vec![first];
            while let Some(next) = outbox.waiting.pop_front_if(|next| {
                partitions += next.partitions.len();
                partitions <= PARTITIONS_PER_CALL
            }) {
                markers.push(next);
            }
            outbox.calls += 1;
            let endpoint = self.cluster.image().broker(broker).map(|b| b.endpoint.clone());
            let (peers, reports) = (self.peers.clone(), self.reports.clone());
            self.running.spawn(async move {
                let outcomes = write(&peers, broker, endpoint.as_deref().unwrap_or_default(), &markers).await;
                reports.report_all(markers, outcomes);
                Some(broker)
            });
        }
    }
}

impl Reports {
    fn report_all(&self, markers: Vec<QueuedMarker>, outcomes: Result<Vec<i32>, ErrorCode>) {
        let failure = outcomes.as_ref().err().copied();
        // If the reply has too few entries, the outcome of the other partitions is unknown.
        let failure = failure.unwrap_or(ErrorCode::UnknownServerError);
        let mut outcomes = outcomes.unwrap_or_default().into_iter().map(error_code);
        for marker in markers {
            let partitions = marker.partitions.into_iter().map(|(partition, _)| {
                let outcome = match outcomes.next().unwrap_or(failure) {
                    ErrorCode::None => MarkerOutcome::Written,
                    error => MarkerOutcome::Failed(error),
                };
                (partition, outcome)
            });
            self.report(marker.coordinator, &marker.marker, partitions.collect());
        }
    }

    fn report(
        &self,
        coordinator: TopicIdPartition,
        marker: &TxnMarker,
        partitions: Vec<(TopicPartition, MarkerOutcome)>,
    ) {
        let event = Event::MarkersWritten {
            transactional_id: marker.transactional_id.clone(),
            token: marker.token,
            partitions,
        };
        self.0.notify(coordinator, event);
    }
}

fn partitions_of(marker: &TxnMarker) -> impl Iterator<Item = TopicPartition> {
    marker.partitions.topics().flat_map(|(topic, partitions)| {
        partitions.iter().map(|partition| TopicPartition {
            topic: topic.to_string(),
            partition: *partition,
        })
    })
}

/// The partition with its topic's id, and its leader.
fn find(image: &Image, partition: &TopicPartition) -> Option<(TopicIdPartition, Option<BrokerId>)> {
    let topic = image.topic_by_name(&partition.topic)?;
    let state = topic.partitions.get(&partition.partition)?;
    let key = TopicIdPartition::new(topic.id, partition.partition);
    Some((key, state.leader))
}

/// Checks partitions that are missing in the metadata. They have been deleted, or they are newer than the metadata.
async fn recheck(cluster: &Cluster, absent: Vec<TopicPartition>) -> Vec<(TopicPartition, MarkerOutcome)> {
    if absent.is_empty() {
        return Vec::new();
    }
    let image = cluster.up_to_date_image().await;
    let outcome = |partition: &TopicPartition| match &image {
        Some(image) if find(image, partition).is_none() => MarkerOutcome::Deleted,
        _ => MarkerOutcome::Failed(ErrorCode::UnknownTopicOrPartition),
    };
    absent
        .into_iter()
        .map(|partition| {
            let outcome = outcome(&partition);
            (partition, outcome)
        })
        .collect()
}

/// Returns one error code for each partition.
async fn write(
    peers: &Peers,
    broker: BrokerId,
    endpoint: &str,
    markers: &[QueuedMarker],
) -> Result<Vec<i32>, ErrorCode> {
    let markers = markers.iter().map(|queued| v1::TxnMarker {
        producer_id: queued.marker.producer.id.get(),
        producer_epoch: queued.marker.producer.epoch.get().into(),
        commit: queued.marker.committed,
        coordinator_epoch: queued.marker.token.coordinator_epoch.get(),
        transaction_version: queued.marker.version.level().into(),
        partitions: queued.partitions.iter().map(|(_, key)| key.clone()).collect(),
        number: queued.marker.token.number.saturating_add(1),
    });
    let request = v1::WriteTxnMarkersRequest {
        markers: markers.collect(),
        timeout_ms: u32::try_from(REPLICATION_MAX.as_millis()).unwrap_or(u32::MAX),
    };
    let call = async {
        let transport = peers.control(broker, endpoint).map_err(|e| e.to_string())?;
        let reply = BrokerControlClient::new(transport)
            .write_txn_markers(request)
            .await;
        reply.map_err(|status| status.to_string())
    };
    let failure = match timeout(ANSWER_MAX, call).await {
        Ok(Ok(reply)) => return Ok(reply.into_inner().errors),
        Ok(Err(error)) => error,
        Err(_) => "no answer".to_owned(),
    };
    debug!(%endpoint, %failure, "cannot send transaction markers to a broker; they are sent again");
    Err(ErrorCode::NetworkException)
}
