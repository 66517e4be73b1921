//! A fake coordinator of share groups. All brokers of a test share its state, so the coordinator never loses it.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_locks::Mutex;
use strom_proto::convert::topic_id_partition;
use strom_proto::v1::{self, share_group_coordinator_server::ShareGroupCoordinator};
use strom_types::{ErrorCode, TopicIdPartition};
use tonic::{Request, Response, Status};

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct FakeShareCoordinator {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    partitions: BTreeMap<(String, TopicIdPartition), StoredPartition>,
    refuses_with: Option<ErrorCode>,
    begins_at_start: bool,
    /// Number of requests for delivery states.
    reads: usize,
}

struct StoredPartition {
    leader_epoch: i32,
    state: v1::SharePartitionState,
}

impl StoredPartition {
    fn new(start_offset: i64) -> Self {
        StoredPartition {
            leader_epoch: 0,
            state: v1::SharePartitionState {
                start_offset,
                ..Default::default()
            },
        }
    }
}

impl FakeShareCoordinator {
    /// Fails all calls with this error.
    pub(super) fn refuse_with(&self, code: Option<ErrorCode>) {
        self.state.lock().refuses_with = code;
    }

    /// New groups begin at offset 0.
    pub(super) fn begin_at_start(&self) {
        self.state.lock().begins_at_start = true;
    }

    /// Number of requests for delivery states, with those that were refused.
    pub(super) fn reads(&self) -> usize {
        self.state.lock().reads
    }

    /// Sets the start offset of a group, as an operator does.
    pub(super) fn reset(&self, group: &str, key: TopicIdPartition, start_offset: i64) {
        let mut state = self.state.lock();
        let stored = state.partitions.get_mut(&(group.to_owned(), key)).unwrap();
        stored.state = v1::SharePartitionState {
            state_epoch: stored.state.state_epoch + 1,
            start_offset,
            ..Default::default()
        };
    }

    /// The stored start offset of a group. -1 = none.
    pub(super) fn start_offset(&self, group: &str, key: TopicIdPartition) -> i64 {
        let state = self.state.lock();
        let stored = state.partitions.get(&(group.to_owned(), key));
        stored.map_or(-1, |stored| stored.state.start_offset)
    }
}

#[tonic::async_trait]
impl ShareGroupCoordinator for FakeShareCoordinator {
    async fn read_share_partitions(
        &self,
        request: Request<v1::ReadSharePartitionsRequest>,
    ) -> Result<Response<v1::ReadSharePartitionsReply>, Status> {
        let request = request.into_inner();
        let mut state = self.state.lock();
        state.reads += 1;
        let refusal = state.refuses_with.map_or(0, |code| code as i32);
        let read = request.partitions.iter().map(|at| {
            let key = topic_id_partition(&at.topic_id, at.partition).unwrap();
            let first = if state.begins_at_start { 0 } else { -1 };
            let stored = state.partitions.entry((request.group_id.clone(), key));
            let stored = stored.or_insert_with(|| StoredPartition::new(first));
            stored.leader_epoch = stored.leader_epoch.max(at.leader_epoch);
            v1::ReadSharePartitionReply {
                error: 0,
                state: Some(stored.state.clone()),
            }
        });
        let partitions = if refusal == 0 { read.collect() } else { Vec::new() };
        Ok(Response::new(v1::ReadSharePartitionsReply {
            error: refusal,
            partitions,
        }))
    }

    async fn write_share_partitions(
        &self,
        request: Request<v1::WriteSharePartitionsRequest>,
    ) -> Result<Response<v1::WriteSharePartitionsReply>, Status> {
        let request = request.into_inner();
        let mut state = self.state.lock();
        if let Some(code) = state.refuses_with {
            return Ok(Response::new(v1::WriteSharePartitionsReply {
                error: code as i32,
                partition_errors: Vec::new(),
            }));
        }
        let written = request.partitions.into_iter().map(|at| {
            let key = topic_id_partition(&at.topic_id, at.partition).unwrap();
            let stored = state
                .partitions
                .get_mut(&(request.group_id.clone(), key))
                .unwrap();
            let new = at.state.unwrap();
            if at.leader_epoch < stored.leader_epoch {
                return ErrorCode::FencedLeaderEpoch as i32;
            }
            if new.state_epoch != stored.state.state_epoch {
                return ErrorCode::FencedStateEpoch as i32;
            }
            assert!(new.version > stored.state.version, "writes are numbered");
            stored.state = new;
            0
        });
        let partition_errors = written.collect();
        Ok(Response::new(v1::WriteSharePartitionsReply {
            error: 0,
            partition_errors,
        }))
    }

    async fn share_group_heartbeat(
        &self,
        _: Request<v1::ShareGroupHeartbeatRequest>,
    ) -> Result<Response<v1::ConsumerGroupHeartbeatReply>, Status> {
        Err(Status::unimplemented("no broker calls it"))
    }

    async fn describe_share_groups(
        &self,
        _: Request<v1::DescribeGroupsRequest>,
    ) -> Result<Response<v1::DescribeShareGroupsReply>, Status> {
        Err(Status::unimplemented("no broker calls it"))
    }

    async fn describe_share_offsets(
        &self,
        _: Request<v1::DescribeGroupsRequest>,
    ) -> Result<Response<v1::DescribeShareOffsetsReply>, Status> {
        Err(Status::unimplemented("no broker calls it"))
    }

    async fn alter_share_offsets(
        &self,
        _: Request<v1::AlterShareOffsetsRequest>,
    ) -> Result<Response<v1::ShareOffsetsErrors>, Status> {
        Err(Status::unimplemented("no broker calls it"))
    }

    async fn delete_share_offsets(
        &self,
        _: Request<v1::DeleteShareOffsetsRequest>,
    ) -> Result<Response<v1::ShareOffsetsErrors>, Status> {
        Err(Status::unimplemented("no broker calls it"))
    }
}
