//! AlterPartition: a leader proposes an ISR, and the controller decides (KIP-497, KIP-841, KIP-903).

use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, TopicIdPartition};

use super::{CommandError, Reply, check_broker_epoch};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, PartitionState};
use crate::liveness::replica_is_online;
use crate::partition_change::PartitionChange;

pub(super) fn alter_partition(
    builder: &mut MetadataBatchBuilder,
    request: &v1::AlterPartitionRequest,
) -> Result<Reply, CommandError> {
    let sender = check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    let mut results = Vec::with_capacity(request.partitions.len());
    for asked in &request.partitions {
        let mut result = v1::AlterPartitionResult {
            topic_id: asked.topic_id.clone(),
            partition: asked.partition,
            ..Default::default()
        };
        match alter_one(builder, sender, asked) {
            Ok(state) => result.state = Some(state),
            Err(code) => result.error = code as i32,
        }
        results.push(result);
    }
    Ok(Reply::AlterPartition(v1::AlterPartitionReply { results }))
}

fn alter_one(
    builder: &mut MetadataBatchBuilder,
    sender: BrokerId,
    asked: &v1::AlterPartition,
) -> Result<v1::PartitionRecord, ErrorCode> {
    let key = topic_id_partition(&asked.topic_id, asked.partition).map_err(|_| ErrorCode::UnknownTopicId)?;
    let state = known_partition(&builder.image, key)?;
    check_epochs(state, sender, asked)?;
    let isr: Vec<BrokerId> = asked
        .new_isr
        .iter()
        .map(|member| BrokerId(member.broker_id))
        .collect();
    check_isr(state, sender, &isr, asked.recovery_state())?;
    check_members(&builder.image, state, &asked.new_isr)?;
    let recovered = state.recovering && asked.recovery_state() == v1::RecoveryState::Recovered;
    let change = PartitionChange {
        isr: (!same_members(&isr, &state.isr)).then_some(isr),
        recovered,
        ..Default::default()
    };
    builder
        .change(key, &change)
        .map_err(|_| ErrorCode::UnknownServerError)?;
    Ok(known_partition(&builder.image, key)?.to_record(key))
}

fn known_partition(image: &Image, key: TopicIdPartition) -> Result<&PartitionState, ErrorCode> {
    let topic = image.topic(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    topic
        .partitions
        .get(&key.partition)
        .map(AsRef::as_ref)
        .ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn check_epochs(
    state: &PartitionState,
    sender: BrokerId,
    asked: &v1::AlterPartition,
) -> Result<(), ErrorCode> {
    // A newer controller has assigned a higher epoch.
    if asked.leader_epoch > state.leader_epoch.get() {
        return Err(ErrorCode::NotController);
    }
    if asked.leader_epoch < state.leader_epoch.get() {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if state.leader != Some(sender) {
        return Err(ErrorCode::InvalidRequest);
    }
    if asked.partition_epoch != state.partition_epoch.get() {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    Ok(())
}

fn check_isr(
    state: &PartitionState,
    sender: BrokerId,
    isr: &[BrokerId],
    recovery: v1::RecoveryState,
) -> Result<(), ErrorCode> {
    let duplicate = |at: usize, id: &BrokerId| isr.iter().skip(at + 1).any(|other| other == id);
    let ok = isr.contains(&sender)
        && isr.iter().all(|id| state.replicas.contains(id))
        && !isr.iter().enumerate().any(|(at, id)| duplicate(at, id));
    if !ok {
        return Err(ErrorCode::InvalidRequest);
    }
    let recovering = recovery == v1::RecoveryState::Recovering;
    if recovering && (!state.recovering || isr.len() != 1) {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}

/// Each member must be in service with the broker epoch of its fetches. A demoted one joins only an ISR that needs it.
fn check_members(image: &Image, state: &PartitionState, members: &[v1::IsrMember]) -> Result<(), ErrorCode> {
    let eligible = |member: &v1::IsrMember| {
        image.broker(BrokerId(member.broker_id)).is_some_and(|broker| {
            broker.is_active()
                && broker.epoch == BrokerEpoch(member.broker_epoch)
                && replica_is_online(broker, state)
                && (!broker.demoted || state.isr.contains(&broker.id) || state.is_below_min_isr())
        })
    };
    if members.iter().all(eligible) {
        Ok(())
    } else {
        Err(ErrorCode::IneligibleReplica)
    }
}

fn same_members(a: &[BrokerId], b: &[BrokerId]) -> bool {
    a.len() == b.len() && a.iter().all(|id| b.contains(id))
}
