//! WriteTxnMarkers: writes transaction markers to partitions that this broker leads.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use strom_broker_core::groups::Coordinators;
use strom_broker_core::partition::{Ack, AckResult, AckSink, Partition, TxnMarker};
use strom_groups::{EndTransaction, Event, Producer, Reply};
use strom_proto::v1::{self, PartitionKey};
use strom_records::{ControlMarker, MarkerKind};
use strom_transactions::MarkerToken;
use strom_types::{
    ErrorCode, GROUP_METADATA_TOPIC, LeaderEpoch, ProducerEpoch, ProducerId, TopicIdPartition,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// Forwards the outcomes of appends.
struct OutcomeSink(mpsc::UnboundedSender<(usize, ErrorCode)>);

impl AckSink for OutcomeSink {
    fn acknowledge(&self, index: usize, outcome: AckResult) {
        // The caller may have given up.
        let _ = self.0.send((index, outcome.err().unwrap_or(ErrorCode::None)));
    }
}

/// A marker for a partition of `__consumer_offsets`. The group coordinator writes it, since it decides on the offsets
/// of the transaction.
struct GroupMarker {
    index: usize,
    partition: Arc<Partition>,
    marker: TxnMarker,
}

/// Markers that have been appended, rejected, or left to group coordinators.
pub(crate) struct WrittenMarkers {
    /// `None` = the outcome is not known yet.
    errors: Vec<Option<ErrorCode>>,
    group_markers: Vec<GroupMarker>,
    outcomes: mpsc::UnboundedReceiver<(usize, ErrorCode)>,
    deadline: Instant,
}

/// Appends the markers. May read the logs' files.
pub(crate) fn append(
    request: &v1::WriteTxnMarkersRequest,
    find: impl Fn(&PartitionKey) -> Result<Arc<Partition>, ErrorCode>,
) -> WrittenMarkers {
    let (sender, outcomes) = mpsc::unbounded_channel();
    let sink: Arc<dyn AckSink> = Arc::new(OutcomeSink(sender));
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.into());
    let mut errors = Vec::new();
    let mut group_markers = Vec::new();
    for sent in &request.markers {
        let marker = marker(sent);
        for key in &sent.partitions {
            let index = errors.len();
            let mut append = |marker| {
                let partition = find(key)?;
                if **partition.topic() == *GROUP_METADATA_TOPIC {
                    if partition.is_for_earlier_transaction(&marker)? {
                        // The marker was written earlier.
                        return Err(ErrorCode::None);
                    }
                    group_markers.push(GroupMarker {
                        index,
                        partition,
                        marker,
                    });
                    return Ok(());
                }
                let sink = sink.clone();
                partition
                    .write_txn_marker(&marker, None, Ack { sink, index })
                    .map(|_| ())
            };
            errors.push(marker.and_then(&mut append).err());
        }
    }
    WrittenMarkers {
        errors,
        group_markers,
        outcomes,
        deadline,
    }
}

fn marker(sent: &v1::TxnMarker) -> Result<TxnMarker, ErrorCode> {
    let epoch = i16::try_from(sent.producer_epoch).ok();
    let epoch = epoch.filter(|epoch| *epoch >= 0 && sent.producer_id >= 0);
    Ok(TxnMarker {
        producer_id: ProducerId(sent.producer_id),
        producer_epoch: ProducerEpoch(epoch.ok_or(ErrorCode::InvalidRequest)?),
        marker: ControlMarker {
            kind: match sent.commit {
                true => MarkerKind::Commit,
                false => MarkerKind::Abort,
            },
            coordinator_epoch: sent.coordinator_epoch,
        },
        transaction_version: sent.transaction_version,
        token: (sent.number > 0).then_some(MarkerToken {
            coordinator_epoch: LeaderEpoch(sent.coordinator_epoch),
            number: sent.number,
        }),
    })
}

impl WrittenMarkers {
    /// Returns the error codes when all in-sync replicas have the markers, or at the deadline. `end` passes a marker
    /// to its group coordinator.
    pub(crate) async fn errors<F: Future<Output = ErrorCode>>(
        mut self,
        end: impl Fn(TopicIdPartition, TxnMarker) -> F,
    ) -> Vec<i32> {
        let group_markers = self.group_markers.drain(..).map(|one| {
            let ended = end(one.partition.key(), one.marker);
            async move {
                let error = ended.await;
                if error.is_none() {
                    one.partition.record_marker(&one.marker);
                }
                (one.index, error)
            }
        });
        let mut group_markers: FuturesUnordered<_> = group_markers.collect();
        // Counted only once, since clients may send very many markers.
        let mut missing = self.errors.iter().filter(|error| error.is_none()).count();
        while missing > 0 {
            let next = async {
                tokio::select! {
                    Some(outcome) = group_markers.next() => Some(outcome),
                    Some(outcome) = self.outcomes.recv() => Some(outcome),
                    else => None,
                }
            };
            let Ok(Some((index, code))) = timeout_at(self.deadline, next).await else {
                break;
            };
            if let Some(error) = self.errors.get_mut(index) {
                missing -= usize::from(error.is_none());
                *error = Some(code);
            }
        }
        let errors = self.errors.into_iter();
        errors
            .map(|error| error.unwrap_or(ErrorCode::RequestTimedOut) as i32)
            .collect()
    }
}

/// Ends a transaction in a partition of `__consumer_offsets`, through its group coordinator.
pub(crate) async fn end_in_groups(
    coordinators: &Coordinators,
    partition: TopicIdPartition,
    marker: TxnMarker,
) -> ErrorCode {
    let end = EndTransaction {
        producer: Producer {
            id: marker.producer_id,
            epoch: marker.producer_epoch,
        },
        committed: marker.marker.kind == MarkerKind::Commit,
        coordinator_epoch: marker.marker.coordinator_epoch,
        transaction_version: marker.transaction_version,
    };
    let reply = coordinators.request(partition, move |id| Event::EndTransaction(id, end));
    match reply.await {
        Ok(Reply::EndTransaction(error)) => leader_code(error),
        Ok(_) => ErrorCode::UnknownServerError,
        Err(error) => leader_code(error),
    }
}

/// Maps coordinator errors to leader errors, since transaction coordinators handle only these.
fn leader_code(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
        error => error,
    }
}
