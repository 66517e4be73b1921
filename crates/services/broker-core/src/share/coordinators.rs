//! Reads and writes the delivery state of share partitions at the coordinators of their groups.

use std::time::Duration;

use strom_grpc_client::Peers;
use strom_metadata::Image;
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::v1::{self, share_group_coordinator_client::ShareGroupCoordinatorClient};
use strom_share_partitions::{DeliveryState, PartitionState, StateBatch};
use strom_types::{ErrorCode, GROUP_METADATA_TOPIC, LeaderEpoch, TopicIdPartition};
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use crate::broker_context::Images;
use crate::coordinator::coordinator_broker;

const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Time limit for one call. The coordinator answers a write when its replicas have it.
const CALL_MAX: Duration = Duration::from_secs(5);
/// Pause before a write is repeated.
const WRITE_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct ShareGroupCoordinators {
    images: Images,
    peers: Peers,
    /// Total time for a write with its repetitions: `share.coordinator.write.timeout.ms`.
    write_max: Duration,
}

/// A share partition in the epoch of its leader on this broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Leadership {
    pub(super) key: TopicIdPartition,
    pub(super) epoch: LeaderEpoch,
}

impl ShareGroupCoordinators {
    pub(super) fn new(images: Images, peers: Peers, write_max: Duration) -> Self {
        ShareGroupCoordinators {
            images,
            peers,
            write_max,
        }
    }

    /// Returns the states in the same order.
    pub(super) async fn read(
        &self,
        group_id: &str,
        partitions: &[Leadership],
    ) -> Vec<Result<PartitionState, ErrorCode>> {
        let request = v1::ReadSharePartitionsRequest {
            group_id: group_id.to_owned(),
            partitions: partitions
                .iter()
                .map(|at| v1::ReadSharePartition {
                    topic_id: topic_id_bytes(at.key.topic_id),
                    partition: at.key.partition,
                    leader_epoch: at.epoch.get(),
                })
                .collect(),
        };
        let reply = self
            .call(group_id, |mut coordinator| async move {
                let reply = coordinator.read_share_partitions(request).await?.into_inner();
                Ok((reply.error, reply.partitions))
            })
            .await;
        let mut replies = match reply {
            Ok(replies) => replies.into_iter().map(state_of).collect(),
            Err(error) => vec![Err(error); partitions.len()],
        };
        replies.resize(partitions.len(), Err(ErrorCode::UnknownServerError));
        replies
    }

    /// Returns one error code for each partition, in the same order. Repeats the call while the coordinator moves.
    pub(super) async fn write(
        &self,
        group_id: &str,
        partitions: &[(Leadership, PartitionState)],
    ) -> Vec<ErrorCode> {
        let deadline = Instant::now() + self.write_max;
        let states = partitions.iter().map(|(at, state)| v1::WriteSharePartition {
            topic_id: topic_id_bytes(at.key.topic_id),
            partition: at.key.partition,
            leader_epoch: at.epoch.get(),
            state: Some(message_of(state)),
        });
        let request = v1::WriteSharePartitionsRequest {
            group_id: group_id.to_owned(),
            partitions: states.collect(),
        };
        loop {
            let request = request.clone();
            let reply = self
                .call(group_id, |mut coordinator| async move {
                    let reply = coordinator.write_share_partitions(request).await?.into_inner();
                    Ok((reply.error, reply.partition_errors))
                })
                .await;
            match reply {
                Ok(errors) => {
                    let mut errors: Vec<ErrorCode> = errors.into_iter().map(error_code).collect();
                    errors.resize(partitions.len(), ErrorCode::UnknownServerError);
                    return errors;
                }
                Err(error) if !is_moving(error) || Instant::now() + WRITE_PAUSE >= deadline => {
                    return vec![error; partitions.len()];
                }
                Err(_) => sleep(WRITE_PAUSE).await,
            }
        }
    }

    /// Calls the group's coordinator. `call` returns the error of the whole reply, and the replies for the partitions.
    async fn call<T, F>(
        &self,
        group_id: &str,
        call: impl FnOnce(ShareGroupCoordinatorClient<strom_grpc_client::Transport>) -> F,
    ) -> Result<Vec<T>, ErrorCode>
    where
        F: Future<Output = Result<(i32, Vec<T>), tonic::Status>>,
    {
        let image: &Image = &(self.images)();
        let broker = coordinator_broker(image, GROUP_METADATA_TOPIC, group_id);
        let broker = broker.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let transport = self.peers.control(broker.id, &broker.endpoint);
        let transport = transport.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        let coordinator = ShareGroupCoordinatorClient::new(transport)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let reply = timeout(CALL_MAX, call(coordinator)).await;
        let reply = reply.unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("no reply")));
        match reply {
            Ok((0, replies)) => Ok(replies),
            Ok((error, _)) => Err(error_code(error)),
            Err(status) => {
                debug!(endpoint = %broker.endpoint, %status, "cannot reach a share group's coordinator");
                Err(ErrorCode::CoordinatorNotAvailable)
            }
        }
    }
}

/// Whether the coordinator may answer soon, possibly on another broker.
fn is_moving(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotLeaderOrFollower
    )
}

fn state_of(reply: v1::ReadSharePartitionReply) -> Result<PartitionState, ErrorCode> {
    match error_code(reply.error) {
        ErrorCode::None => {}
        error => return Err(error),
    }
    let state = reply.state.ok_or(ErrorCode::UnknownServerError)?;
    let batch = |batch: v1::ShareStateBatch| {
        Some(StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: DeliveryState::from_id(batch.delivery_state)?,
            delivery_count: u16::try_from(batch.delivery_count).ok()?,
        })
    };
    let batches: Option<Vec<StateBatch>> = state.batches.into_iter().map(batch).collect();
    Ok(PartitionState {
        state_epoch: state.state_epoch,
        version: state.version,
        start_offset: (state.start_offset >= 0).then_some(state.start_offset),
        batches: batches.ok_or(ErrorCode::UnknownServerError)?,
    })
}

fn message_of(state: &PartitionState) -> v1::SharePartitionState {
    let batch = |batch: &StateBatch| v1::ShareStateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state.id(),
        delivery_count: batch.delivery_count.into(),
    };
    v1::SharePartitionState {
        state_epoch: state.state_epoch,
        version: state.version,
        start_offset: state.start_offset.unwrap_or(-1),
        batches: state.batches.iter().map(batch).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_keep_their_fields() {
        let state = PartitionState {
            state_epoch: 3,
            version: 9,
            start_offset: Some(10),
            batches: vec![StateBatch {
                first_offset: 11,
                last_offset: 14,
                delivery_state: DeliveryState::Archiving,
                delivery_count: 2,
            }],
        };
        let read = |state: &PartitionState| {
            state_of(v1::ReadSharePartitionReply {
                error: 0,
                state: Some(message_of(state)),
            })
        };
        assert_eq!(read(&state), Ok(state.clone()));
        let unset = PartitionState::default();
        assert_eq!(read(&unset), Ok(unset.clone()));
        let mut unknown = message_of(&state);
        unknown.batches[0].delivery_state = 1;
        let reply = v1::ReadSharePartitionReply {
            error: 0,
            state: Some(unknown),
        };
        assert_eq!(state_of(reply), Err(ErrorCode::UnknownServerError));
    }
}
