//! Transactions at the leader: checks which batches may begin a transaction, and writes the markers that end it.

use std::sync::Arc;
use std::time::Duration;

use strom_log::{AppendInfo, Log, ProducerState};
use strom_records::{Batch, BatchHeader, ControlMarker};
use strom_replication::{AckWait, Acks, RoleKind};
use strom_transactions::MarkerToken;
use strom_types::{
    ErrorCode, LeaderEpoch, Offset, ProducerBatch, ProducerEpoch, ProducerId, TopicIdPartition,
};

use super::produce::{AppendOptions, ValidatedBatch};
use super::verification::{EPOCH_PER_TRANSACTION, VerificationGuard, Verifications};
use super::{Ack, Inner, Partition};

/// How a partition is added to its producer's transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum PartitionJoin {
    /// The producer has added it before (AddPartitionsToTxn), and the coordinator confirms that.
    ByProducer,
    /// The first batch adds it. Each transaction then has its own producer epoch (`transaction.version` 2).
    ByBatch,
}

/// Partitions that a producer is about to write to in a transaction.
#[derive(Clone, Debug)]
pub struct JoiningPartitions {
    pub transactional_id: Arc<str>,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub partitions: Vec<TopicIdPartition>,
    pub joins: PartitionJoin,
}

/// The transaction coordinators of the cluster.
#[tonic::async_trait]
pub trait TransactionCoordinators: Send + Sync {
    /// Returns one error code for each partition. NONE means that the partition is in the producer's current
    /// transaction, so the coordinator will write the marker there. The other codes are those of AddPartitionsToTxn.
    /// Without `transaction.partition.verification.enable`, [`PartitionJoin::ByProducer`] is not verified.
    async fn verify(&self, joining: JoiningPartitions) -> Vec<ErrorCode>;
}

/// Transaction data of a batch that is to be appended.
#[derive(Clone, Copy, Debug)]
pub(super) struct InTransaction {
    pub(super) joins: PartitionJoin,
    /// Set once the coordinator has confirmed the transaction.
    pub(super) guard: Option<VerificationGuard>,
}

impl InTransaction {
    /// Rejects a batch that would begin a transaction that the coordinator has not confirmed. Call this under the
    /// same lock as the append.
    pub(super) fn check(
        self,
        header: &BatchHeader,
        log: &Log,
        verifications: &Verifications,
    ) -> Result<ProducerBatch, ErrorCode> {
        let batch = header.producer_batch().ok_or(ErrorCode::InvalidRecord)?;
        let begins = log.begins_transaction(header);
        if let Some(new) = begins.map_err(|error| error.code())? {
            verifications.check(batch, self.guard)?;
            let is_first = batch.sequence == 0 || new.knows_sequence;
            if self.joins == PartitionJoin::ByBatch && !is_first {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
        }
        Ok(batch)
    }
}

/// A marker that ends a transaction, as its coordinator sends it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnMarker {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub marker: ControlMarker,
    pub transaction_version: i32,
    /// Identifies the end of this transaction. `None` = the marker was not sent by a coordinator.
    pub token: Option<MarkerToken>,
}

impl Partition {
    /// Whether this replica leads and its oldest open transaction has had no write for longer than `age`.
    pub fn has_transaction_older_than(&self, age: Duration) -> bool {
        let (log, now) = (self.log.local(), self.expiry_clock().timestamp());
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        let is_old = log
            .oldest_transaction()
            .is_some_and(|since| now.0 - since.0 > age_ms);
        is_old && self.inner.lock().replica.role() == RoleKind::Leader
    }

    /// Number of records between the last stable offset and the high watermark.
    pub fn last_stable_offset_lag(&self) -> i64 {
        let high_watermark = self.high_watermark();
        high_watermark - self.log.known_last_stable_offset(high_watermark)
    }

    /// Returns the guard for the verification that the batch needs before it is appended. `None` = the transaction is
    /// already open here, or the batch will be rejected anyway.
    pub(crate) fn begin_verification(&self, batch: &ValidatedBatch) -> Option<VerificationGuard> {
        let header = batch.transactional_header()?;
        let named = header.producer_batch()?;
        let mut inner = self.inner.lock();
        let begins = self.log.local().begins_transaction(header);
        begins.ok()??;
        let now = self.context.clock().mono();
        Some(inner.verifications.begin(now, named))
    }

    /// Appends a marker and returns its offset, or a later offset if the marker is already in the log. `ack` is
    /// completed once the high watermark has passed it. `Err` = the marker was rejected before anything was written,
    /// and `ack` is not completed. With a `leader_epoch`, the marker is written only if this replica leads in it. May
    /// read the log's files.
    pub fn write_txn_marker(
        &self,
        marker: &TxnMarker,
        leader_epoch: Option<LeaderEpoch>,
        ack: Ack,
    ) -> Result<Offset, ErrorCode> {
        let log = self.log.local();
        log.preload().map_err(|error| error.code())?;
        let now = self.expiry_clock().timestamp();
        let batch = marker
            .marker
            .build(marker.producer_id, marker.producer_epoch, now.0)
            .map_err(|_| ErrorCode::InvalidRecord)?;
        let batch = Batch::whole(batch).map_err(|_| ErrorCode::InvalidRecord)?;
        let options = AppendOptions::of_coordinator(now, &self.config());
        let mut inner = self.inner.lock();
        let leader_epoch = inner
            .replica
            .admit_produce(&self.now_with_lease(), Acks::All, leader_epoch)?;
        let known = self.log.local().producer_state(marker.producer_id);
        let known = known.map_err(|error| error.code())?;
        let is_needed = inner.mirror.admit_marker(leader_epoch, marker.token.is_some())?;
        if !is_needed || marker.is_written(known)? || is_for_earlier_transaction(&inner, marker, known) {
            // The marker's offset is unknown, but it is committed once the whole log is.
            let extent = self.log.local().extent();
            let info = AppendInfo {
                base_offset: extent.end - 1,
                last_offset: extent.end - 1,
                duplicate: true,
                log_append_time: None,
                log_start: extent.start,
            };
            let wait = AckWait {
                acks: Acks::All,
                leader_epoch,
                last_offset: info.last_offset,
            };
            inner.acks.push(wait, info, ack, self.clock().mono());
            self.complete_acks(&mut inner);
            return Ok(info.last_offset);
        }
        let appended = match self.append_locked(&mut inner, leader_epoch, batch, options, ack) {
            Ok(appended) => appended,
            Err(code) => {
                drop(inner);
                self.stop_if_damaged();
                return Err(code);
            }
        };
        inner.verifications.ended(
            marker.producer_id,
            marker.producer_epoch,
            marker.transaction_version,
        );
        inner.last_markers.record(marker);
        Ok(appended.last_offset)
    }

    /// Whether a later transaction than the marker's own is open. For partitions whose markers the group coordinator
    /// writes.
    pub fn is_for_earlier_transaction(&self, marker: &TxnMarker) -> Result<bool, ErrorCode> {
        let known = self.log.local().producer_state(marker.producer_id);
        let known = known.map_err(|error| error.code())?;
        Ok(is_for_earlier_transaction(&self.inner.lock(), marker, known))
    }

    /// Call this when the group coordinator has written the marker.
    pub fn record_marker(&self, marker: &TxnMarker) {
        self.inner.lock().last_markers.record(marker);
    }
}

fn is_for_earlier_transaction(inner: &Inner, marker: &TxnMarker, known: Option<ProducerState>) -> bool {
    known.is_some_and(|known| known.txn_start_offset >= 0) && inner.last_markers.has(marker)
}

impl TxnMarker {
    /// Whether the marker is already in the log. `known` is its producer's state there. The log itself rejects older
    /// epochs.
    fn is_written(&self, known: Option<ProducerState>) -> Result<bool, ErrorCode> {
        let Some(known) = known.filter(|known| known.producer_epoch == self.producer_epoch) else {
            return Ok(false);
        };
        if self.transaction_version < EPOCH_PER_TRANSACTION {
            return Ok(false);
        }
        // The marker's epoch is the one after its transaction's, so a transaction that is open in that epoch began
        // later.
        if known.txn_start_offset >= 0 {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if known.coordinator_epoch > self.marker.coordinator_epoch {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use strom_records::MarkerKind;

    use super::*;

    #[test]
    fn a_late_marker_does_not_end_a_later_transaction() {
        use ErrorCode::{InvalidProducerEpoch, TransactionCoordinatorFenced};
        let known = |epoch, coordinator_epoch, txn_start_offset| ProducerState {
            producer_id: ProducerId(1),
            producer_epoch: ProducerEpoch(epoch),
            last_sequence: 4,
            last_timestamp: 0,
            coordinator_epoch,
            txn_start_offset,
        };
        let cases = [
            // Transaction version and producer state. The marker's epoch is 5, and its coordinator epoch is 3.
            (2, None, Ok(false)),
            (2, Some(known(4, 3, 10)), Ok(false)),
            (2, Some(known(5, 3, -1)), Ok(true)),
            (2, Some(known(5, 2, -1)), Ok(true)),
            (2, Some(known(5, 4, -1)), Err(TransactionCoordinatorFenced)),
            (2, Some(known(5, 3, 10)), Err(InvalidProducerEpoch)),
            // In version 1, a marker has the same epoch as its transaction.
            (1, Some(known(5, 3, 10)), Ok(false)),
            (1, Some(known(5, 3, -1)), Ok(false)),
        ];
        for (transaction_version, known, want) in cases {
            let marker = TxnMarker {
                producer_id: ProducerId(1),
                producer_epoch: ProducerEpoch(5),
                marker: ControlMarker {
                    kind: MarkerKind::Commit,
                    coordinator_epoch: 3,
                },
                transaction_version,
                token: None,
            };
            assert_eq!(
                marker.is_written(known),
                want,
                "version {transaction_version}, {known:?}"
            );
        }
    }
}
