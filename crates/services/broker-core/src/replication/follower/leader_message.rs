//! Handles a leader's message: checks its records and passes them to their partitions.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
use strom_proto::convert::error_code;
use strom_proto::splice::{Payload, SplicedMessage};
use strom_proto::v1::LeaderHead;
use strom_telemetry::continued_span;
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};

use super::super::wire::{self, MalformedMessage};
use crate::partition::Partition;
use crate::partitions::Partitions;

/// Larger messages are handled on a blocking thread.
const INLINE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Records up to this size are copied, which is cheaper than keeping the whole message in memory.
const COPY_BYTES_MAX: usize = 4 * 1024;

/// The outcome for one partition.
pub(super) struct Outcome {
    pub key: TopicIdPartition,
    /// Whether the partition has made progress.
    pub has_progressed: bool,
    /// Size of the received records.
    pub bytes: usize,
    /// Number of records between the log's end and the leader's high watermark.
    pub lag: i64,
}

/// A leader's message with the hosted partitions that it is for.
pub(super) struct LeaderMessage {
    message: SplicedMessage<LeaderHead>,
    /// One entry for each partition in the message. `None` = this broker no longer hosts it.
    partitions: SmallVec<(TopicIdPartition, Option<Arc<Partition>>), 2>,
}

impl LeaderMessage {
    pub(super) fn new(
        message: SplicedMessage<LeaderHead>,
        partitions: &Partitions,
    ) -> Result<Self, MalformedMessage> {
        let found = message.head.partitions.iter().map(|part| {
            let key = wire::key(&part.topic_id, part.partition)?;
            Ok((key, partitions.get(key)))
        });
        Ok(LeaderMessage {
            partitions: found.collect::<Result<_, MalformedMessage>>()?,
            message,
        })
    }

    /// Whether handling it may block: it truncates a log, moves a log start offset, reads a log's files for the first
    /// time, or takes long.
    pub(super) fn may_block(&self) -> bool {
        let parts = self.message.head.partitions.iter().zip(&self.partitions);
        let mut hosted = parts.filter_map(|(part, (_, partition))| Some((part, partition.as_ref()?.log())));
        self.message.payload.len() > INLINE_BYTES_MAX
            || hosted.any(|(part, log)| {
                part.diverging_epoch.is_some()
                    || error_code(part.error) == ErrorCode::OffsetOutOfRange
                    || log.log_start_offset() < part.log_start_offset
                    || (part.length > 0 && !log.is_loaded())
            })
    }

    /// Passes each partition its records.
    pub(super) fn apply(self, leader: BrokerId) -> Result<Vec<Outcome>, MalformedMessage> {
        let SplicedMessage { head, mut payload } = self.message;
        let mut outcomes = Vec::with_capacity(head.partitions.len());
        for (part, (key, partition)) in head.partitions.iter().zip(self.partitions) {
            let records = records(&mut payload, part.length)?;
            let (reply, bytes) = (wire::reply(part, &records)?, records.len());
            let Some(partition) = partition else {
                continue;
            };
            if wire::restarts_log(part) {
                partition.expect_restart(reply.log_start, &part.producers);
            }
            let span =
                continued_span!(&part.traceparent, "replicate", otel.kind = "server", partition = %key);
            outcomes.push(Outcome {
                key,
                bytes,
                has_progressed: span.in_scope(|| {
                    partition
                        .as_follower()
                        .follower_reply(leader, reply, records, part.kept_from)
                }),
                lag: part.high_watermark - partition.log().log_end_offset(),
            });
        }
        if payload.is_empty() {
            Ok(outcomes)
        } else {
            Err(MalformedMessage("payload"))
        }
    }
}

/// Whether the message has records for a log in `dir`.
pub(super) fn appends_to(head: &LeaderHead, partitions: &Partitions, dir: &Path) -> bool {
    let parts = head.partitions.iter().filter(|part| part.length > 0);
    let mut keys = parts.filter_map(|part| wire::key(&part.topic_id, part.partition).ok());
    keys.any(|key| partitions.is_hosted_in(key, dir))
}

fn records(payload: &mut Payload, length: u32) -> Result<Bytes, MalformedMessage> {
    let length = usize::try_from(length).map_err(|_| MalformedMessage("length"))?;
    let records = payload
        .take_bytes(length)
        .map_err(|_| MalformedMessage("length"))?;
    Ok(if records.len() <= COPY_BYTES_MAX {
        Bytes::copy_from_slice(&records)
    } else {
        records
    })
}
