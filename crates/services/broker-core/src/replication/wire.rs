//! Converts between the messages of `strom.v1.Replication` and the types of the replica's state machine, and
//! validates incoming messages.

use bytes::Bytes;
use prost::Message;
use strom_proto::convert::{error_code, topic_id_bytes, topic_id_partition};
use strom_proto::splice::SplicedMessage;
use strom_proto::v1;
use strom_replication::{EpochEnd, FetchAnswer, FetchPosition, FetchReply, ReplyBody};
use strom_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use thiserror::Error;

use crate::partition::{OFFSET_MAX, check_records};

/// The peer violates the protocol. Its stream is closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("malformed message: {0}")]
pub(super) struct MalformedMessage(pub &'static str);

pub(super) fn key(topic_id: &[u8], partition: i32) -> Result<TopicIdPartition, MalformedMessage> {
    topic_id_partition(topic_id, partition).map_err(|e| MalformedMessage(e.field))
}

/// The size of a leader's message as the follower's window counts it.
///
/// Followers of the first release do not return `sent_bytes`. They report the size of the fields that they know.
/// Newer fields must not count here, or the window would never open again.
pub fn window_bytes(message: &SplicedMessage<v1::LeaderHead>) -> u64 {
    let added = v1::LeaderHead {
        sent_bytes: message.head.sent_bytes,
        ..Default::default()
    };
    let head = message.head.encoded_len() - added.encoded_len();
    u64::try_from(head.saturating_add(message.payload.len())).unwrap_or(u64::MAX)
}

fn offset(offset: i64, field: &'static str) -> Result<Offset, MalformedMessage> {
    if (0..=OFFSET_MAX).contains(&offset) {
        Ok(offset)
    } else {
        Err(MalformedMessage(field))
    }
}

fn epoch(epoch: i32, field: &'static str) -> Result<LeaderEpoch, MalformedMessage> {
    if epoch >= LeaderEpoch::NONE.get() {
        Ok(LeaderEpoch(epoch))
    } else {
        Err(MalformedMessage(field))
    }
}

/// Converts a follower's position, and validates it.
pub(super) fn position(from: &v1::FollowerPosition) -> Result<FetchPosition, MalformedMessage> {
    let position = FetchPosition {
        leader_epoch: epoch(from.leader_epoch, "leader_epoch")?,
        fetch_offset: offset(from.fetch_offset, "fetch_offset")?,
        last_fetched_epoch: epoch(from.last_fetched_epoch, "last_fetched_epoch")?,
        durable_offset: offset(from.durable_offset, "durable_offset")?,
        log_start: offset(from.log_start_offset, "log_start_offset")?,
    };
    if position.durable_offset > position.fetch_offset || position.log_start > position.fetch_offset {
        return Err(MalformedMessage("fetch_offset"));
    }
    Ok(position)
}

pub(super) fn follower_position(
    key: TopicIdPartition,
    position: &FetchPosition,
    restart: bool,
) -> v1::FollowerPosition {
    v1::FollowerPosition {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
        leader_epoch: position.leader_epoch.get(),
        fetch_offset: position.fetch_offset,
        last_fetched_epoch: position.last_fetched_epoch.get(),
        durable_offset: position.durable_offset,
        log_start_offset: position.log_start,
        restart,
        stop: false,
    }
}

pub(super) fn follower_stop(key: TopicIdPartition) -> v1::FollowerPosition {
    v1::FollowerPosition {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
        stop: true,
        ..Default::default()
    }
}

/// Converts an answer without records to a position in `leader_epoch`. `None` if the leader will push records
/// instead.
pub(super) fn answer(
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    answer: FetchAnswer,
) -> Option<v1::LeaderPartition> {
    let part = v1::LeaderPartition {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
        leader_epoch: leader_epoch.get(),
        ..Default::default()
    };
    match answer {
        FetchAnswer::Serve { .. } => None,
        FetchAnswer::Diverging {
            fetch_offset,
            last_fetched_epoch,
            end,
        } => Some(v1::LeaderPartition {
            base_offset: fetch_offset,
            last_fetched_epoch: last_fetched_epoch.get(),
            diverging_epoch: Some(v1::EpochEnd {
                epoch: end.epoch.get(),
                end_offset: end.end_offset,
            }),
            ..part
        }),
        FetchAnswer::Refuse {
            fetch_offset,
            error,
            log_start,
        } => Some(v1::LeaderPartition {
            base_offset: fetch_offset,
            error: error as i32,
            log_start_offset: log_start,
            ..part
        }),
    }
}

/// Whether this answer makes a follower restart at the leader's log start (rules F5 and F7).
pub(super) fn restarts_log(part: &v1::LeaderPartition) -> bool {
    matches!(
        error_code(part.error),
        ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage
    )
}

/// Converts one partition of a leader's message, and checks its records.
pub(super) fn reply(part: &v1::LeaderPartition, records: &Bytes) -> Result<FetchReply, MalformedMessage> {
    let body = match (error_code(part.error), &part.diverging_epoch) {
        (ErrorCode::None, Some(end)) => ReplyBody::Diverging {
            last_fetched_epoch: epoch(part.last_fetched_epoch, "last_fetched_epoch")?,
            end: EpochEnd {
                epoch: epoch(end.epoch, "diverging_epoch")?,
                end_offset: offset(end.end_offset, "diverging_epoch")?,
            },
        },
        (ErrorCode::None, None) if records.is_empty() => ReplyBody::Empty,
        (ErrorCode::None, None) => check_records(records).map_or(ReplyBody::Corrupt, ReplyBody::Records),
        (error, _) => ReplyBody::Error(error),
    };
    Ok(FetchReply {
        leader_epoch: epoch(part.leader_epoch, "leader_epoch")?,
        fetch_offset: offset(part.base_offset, "base_offset")?,
        high_watermark: offset(part.high_watermark, "high_watermark")?,
        log_start: offset(part.log_start_offset, "log_start_offset")?,
        body,
    })
}
