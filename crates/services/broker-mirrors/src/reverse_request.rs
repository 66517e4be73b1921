//! Carries out one request of a reverse copy: reads the log here, and writes to the source.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use strom_broker_core::partition::{MirrorLog, Partition, batch_identity};
use strom_kafka_client::TopicPartition;
use strom_kafka_client::transactions::MarkedProducer;
use strom_locks::Mutex;
use strom_mirror::{MirrorFailure, ReverseReply, ReverseRequest, SourceExtent, SourceSequences};
use strom_records::{Batch, BatchHeader, MAX_DECOMPRESSED_BYTES, RecordError, Resend, resend_at};
use strom_types::{ErrorCode, LeaderEpoch, Offset, ProducerBatch};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::producer::{SourceProducer, SourceWriteError};

/// Limit of markers in one request. Kafka appends each one separately.
const MARKERS_MAX: i64 = 1_000;
/// If more offsets were deleted here before they were copied back, the source does not get markers for them.
const DELETED_MAX: i64 = 10_000_000;

/// Limit of the batches in one pipeline. A larger first batch is sent anyway.
const PIPELINE_BYTES_MAX: usize = 512 << 10;
/// A larger batch is sent alone, because the source may have a lower `max.message.bytes`.
const PIPELINED_BATCH_BYTES_MAX: usize = 64 << 10;
const SEQUENCE_ERRORS: [ErrorCode; 3] = [
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
    ErrorCode::InvalidProducerEpoch,
];

/// A partition in both clusters.
pub(crate) struct ReversePartition {
    pub(crate) partition: Arc<Partition>,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) source: TopicPartition,
    pub(crate) source_leader: i32,
    pub(crate) producer: SourceProducer,
    /// Permits to ask for the source's end, on a connection that all partitions share.
    pub(crate) shared_requests: Arc<Semaphore>,
    pub(crate) sequences: Arc<Mutex<SourceSequences>>,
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
    pub(crate) async fn carry_out(&self, request: ReverseRequest) -> ReverseReply {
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
            self.sequences.lock().forget_sent();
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
        let _permit = self.shared_requests.acquire().await;
        let (client, leader) = (self.producer.client(), self.source_leader);
        let [start, end, log_end] = client.extent_at(leader, &self.source).await.map_err(failed)?;
        if log_end > end {
            // The last records may be those of an earlier request, and must not be sent again.
            return Err(failed("the source has not replicated its last records yet"));
        }
        let extent = SourceExtent { start, end };
        if end <= known_end.max(start) {
            return Ok(ReverseReply::Located { extent, is_own: true });
        }
        let batches = client.stored_batches(&self.source, leader, end - 1).await;
        let last = batches.map_err(failed)?.into_iter().next();
        let last = last.ok_or_else(|| failed("the source does not return its last batch"))?;
        let is_own = self.read(move |log| is_copied_back(log, &last)).await?;
        Ok(ReverseReply::Located { extent, is_own })
    }

    async fn append(&self, batches: Vec<(Range<Offset>, Bytes)>) -> ReverseReply {
        let (offsets, batches): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
        let (leader, source) = (self.source_leader, self.source.clone());
        let outcomes = self.producer.write(leader, source, batches).await;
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

/// Whether the source's last batch is a copy of this log. May read from the disk.
fn is_copied_back(log: MirrorLog<'_>, last: &Batch) -> Result<bool, ReverseReply> {
    let offset = last.header.last_offset();
    let here = match log.committed_batches(offset, 1) {
        Ok(here) => here
            .into_iter()
            .find(|(batch, _)| batch.header.base_offset <= offset),
        Err(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable) => None,
        Err(code) => return Err(unreadable(code)),
    };
    // After an unclean leader election here, an earlier leader may have copied other records.
    if let Some((here, true)) = &here
        && let Some(record) = record_at(here, offset).map_err(unreadable)?
        && record_at(last, offset).map_err(failed)? != Some(record)
    {
        return Ok(false);
    }
    let here = here.map(|(batch, _)| batch_identity(&batch.header));
    Ok(batch_identity(&last.header).is_copied_back(here.as_ref()))
}

/// The key and the value of a record.
fn record_at(batch: &Batch, offset: Offset) -> Result<Option<[Option<Bytes>; 2]>, RecordError> {
    for record in batch.records(MAX_DECOMPRESSED_BYTES)? {
        let record = record?;
        if record.offset == offset {
            return Ok(Some([record.key, record.value]));
        }
    }
    Ok(None)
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
    let start = log
        .partition
        .unified_log()
        .log_start_offset()
        .map_err(unreadable)?;
    if log
        .partition
        .unified_log()
        .is_only_remote(offset)
        .map_err(unreadable)?
        || start - offset > DELETED_MAX
    {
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
        let keeps_producer = sequences.keeps_producer(batch.header.producer_batch(), keeps_producer);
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
        let producer = header
            .producer_batch()
            .ok_or_else(|| unreadable("a batch has no producer"))?;
        let is_certain = sequences.is_expected(producer) && sent.len() <= PIPELINED_BATCH_BYTES_MAX;
        if !is_certain && !batches.is_empty() {
            break;
        }
        sequences.advance(producer, header.record_count);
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
