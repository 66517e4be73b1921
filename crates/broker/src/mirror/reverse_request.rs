//! Carries out one request of a reverse copy: reads the log here, and writes to the source.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use strom_kafka_client::TopicPartition;
use strom_kafka_client::transactions::MarkedProducer;
use strom_locks::Mutex;
use strom_records::{BatchHeader, Resend, resend_at};
use strom_replication::{MirrorFailure, ReverseReply, ReverseRequest, SourceExtent, SourceSequences};
use strom_types::{ErrorCode, LeaderEpoch, Offset, ProducerBatch};
use tokio::task::spawn_blocking;

use super::producer::{SourceProducer, SourceWriteError};
use crate::partition::{MirrorLog, Partition, batch_identity};

/// Limit of markers in one request. Kafka appends each one separately.
const MARKERS_MAX: i64 = 1_000;
/// If more offsets were deleted here before they were copied back, the source does not get markers for them.
const DELETED_MAX: i64 = 10_000_000;

/// Limit of the batches in one pipeline. A larger first batch is sent anyway.
const PIPELINE_BYTES_MAX: usize = 512 << 10;
/// A larger batch ends its pipeline, because the source may have a lower `max.message.bytes`.
const PIPELINED_BATCH_BYTES_MAX: usize = 64 << 10;
const SEQUENCE_ERRORS: [ErrorCode; 3] = [
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
    ErrorCode::InvalidProducerEpoch,
];

/// A partition in both clusters.
pub(super) struct ReversePartition {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) source: TopicPartition,
    pub(super) source_leader: i32,
    pub(super) producer: SourceProducer,
    pub(super) sequences: Arc<Mutex<SourceSequences>>,
}

/// What the source needs next.
enum ReverseWrite {
    /// Batches with their offsets.
    Batches(Vec<(Range<Offset>, Bytes)>),
    Markers(Range<Offset>),
}

fn failed(problem: impl Display) -> ReverseReply {
    ReverseReply::Failed {
        problem: problem.to_string(),
        may_be_late: false,
    }
}

impl ReversePartition {
    pub(super) async fn carry_out(&self, request: ReverseRequest) -> ReverseReply {
        let reply = match request {
            ReverseRequest::Locate { known_end } => self.locate(known_end).await,
            ReverseRequest::Write {
                offset,
                batches_max,
                keeps_producer,
            } => {
                let sequences = Arc::clone(&self.sequences);
                let next = self.read(move |log| {
                    next_write(log, offset, batches_max, keeps_producer, &mut sequences.lock())
                });
                match next.await {
                    Ok(ReverseWrite::Batches(batches)) => Ok(self.append(batches).await),
                    Ok(ReverseWrite::Markers(offsets)) => Ok(self.fill(offsets).await),
                    Err(failure) => Err(failure),
                }
            }
        };
        let reply = reply.unwrap_or_else(|failure| failure);
        if let ReverseReply::Failed { .. } | ReverseReply::OutOfSequence = reply {
            *self.sequences.lock() = SourceSequences::default();
        }
        reply
    }

    /// Runs `read` on a thread that may wait for the disk.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(MirrorLog<'_>) -> Result<T, ReverseReply> + Send + 'static,
    ) -> Result<T, ReverseReply> {
        let (partition, leader_epoch) = (Arc::clone(&self.partition), self.leader_epoch);
        let task = spawn_blocking(move || {
            read(MirrorLog {
                partition: &partition,
                leader_epoch,
            })
        });
        task.await.map_err(failed)?
    }

    async fn locate(&self, known_end: Offset) -> Result<ReverseReply, ReverseReply> {
        let (client, leader) = (self.producer.client(), self.source_leader);
        let (start, end) = client.extent_at(leader, &self.source).await.map_err(failed)?;
        let extent = SourceExtent { start, end };
        if end <= known_end.max(start) {
            return Ok(ReverseReply::Located { extent, is_own: true });
        }
        let batches = client.stored_batches(&self.source, leader, end - 1).await;
        let last = batches
            .map_err(failed)?
            .first()
            .map(|batch| batch_identity(&batch.header));
        let last = last.ok_or_else(|| failed("the source does not return its last batch"))?;
        let here = self.read(move |log| match log.committed_batches(last.base_offset, 1) {
            Ok(here) => Ok(here.first().map(|(batch, _)| batch_identity(&batch.header))),
            Err(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable) => Ok(None),
            Err(code) => Err(unreadable(code)),
        });
        let here = here.await?.filter(|here| here.base_offset <= last.last_offset);
        let is_own = last.is_copied_back(here.as_ref());
        Ok(ReverseReply::Located { extent, is_own })
    }

    async fn append(&self, batches: Vec<(Range<Offset>, Bytes)>) -> ReverseReply {
        let (offsets, batches): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
        let (leader, source) = (self.source_leader, self.source.clone());
        let outcomes = self.producer.write_all(leader, source, batches).await;
        let mut written = outcomes.iter().zip(&offsets);
        if written.any(|(outcome, at)| {
            outcome
                .as_ref()
                .is_ok_and(|append| append.base_offset != at.start)
        }) {
            return ReverseReply::Misplaced;
        }
        let is_pipeline = offsets.len() > 1;
        match (outcomes.into_iter().find_map(Result::err), offsets.last()) {
            (None, Some(last)) => ReverseReply::Appended { end: last.end },
            (None, None) => failed("there is nothing to write"),
            (Some(SourceWriteError::Invalid(code)), _) if !is_pipeline && SEQUENCE_ERRORS.contains(&code) => {
                ReverseReply::OutOfSequence
            }
            (Some(error), _) => ReverseReply::Failed {
                problem: error.to_string(),
                may_be_late: is_pipeline,
            },
        }
    }

    async fn fill(&self, offsets: Range<Offset>) -> ReverseReply {
        let end = offsets.end;
        let producers = offsets
            .map(ProducerBatch::of_reverse_copy)
            .map(|producer| MarkedProducer {
                id: producer.id.get(),
                epoch: producer.epoch.get(),
                coordinator_epoch: 0,
            });
        let (client, producers) = (self.producer.client(), Vec::from_iter(producers));
        match client
            .write_abort_markers(self.source_leader, &self.source, &producers)
            .await
        {
            Ok(()) => ReverseReply::Filled { end },
            Err(error) => ReverseReply::Failed {
                problem: format!("the source does not write transaction markers: {error}"),
                may_be_late: !error.is_denied(),
            },
        }
    }
}

fn unreadable(cause: impl Display) -> ReverseReply {
    failed(format!("cannot read the log here: {cause}"))
}

/// What the source needs at `offset`. May read from the disk.
fn next_write(
    log: MirrorLog<'_>,
    offset: Offset,
    batches_max: usize,
    keeps_producer: bool,
    sequences: &mut SourceSequences,
) -> Result<ReverseWrite, ReverseReply> {
    let markers = |end: Offset| Ok(ReverseWrite::Markers(offset..end.min(offset + MARKERS_MAX)));
    let start = log.partition.log_start_offset().map_err(unreadable)?;
    if log.partition.is_only_remote(offset).map_err(unreadable)? || start - offset > DELETED_MAX {
        return Err(ReverseReply::Unusable(MirrorFailure::Removed { offset }));
    }
    if offset < start {
        return markers(start);
    }
    let stored = log
        .committed_batches(offset, PIPELINE_BYTES_MAX)
        .map_err(unreadable)?;
    let (mut batches, mut at) = (Vec::new(), offset);
    for (batch, is_visible) in stored.into_iter().take(batches_max) {
        let resend = match is_visible || batch.header.base_offset > at {
            true => resend_at(&batch, at, keeps_producer).map_err(unreadable)?,
            false => Resend::Gap {
                end: batch.header.next_offset(),
            },
        };
        let (sent, end) = match resend {
            Resend::Records { batch, end } => (batch, end),
            Resend::Gap { end } if batches.is_empty() => return markers(end),
            Resend::Gap { .. } => break,
        };
        let header = BatchHeader::parse(&sent).map_err(unreadable)?;
        let producer = header.producer_batch();
        let has_sequence = producer.is_some_and(|producer| sequences.advance(producer, header.record_count));
        let is_certain = has_sequence && sent.len() <= PIPELINED_BATCH_BYTES_MAX;
        batches.push((at..end, sent));
        if !is_certain || end < batch.header.next_offset() {
            break;
        }
        at = end;
    }
    match batches.is_empty() {
        true => Err(unreadable("it has no next batch")),
        false => Ok(ReverseWrite::Batches(batches)),
    }
}
