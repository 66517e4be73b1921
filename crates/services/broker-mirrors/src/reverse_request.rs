//! Carries out one request of a reverse copy: reads the log here, and writes to the source.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use strom_broker_core::partition::{MirrorLog, Partition, batch_identity};
use strom_kafka_client::TopicPartition;
use strom_kafka_client::consume::leader_offsets::LeaderOffsets;
use strom_locks::Mutex;
use strom_mirror::{
    BatchIdentity, MirrorFailure, ReversePipeline, ReverseReply, ReverseRequest, SourceChecks, SourceExtent,
    SourceHistory, SourceOffsets,
};
use strom_records::{
    Batch, CompressionError, RecordError, Resend, ResendError, decompressed_bytes_max, resend_at,
};
use strom_types::{ErrorCode, LeaderEpoch, Offset, WallMs};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::reverse_writer::ReverseWriter;

/// If more offsets were deleted here before they were copied back, the source does not get markers for them.
const DELETED_MAX: i64 = 10_000_000;
/// Limit of batches that are read for one pipeline. Consecutive markers share a step.
const BATCHES_MAX: usize = 1_000;

/// A partition in both clusters.
pub(crate) struct ReversePartition {
    pub(crate) partition: Arc<Partition>,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) source: TopicPartition,
    pub(crate) source_leader: i32,
    pub(crate) writer: ReverseWriter,
    /// Permits to ask for the source's end, on a connection that all partitions share.
    pub(crate) shared_requests: Arc<Semaphore>,
    pub(crate) history: Arc<Mutex<SourceHistory>>,
    /// Limit of the batches in one pipeline. A larger first batch is sent anyway.
    pub(crate) bytes_max: usize,
}

fn failed(problem: impl Display) -> ReverseReply {
    ReverseReply::failed(problem)
}

impl ReversePartition {
    pub(crate) async fn carry_out(&self, request: ReverseRequest) -> ReverseReply {
        let reply = match request {
            ReverseRequest::Locate { known_end } => self.locate(known_end).await,
            ReverseRequest::Compare { offset } => self.compare(offset).await,
            ReverseRequest::Write {
                offset,
                steps_max,
                keeps_producer,
            } => self.write(offset, steps_max, keeps_producer).await,
        };
        reply.unwrap_or_else(|failure| {
            self.history.lock().forget();
            failure
        })
    }

    /// `Err` = nothing was sent.
    async fn write(
        &self,
        offset: Offset,
        steps_max: usize,
        keeps_producer: bool,
    ) -> Result<ReverseReply, ReverseReply> {
        let (history, bytes_max) = (Arc::clone(&self.history), self.bytes_max);
        let checks = self.writer.checks(&self.source.topic);
        let steps = self.read(move |log| {
            let mut history = history.lock();
            let mut pipeline = history.pipeline(steps_max);
            fill(&mut pipeline, log, offset, bytes_max, keeps_producer, checks)?;
            Ok(pipeline.finish())
        });
        let steps = steps.await?;
        let outcomes = self
            .writer
            .write(self.source_leader, self.source.clone(), steps.clone());
        let outcomes = outcomes.await.map_err(failed)?;
        Ok(self.history.lock().on_written(&steps, outcomes))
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
        let (client, leader) = (self.writer.client(), self.source_leader);
        let source = LeaderOffsets::connect(client, leader).await.map_err(failed)?;
        let [start, end, log_end] = source.extent(&self.source).await.map_err(failed)?;
        let extent = SourceExtent { start, end };
        let offsets = SourceOffsets { extent, log_end };
        if end <= known_end.max(start) {
            return Ok(ReverseReply::Located {
                offsets,
                is_own: true,
            });
        }
        let batches = client.stored_batches(&self.source, leader, end - 1).await;
        let last = batches.map_err(failed)?.into_iter().next();
        let last = last.ok_or_else(|| failed("the source does not return its last batch"))?;
        let is_own = self
            .read(move |log| is_own(log, &last, BatchIdentity::may_be_copied_back))
            .await?;
        Ok(ReverseReply::Located { offsets, is_own })
    }

    async fn compare(&self, offset: Offset) -> Result<ReverseReply, ReverseReply> {
        let _permit = self.shared_requests.acquire().await;
        let batches = self
            .writer
            .client()
            .stored_batches(&self.source, self.source_leader, offset);
        let first = match batches.await {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => None,
            batches => batches.map_err(failed)?.into_iter().next(),
        };
        let Some(first) = first else {
            return Ok(ReverseReply::Compared { own_end: None });
        };
        let end = first.header.next_offset();
        let is_own = self
            .read(move |log| is_own(log, &first, BatchIdentity::is_copied_back))
            .await?;
        Ok(ReverseReply::Compared {
            own_end: is_own.then_some(end),
        })
    }
}

fn unreadable(cause: impl Display) -> ReverseReply {
    failed(format!("cannot read the log here: {cause}"))
}

fn undecodable(error: impl Into<ResendError>) -> ReverseReply {
    match error.into() {
        ResendError::Read(RecordError::Compression(error @ CompressionError::TooLarge { .. })) => {
            unreadable(format!("{error}; raise the topic's max.message.bytes"))
        }
        error => unreadable(error),
    }
}

/// Whether a batch of the source is a copy of this log. May read from the disk.
fn is_own(
    log: MirrorLog<'_>,
    batch: &Batch,
    matches: fn(&BatchIdentity, Option<&BatchIdentity>) -> bool,
) -> Result<bool, ReverseReply> {
    let offset = batch.header.last_offset();
    let here = match log.committed_batches(offset, 1, 1) {
        Ok(here) => here
            .into_iter()
            .find(|(batch, _)| batch.header.base_offset <= offset),
        Err(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable) => None,
        Err(code) => return Err(unreadable(code)),
    };
    let limit = decompressed_bytes_max(log.partition.config().max_message_bytes);
    // After an unclean leader election here, an earlier leader may have copied other records.
    if let Some((here, true)) = &here
        && let Some(record) = record_at(here, offset, limit).map_err(undecodable)?
        && record_at(batch, offset, limit).map_err(failed)? != Some(record)
    {
        return Ok(false);
    }
    let here = here.map(|(batch, _)| batch_identity(&batch.header));
    Ok(matches(&batch_identity(&batch.header), here.as_ref()))
}

/// The key and the value of a record.
fn record_at(
    batch: &Batch,
    offset: Offset,
    decompressed_bytes_max: usize,
) -> Result<Option<[Option<Bytes>; 2]>, RecordError> {
    for record in batch.records(decompressed_bytes_max)? {
        let record = record?;
        if record.offset == offset {
            return Ok(Some([record.key, record.value]));
        }
    }
    Ok(None)
}

/// Whether the source is known to accept the batch's size and records.
fn passes(checks: Option<SourceChecks>, now: WallMs, batch: &Batch, decompressed_bytes_max: usize) -> bool {
    let has_keys = || {
        let records = batch.records(decompressed_bytes_max);
        records.is_ok_and(|mut records| records.all(|record| record.is_ok_and(|record| record.key.is_some())))
    };
    let timestamp = WallMs(batch.header.max_timestamp);
    checks.is_some_and(|checks| checks.passes(now, batch.bytes.len(), timestamp, has_keys))
}

/// Adds what the source needs from `offset` on. May read from the disk.
fn fill(
    pipeline: &mut ReversePipeline<'_, Bytes>,
    log: MirrorLog<'_>,
    mut offset: Offset,
    bytes_max: usize,
    keeps_producer: bool,
    checks: Option<SourceChecks>,
) -> Result<(), ReverseReply> {
    let unified = log.partition.unified_log();
    let start = unified.log_start_offset().map_err(unreadable)?;
    if unified.is_only_remote(offset).map_err(unreadable)? || start - offset > DELETED_MAX {
        return Err(ReverseReply::Unusable(MirrorFailure::Removed { offset }));
    }
    if offset < start {
        pipeline.push_markers(offset..start);
        return Ok(());
    }
    let limit = decompressed_bytes_max(log.partition.config().max_message_bytes);
    let now = log.partition.clock().wall();
    let stored = log.committed_batches(offset, bytes_max, BATCHES_MAX);
    for (batch, is_visible) in stored.map_err(unreadable)? {
        let keeps_producer = pipeline.keeps_producer(batch.header.producer_batch(), keeps_producer);
        // Compaction can divide a batch into several runs and gaps.
        while offset < batch.header.next_offset() {
            let resend = match is_visible {
                true => resend_at(&batch, offset, keeps_producer, limit).map_err(undecodable)?,
                false => Resend::Gap {
                    end: batch.header.next_offset(),
                },
            };
            let (may_continue, end) = match resend {
                Resend::Gap { end } => (pipeline.push_markers(offset..end), end),
                Resend::Records { batch, end } => {
                    let batch = Batch::whole(batch).map_err(unreadable)?;
                    let producer = batch.header.producer_batch();
                    let producer = producer.ok_or_else(|| unreadable("a batch has no producer"))?;
                    let is_safe = passes(checks, now, &batch, limit);
                    (
                        pipeline.push_batch(offset..end, producer, is_safe, batch.bytes),
                        end,
                    )
                }
            };
            if !may_continue {
                return Ok(());
            }
            offset = end;
        }
    }
    Ok(())
}
