//! Converts between messages and core types for share groups.

use std::sync::Arc;

use strom_groups as core;
use strom_proto::convert::{topic_id_bytes, topic_id_partition};
use strom_proto::v1;
use strom_types::{ErrorCode, LeaderEpoch, TopicIdPartition};

use super::consumer::described_assignment;

pub(in super::super) fn heartbeat(
    request: v1::ShareGroupHeartbeatRequest,
) -> (String, core::ShareGroupHeartbeat) {
    let heartbeat = core::ShareGroupHeartbeat {
        member_id: request.member_id,
        member_epoch: request.member_epoch,
        rack_id: request.rack_id,
        client_id: request.client_id,
        client_host: request.client_host,
        subscribed_topic_names: request.subscribed_topics.map(|topics| topics.names),
    };
    (request.group_id, heartbeat)
}

fn partition(topic_id: &[u8], partition: i32) -> Result<TopicIdPartition, ErrorCode> {
    topic_id_partition(topic_id, partition).map_err(|_| ErrorCode::InvalidRequest)
}

pub(in super::super) fn read_states(
    partitions: Vec<v1::ReadSharePartition>,
) -> Result<core::ShareGroupRequest, ErrorCode> {
    let partitions = partitions.into_iter().map(|wanted| {
        let partition = partition(&wanted.topic_id, wanted.partition)?;
        Ok((partition, LeaderEpoch(wanted.leader_epoch)))
    });
    let partitions = partitions.collect::<Result<_, ErrorCode>>()?;
    Ok(core::ShareGroupRequest::ReadStates(partitions))
}

pub(in super::super) fn read_reply(
    state: Result<Arc<core::SharePartitionState>, ErrorCode>,
) -> v1::ReadSharePartitionReply {
    match state {
        Ok(state) => v1::ReadSharePartitionReply {
            error: 0,
            state: Some(v1::SharePartitionState {
                state_epoch: state.state_epoch,
                start_offset: state.start_offset,
                batches: state.batches.iter().map(batch_reply).collect(),
                version: state.version,
            }),
        },
        Err(error) => v1::ReadSharePartitionReply {
            error: error as i32,
            state: None,
        },
    }
}

fn batch_reply(batch: &core::ShareStateBatch) -> v1::ShareStateBatch {
    v1::ShareStateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.state as i32,
        delivery_count: i32::from(batch.delivery_count),
    }
}

pub(in super::super) fn write_states(
    partitions: Vec<v1::WriteSharePartition>,
) -> Result<core::ShareGroupRequest, ErrorCode> {
    let partitions = partitions.into_iter().map(|written| {
        let partition = partition(&written.topic_id, written.partition)?;
        let state = written.state.ok_or(ErrorCode::InvalidRequest)?;
        let state = core::SharePartitionState {
            batches: state.batches.into_iter().map(batch).collect::<Result<_, _>>()?,
            state_epoch: state.state_epoch,
            leader_epoch: LeaderEpoch(written.leader_epoch),
            version: state.version,
            start_offset: state.start_offset,
        };
        Ok((partition, state))
    });
    let partitions = partitions.collect::<Result<_, ErrorCode>>()?;
    Ok(core::ShareGroupRequest::WriteStates(partitions))
}

fn batch(batch: v1::ShareStateBatch) -> Result<core::ShareStateBatch, ErrorCode> {
    let count = i16::try_from(batch.delivery_count).ok();
    Ok(core::ShareStateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        state: core::DeliveryState::from_id(batch.delivery_state).ok_or(ErrorCode::InvalidRequest)?,
        delivery_count: count
            .filter(|count| *count >= 0)
            .ok_or(ErrorCode::InvalidRequest)?,
    })
}

pub(in super::super) fn description(group: core::ShareGroupDescription) -> v1::ShareGroupDescription {
    v1::ShareGroupDescription {
        error: group.error as i32,
        error_message: group.error_message,
        group_id: group.group_id,
        state: group.state.name().to_owned(),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: group.assignor_name.to_owned(),
        members: group.members.into_iter().map(member).collect(),
    }
}

fn member(member: core::ShareGroupMemberDescription) -> v1::ShareGroupMember {
    let names = member.subscribed_topic_names.iter();
    v1::ShareGroupMember {
        member_id: member.member_id.to_string(),
        rack_id: member.rack_id.map(|id| id.to_string()),
        member_epoch: member.member_epoch,
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        subscribed_topic_names: names.map(|name| name.to_string()).collect(),
        assignment: Some(described_assignment(member.assignment)),
    }
}

pub(in super::super) fn offset(offset: &core::SharePartitionOffset) -> v1::SharePartitionOffset {
    v1::SharePartitionOffset {
        topic_id: topic_id_bytes(offset.partition.topic_id),
        partition: offset.partition.partition,
        start_offset: offset.start_offset,
        leader_epoch: offset.leader_epoch.get(),
        finished_count: offset.finished_count,
        archiving_count: offset.archiving_count,
    }
}

pub(in super::super) fn altered_offset(offset: v1::ShareOffset) -> core::ShareOffset {
    core::ShareOffset {
        topic: offset.topic,
        partition: offset.partition,
        start_offset: offset.start_offset,
        batches: Vec::new(),
    }
}
