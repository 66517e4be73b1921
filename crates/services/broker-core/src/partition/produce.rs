//! Produce: validates a batch without the partition's lock, then appends it under the lock.

use bytes::Bytes;
use strom_config::{TimestampType, TopicConfig};
use strom_locks::MutexGuard;
use strom_log::{AppendInfo, LeaderAppend};
use strom_mirror::WriteAdmission;
use strom_records::{Batch, BatchHeader, InvalidBatch, ReceivedBatch};
use strom_replication::{AckWait, Acks, AcksState, Event};
use strom_types::{ErrorCode, LeaderEpoch, Offset, WallMs, is_internal_topic};

use super::transactions::{InTransaction, PartitionJoin};
use super::validator::BatchValidator;
use super::verification::VerificationGuard;
use super::{Ack, Inner, Partition};

/// The options of a produce request for one of its partitions.
#[derive(Clone, Copy, Debug)]
pub struct ProduceOptions {
    pub acks: Acks,
    pub zstd_allowed: bool,
    /// `None` = the request has no transactional id.
    pub transaction: Option<PartitionJoin>,
    /// For the schema registry: the batch is appended only if the log ends here.
    pub expected_offset: Option<Offset>,
}

/// A client's batch that has been validated.
pub struct ValidatedBatch {
    pub(super) batch: Batch,
    options: AppendOptions,
}

impl ValidatedBatch {
    pub(super) fn new(batch: Batch, options: ProduceOptions, now: WallMs, config: &TopicConfig) -> Self {
        let joins = options.transaction.filter(|_| batch.header.is_transactional());
        let options = AppendOptions {
            acks: options.acks,
            leader_epoch: None,
            now,
            log_append_time: config.timestamp_type == TimestampType::LogAppendTime,
            transaction: joins.map(|joins| InTransaction { joins, guard: None }),
            expected_offset: options.expected_offset,
        };
        ValidatedBatch { batch, options }
    }

    pub(super) fn gets_append_time(&self) -> bool {
        self.options.log_append_time
    }

    pub(super) fn expected_offset(&self) -> Option<Offset> {
        self.options.expected_offset
    }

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
    pub fn validate_if_short(
        &self,
        received: &ReceivedBatch,
        options: ProduceOptions,
    ) -> Option<Result<ValidatedBatch, ProduceError>> {
        let is_loaded = self.log.local().is_loaded();
        is_loaded.then(|| self.validator(options).validate_if_short(received))?
    }

    /// Validates a client's batch, and recompresses it if the topic is configured so. This can take a second. Also
    /// reads the log's files if that has not happened yet, so that the append need not.
    pub fn validate_produced(
        &self,
        received: &ReceivedBatch,
        options: ProduceOptions,
    ) -> Result<ValidatedBatch, ProduceError> {
        // If the files cannot be read, the append returns the error.
        let _ = self.log.local().preload();
        self.validator(options).validate(received)
    }

    fn validator(&self, options: ProduceOptions) -> BatchValidator {
        BatchValidator {
            config: self.config(),
            is_internal_topic: is_internal_topic(&self.topic),
            options,
            now: self.expiry_clock().timestamp(),
        }
    }

    /// Appends a validated batch. `ack` is completed once the condition of its `acks` is met. `Err` = the batch was
    /// rejected before anything was written, and `ack` is not completed.
    pub fn append_produced(&self, batch: ValidatedBatch, ack: Ack) -> Result<(), ProduceError> {
        let mut inner = self.inner.lock();
        match self.admit_write(&mut inner, &batch)? {
            (_, WriteAdmission::Wait) => inner.mirror.push(self.clock().mono(), batch, ack)?,
            (leader_epoch, WriteAdmission::Append) => drop(self.append(inner, leader_epoch, batch, ack)?),
        }
        Ok(())
    }

    /// Appends a batch of a coordinator on this broker with acks=all, if this replica leads in `leader_epoch`. An
    /// error means that the batch is not in the log.
    pub fn append_as_coordinator(
        &self,
        batch: Bytes,
        leader_epoch: LeaderEpoch,
        ack: Ack,
    ) -> Result<AppendInfo, ErrorCode> {
        let options = AppendOptions {
            leader_epoch: Some(leader_epoch),
            ..AppendOptions::of_coordinator(self.expiry_clock().timestamp(), &self.config())
        };
        let batch = Batch::whole(batch).map_err(|_| ErrorCode::CorruptMessage)?;
        let (batch, inner) = (ValidatedBatch { batch, options }, self.inner.lock());
        self.admit_append(&inner, &batch)?;
        self.append(inner, leader_epoch, batch, ack)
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
        self.inner
            .lock()
            .replica
            .acks_state(&self.now_with_lease(), &wait)
    }

    fn append(
        &self,
        mut inner: MutexGuard<'_, Inner>,
        leader_epoch: LeaderEpoch,
        batch: ValidatedBatch,
        ack: Ack,
    ) -> Result<AppendInfo, ErrorCode> {
        let appended = self.append_admitted(&mut inner, leader_epoch, batch, ack);
        drop(inner);
        appended.inspect_err(|_| self.stop_if_damaged())
    }

    /// Returns the leader epoch if this replica may append the batch.
    pub(super) fn admit_append(
        &self,
        inner: &Inner,
        batch: &ValidatedBatch,
    ) -> Result<LeaderEpoch, ErrorCode> {
        let AppendOptions {
            acks, leader_epoch, ..
        } = batch.options;
        let leader_epoch = inner
            .replica
            .admit_produce(&self.now_with_lease(), acks, leader_epoch)?;
        inner.check_not_deleted().map(|()| leader_epoch)
    }

    /// After an error, call [`stop_if_damaged`](Self::stop_if_damaged) without the lock.
    pub(super) fn append_admitted(
        &self,
        inner: &mut MutexGuard<'_, Inner>,
        leader_epoch: LeaderEpoch,
        ValidatedBatch { batch, options }: ValidatedBatch,
        ack: Ack,
    ) -> Result<AppendInfo, ErrorCode> {
        let joining = options
            .transaction
            .map(|transaction| transaction.check(&batch.header, &self.log.local(), &inner.verifications));
        let appended = joining.transpose().and_then(|joining| {
            let info = self.append_locked(inner, leader_epoch, batch, options, ack)?;
            if let Some(batch) = joining.filter(|_| !info.duplicate) {
                inner.verifications.begun(batch);
            }
            Ok(info)
        });
        appended.map_err(|code| inner.replica.refusal(&self.now_with_lease(), code))
    }

    /// Appends records that were admitted under the lock. An error means that they are not in the log, which may be
    /// damaged.
    pub(super) fn append_locked(
        &self,
        inner: &mut MutexGuard<'_, Inner>,
        leader_epoch: LeaderEpoch,
        batch: Batch,
        options: AppendOptions,
        ack: Ack,
    ) -> Result<AppendInfo, ErrorCode> {
        let by = LeaderAppend {
            leader_epoch,
            now: options.now,
            log_append_time: options.log_append_time,
        };
        let bytes = batch.bytes.len();
        let mut info = self.log.local().append_batch_as_leader(batch, by).map_err(|error| {
            tracing::debug!(topic = %self.topic, partition = self.key.partition, %error, "an append was rejected");
            error.code()
        })?;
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
            self.count_produced(&info, bytes);
        }
        Ok(info)
    }

    pub(super) fn count_produced(&self, info: &AppendInfo, bytes: usize) {
        self.count(|traffic| {
            traffic
                .records_in
                .add(records_len(info.base_offset, info.last_offset));
            traffic.bytes_in.add(u64::try_from(bytes).unwrap_or(u64::MAX));
        });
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
    expected_offset: Option<Offset>,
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
            expected_offset: None,
        }
    }
}

/// Why a batch was rejected. Nothing was written.
#[derive(Debug)]
pub enum ProduceError {
    Invalid(InvalidBatch),
    Refused(ErrorCode),
}

impl ProduceError {
    pub fn code(&self) -> ErrorCode {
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
