//! Produce: validates a batch without the partition's lock, then appends it under the lock.

use bytes::Bytes;
use strom_config::{Compression as ConfigCompression, TimestampType, TopicConfig};
use strom_locks::MutexGuard;
use strom_log::{AppendError, AppendInfo, LeaderAppend};
use strom_records::{
    Batch, BatchHeader, Codec, Compression, CompressionError, InvalidBatch, MAX_DECOMPRESSED_BYTES,
    ProducePolicy, ReceivedBatch, RecordError, validate_produce,
};
use strom_replication::{AckWait, Acks, AcksState, Event};
use strom_types::{ErrorCode, LeaderEpoch, Offset, WallMs, is_internal_topic};

use super::mirror_writes::defer_write;
use super::transactions::{InTransaction, PartitionJoin};
use super::verification::VerificationGuard;
use super::{Ack, Inner, Partition};

/// Validating an uncompressed batch of this size takes one or two milliseconds.
const SHORT_BATCH_BYTES: usize = 2 << 20;
/// The same for a compressed batch, both before and after decompression.
const SHORT_COMPRESSED_BYTES: usize = 64 << 10;

/// Options of a produce request that apply to all its partitions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProduceOptions {
    pub acks: Acks,
    pub zstd_allowed: bool,
    /// `None` = the request has no transactional id.
    pub transaction: Option<PartitionJoin>,
}

/// A client's batch that has been validated.
pub(crate) struct ValidatedBatch {
    pub(super) batch: Batch,
    options: AppendOptions,
}

impl ValidatedBatch {
    /// `None` for a batch that is not part of a transaction.
    pub(super) fn transactional_header(&self) -> Option<&BatchHeader> {
        self.options.transaction.map(|_| &self.batch.header)
    }

    /// Call this when the coordinator has confirmed the batch's transaction.
    pub(crate) fn set_verified(&mut self, guard: VerificationGuard) {
        if let Some(transaction) = &mut self.options.transaction {
            transaction.guard = Some(guard);
        }
    }
}

impl Partition {
    /// Like [`validate_produced`](Self::validate_produced), but returns `None` if that would take long or read from
    /// disk.
    pub(crate) fn validate_if_short(
        &self,
        received: &ReceivedBatch,
        options: ProduceOptions,
    ) -> Option<Result<ValidatedBatch, ProduceError>> {
        let config = self.config();
        let short_bytes = if received.is_compressed() {
            SHORT_COMPRESSED_BYTES
        } else {
            SHORT_BATCH_BYTES
        };
        let is_short = received.len() <= short_bytes && config.compression == ConfigCompression::Producer;
        if !is_short || !self.log.load().is_loaded() {
            return None;
        }
        match self.validate_capped(received, options, &config, SHORT_COMPRESSED_BYTES) {
            Err(ProduceError::Invalid(InvalidBatch::Records(RecordError::Compression(
                CompressionError::TooLarge { .. },
            )))) => None,
            checked => Some(checked),
        }
    }

    /// Validates a client's batch, and recompresses it if the topic is configured so. This can take a second. Also
    /// reads the log's files if that has not happened yet, so that the append need not.
    pub(crate) fn validate_produced(
        &self,
        received: &ReceivedBatch,
        options: ProduceOptions,
    ) -> Result<ValidatedBatch, ProduceError> {
        // If the files cannot be read, the append returns the error.
        let _ = self.log.load().preload();
        let config = self.config();
        let cap = MAX_DECOMPRESSED_BYTES.max(size(config.max_message_bytes));
        self.validate_capped(received, options, &config, cap)
    }

    fn validate_capped(
        &self,
        received: &ReceivedBatch,
        options: ProduceOptions,
        config: &TopicConfig,
        decompressed_bytes_max: usize,
    ) -> Result<ValidatedBatch, ProduceError> {
        if is_internal_topic(&self.topic) {
            // Only coordinators write to these topics. They would mistake a client's records for their own.
            return Err(ErrorCode::InvalidTopicException.into());
        }
        let now = self.context.clock().wall();
        let policy = ProducePolicy {
            decompressed_bytes_max,
            ..policy(config, options, now)
        };
        let batch = validate_produce(received, &policy)?;
        let joins = options.transaction.filter(|_| batch.header.is_transactional());
        let log_append_time = config.timestamp_type == TimestampType::LogAppendTime;
        let options = AppendOptions {
            acks: options.acks,
            leader_epoch: None,
            now,
            log_append_time,
            transaction: joins.map(|joins| InTransaction { joins, guard: None }),
        };
        Ok(ValidatedBatch { batch, options })
    }

    /// Appends a validated batch. `ack` is completed once the condition of its `acks` is met. `Err` = the batch was
    /// rejected before anything was written, and `ack` is not completed.
    pub(crate) fn append_produced(&self, batch: ValidatedBatch, ack: Ack) -> Result<(), ProduceError> {
        let mut inner = self.inner.lock();
        if inner.defers_writes() {
            return Ok(defer_write(self, &mut inner, batch, ack)?);
        }
        inner.check_write_order(&batch.batch.header)?;
        self.append(inner, batch, ack)?;
        Ok(())
    }

    /// Appends a batch of a coordinator on this broker with acks=all, if this replica leads in `leader_epoch`. An
    /// error means that the batch is not in the log.
    pub(crate) fn append_as_coordinator(
        &self,
        batch: Bytes,
        leader_epoch: LeaderEpoch,
        ack: Ack,
    ) -> Result<AppendInfo, ErrorCode> {
        let options = AppendOptions {
            leader_epoch: Some(leader_epoch),
            ..AppendOptions::of_coordinator(self.context.clock().wall(), &self.config())
        };
        let batch = Batch::whole(batch).map_err(|_| ErrorCode::CorruptMessage)?;
        self.append(self.inner.lock(), ValidatedBatch { batch, options }, ack)
    }

    /// The state of an append by [`Partition::append_as_coordinator`] that ends at `last_offset`.
    pub(crate) fn coordinator_append_state(
        &self,
        leader_epoch: LeaderEpoch,
        last_offset: Offset,
    ) -> AcksState {
        let wait = AckWait {
            acks: Acks::All,
            leader_epoch,
            last_offset,
        };
        self.inner.lock().replica.acks_state(self.now_with_lease(), &wait)
    }

    fn append(
        &self,
        mut inner: MutexGuard<'_, Inner>,
        batch: ValidatedBatch,
        ack: Ack,
    ) -> Result<AppendInfo, ErrorCode> {
        let appended = self.admit_and_append(&mut inner, batch, ack)?;
        drop(inner);
        appended.map_err(|error| self.refused(&error))
    }

    /// The inner result is that of [`append_locked`](Self::append_locked).
    pub(super) fn admit_and_append(
        &self,
        inner: &mut MutexGuard<'_, Inner>,
        ValidatedBatch { batch, options }: ValidatedBatch,
        ack: Ack,
    ) -> Result<Result<AppendInfo, AppendError>, ErrorCode> {
        let leader_epoch =
            inner
                .replica
                .admit_produce(self.now_with_lease(), options.acks, options.leader_epoch)?;
        inner.mirror.admit(&self.log.load(), &batch.header)?;
        let joining = match options.transaction {
            None => None,
            Some(transaction) => Some(self.check_transaction(inner, &batch.header, transaction)?),
        };
        let appended = self.append_locked(inner, leader_epoch, batch, options, ack);
        if let (Some(batch), Ok(info)) = (joining, &appended)
            && !info.duplicate
        {
            inner.verifications.begun(batch);
        }
        Ok(appended)
    }

    /// Appends records that were admitted under the lock. An error means that they are not in the log. Pass it to
    /// [`refused`](Self::refused) after releasing the lock.
    pub(super) fn append_locked(
        &self,
        inner: &mut MutexGuard<'_, Inner>,
        leader_epoch: LeaderEpoch,
        batch: Batch,
        options: AppendOptions,
        ack: Ack,
    ) -> Result<AppendInfo, AppendError> {
        let by = LeaderAppend {
            leader_epoch,
            now: options.now,
            log_append_time: options.log_append_time,
        };
        let bytes = u64::try_from(batch.bytes.len()).unwrap_or(u64::MAX);
        let mut info = self.log.load().append_batch_as_leader(batch, by)?;
        info.log_start = self.remote().log_start(info.log_start).unwrap_or(-1);
        let wait = AckWait {
            acks: options.acks,
            leader_epoch,
            last_offset: info.last_offset,
        };
        inner.acks.push(wait, info, ack, self.clock().mono());
        self.step_locked(inner, Event::LogAdvanced);
        if info.duplicate || options.acks != Acks::All {
            // The condition may already be met.
            self.complete_acks(inner);
        }
        if !info.duplicate {
            self.count(|traffic| {
                traffic
                    .records_in
                    .add(records_len(info.base_offset, info.last_offset));
                traffic.bytes_in.add(bytes);
            });
        }
        Ok(info)
    }

    pub(super) fn refused(&self, error: &AppendError) -> ErrorCode {
        tracing::debug!(topic = %self.topic, partition = self.key.partition, %error, "an append was rejected");
        self.stop_if_damaged();
        error.code()
    }
}

/// The conditions of an append.
#[derive(Clone, Copy)]
pub(super) struct AppendOptions {
    acks: Acks,
    /// `None` = the current leader epoch.
    leader_epoch: Option<LeaderEpoch>,
    now: WallMs,
    log_append_time: bool,
    transaction: Option<InTransaction>,
}

impl AppendOptions {
    /// For a coordinator's records, which all in-sync replicas must have.
    pub(super) fn of_coordinator(now: WallMs, config: &TopicConfig) -> Self {
        AppendOptions {
            acks: Acks::All,
            leader_epoch: None,
            now,
            log_append_time: config.timestamp_type == TimestampType::LogAppendTime,
            transaction: None,
        }
    }
}

/// Why a batch was rejected. Nothing was written.
#[derive(Debug)]
pub(crate) enum ProduceError {
    Invalid(InvalidBatch),
    Refused(ErrorCode),
}

impl ProduceError {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            ProduceError::Invalid(error) => error.code(),
            ProduceError::Refused(code) => *code,
        }
    }
}

impl From<InvalidBatch> for ProduceError {
    fn from(error: InvalidBatch) -> Self {
        ProduceError::Invalid(error)
    }
}

impl From<ErrorCode> for ProduceError {
    fn from(code: ErrorCode) -> Self {
        ProduceError::Refused(code)
    }
}

fn records_len(base: i64, last: i64) -> u64 {
    u64::try_from(last - base + 1).unwrap_or(0)
}

fn size(bytes: i64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn policy(config: &TopicConfig, options: ProduceOptions, now: WallMs) -> ProducePolicy {
    ProducePolicy {
        max_message_bytes: size(config.max_message_bytes),
        segment_bytes: size(config.segment_bytes),
        timestamp_type: match config.timestamp_type {
            TimestampType::CreateTime => strom_records::TimestampType::CreateTime,
            TimestampType::LogAppendTime => strom_records::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: config.timestamp_before_max_ms,
        timestamp_after_max_ms: config.timestamp_after_max_ms,
        recompress: recompress(config.compression),
        compacted: config.cleanup_policy.compact,
        zstd_allowed: options.zstd_allowed,
        transactional_allowed: options.transaction.is_some(),
        ..ProducePolicy::defaults(now)
    }
}

fn recompress(compression: ConfigCompression) -> Option<Compression> {
    let with = |codec, level: i32| {
        Some(Compression {
            codec,
            level: (level != -1).then_some(level),
        })
    };
    match compression {
        ConfigCompression::Producer => None,
        ConfigCompression::Uncompressed => Some(Compression::NONE),
        ConfigCompression::Gzip { level } => with(Codec::Gzip, level),
        ConfigCompression::Snappy => with(Codec::Snappy, -1),
        ConfigCompression::Lz4 { level } => with(Codec::Lz4, level),
        ConfigCompression::Zstd { level } => with(Codec::Zstd, level),
    }
}
