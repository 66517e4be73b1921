//! ReportMirrorPartitions: leaders have promoted or reverted partitions, have caught up, or can no longer copy them.

use std::collections::BTreeMap;

use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_proto::v1::mirror_partition::State;
use strom_types::{BrokerId, ErrorCode, TopicId, TopicIdPartition, WallMs};

use super::store_topic;
use crate::batch_builder::MetadataBatchBuilder;
use crate::commands::{CommandError, Reply, check_broker_epoch};
use crate::features::MIRROR_CHECKS_LEVEL;
use crate::image::{Image, MirrorPartitionState, MirrorTopicImage};

const REASON_CHARS_MAX: usize = 300;

pub(in crate::commands) fn report(
    builder: &mut MetadataBatchBuilder,
    request: &v1::ReportMirrorPartitionsRequest,
) -> Result<Reply, CommandError> {
    let sender = check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    // One record for each topic.
    let mut changed: BTreeMap<TopicId, MirrorTopicImage> = BTreeMap::new();
    let mut errors = Vec::with_capacity(request.partitions.len());
    for report in &request.partitions {
        let outcome =
            checked(&builder.image, sender, report).map(|key| take(builder, &mut changed, key, report));
        errors.push(
            outcome
                .and_then(|taken| taken)
                .err()
                .map_or(0, |code| code as i32),
        );
    }
    for topic in changed.into_values() {
        store_topic(builder, &topic)?;
    }
    Ok(Reply::ReportMirrorPartitions(v1::ReportMirrorPartitionsReply {
        errors,
    }))
}

/// Only the current leader of the partition may report.
fn checked(
    image: &Image,
    sender: BrokerId,
    report: &v1::MirrorPartitionReport,
) -> Result<TopicIdPartition, ErrorCode> {
    let key =
        topic_id_partition(&report.topic_id, report.partition).map_err(|_| ErrorCode::InvalidRequest)?;
    let state = image.partition(key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if state.leader != Some(sender) || state.leader_epoch.get() != report.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    Ok(key)
}

fn take(
    builder: &MetadataBatchBuilder,
    changed: &mut BTreeMap<TopicId, MirrorTopicImage>,
    key: TopicIdPartition,
    report: &v1::MirrorPartitionReport,
) -> Result<(), ErrorCode> {
    use MirrorPartitionState::{Copying, Diverged, Failed, FailingOver, Promoted, Promoting, Reverting};
    let topic = changed.get(&key.topic_id);
    let topic = topic.or_else(|| builder.image.mirrors().topic(key.topic_id).map(AsRef::as_ref));
    let mut topic = topic.ok_or(ErrorCode::ResourceNotFound)?.clone();
    if report.complete_ms > 0 {
        if builder.image.feature_level() < MIRROR_CHECKS_LEVEL {
            return Err(ErrorCode::UnsupportedVersion);
        }
        topic.raise_complete_at(key.partition, WallMs(report.complete_ms));
        changed.insert(key.topic_id, topic);
        return Ok(());
    }
    if report.topic_epoch != topic.epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let reported = report.state.clone().unwrap_or_default();
    let reason = || String::from_iter(reported.reason.chars().take(REASON_CHARS_MAX)).into();
    let next = match (reported.state(), topic.partition(key.partition)) {
        (State::Promoted, Promoting | FailingOver) => Promoted(reported.promoted_offset),
        (State::Failed, Copying | Promoting) => Failed(reason()),
        (State::Copying, Reverting(_)) => Copying,
        (State::Diverged, Promoted(_) | Reverting(_)) => Diverged(reported.promoted_offset, reason()),
        // The leader repeats its report if the reply was lost.
        (state, current) if state == current.to_proto().state() => return Ok(()),
        _ => return Err(ErrorCode::InvalidUpdateVersion),
    };
    topic.set_partition(key.partition, next);
    changed.insert(key.topic_id, topic);
    Ok(())
}
