//! Decides on markers for the transactions that are open at the end of a restored log.
//!
//! Each one gets a marker, by the state of its coordinator at the restore point. No running coordinator knows these
//! transactions, because a restored cluster begins with an empty `__transaction_state`. So a producer that has outlived
//! the original cluster cannot commit a transaction of which the backup has only a part.

use std::collections::VecDeque;
use std::sync::Arc;

use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, BackupError, PartitionLog, PartitionLogs};
use strom_broker_core::transactions::LastTransactionStates;
use strom_log::{Log, LogError, ProducerState};
use strom_metadata::{Image, RestoreOrigin};
use strom_records::{ControlMarker, MarkerKind, original_producer_id};
use strom_tasks::join;
use strom_transactions::{
    Producer, RestoredCoordinators, RestoredOutcome, RestoredTransaction, TopicPartition,
};
use strom_types::{Offset, TRANSACTION_STATE_TOPIC, TopicIdPartition};
use tokio::task::spawn_blocking;

use super::losses::LossReporter;
use super::partition_name;
use super::sources::{BackupSources, RestoreError};

/// A log that was filled from a backup.
#[derive(Clone, Copy)]
pub(super) struct RestoredLog {
    /// The partition in the backup.
    pub(super) source: TopicIdPartition,
    /// The original topic may still exist, with the same producers.
    pub(super) is_copy: bool,
    /// Records that the backup lacks are left out.
    pub(super) may_miss: bool,
    /// Only the last records of outdated partitions are left out.
    pub(super) may_be_outdated: bool,
}

/// The transactions of all coordinators at a restore point.
pub(super) struct BackupTransactions {
    point: RestorePoint,
    metadata: Image,
    coordinators: RestoredCoordinators,
    /// A partition of `__transaction_state` that had no leader.
    outdated: Option<TopicIdPartition>,
    /// One whose records are missing, damaged or left out.
    damaged: Option<TopicIdPartition>,
}

/// The producers that have a transaction open in the log, sorted by id.
pub(super) async fn open_transactions(log: Arc<Log>) -> Result<Vec<ProducerState>, LogError> {
    let mut producers = join(spawn_blocking(move || log.producer_states())).await?;
    producers.retain(|producer| producer.txn_start_offset >= 0);
    Ok(producers)
}

impl BackupTransactions {
    /// Reads all of `__transaction_state` in the backup.
    pub(super) async fn read(sources: &BackupSources, origin: &RestoreOrigin) -> Result<Self, RestoreError> {
        let (backup, point) = sources.find(origin).await?;
        let (_, metadata) = backup.metadata(point.metadata).await?;
        let mut transactions = BackupTransactions {
            point,
            metadata,
            coordinators: RestoredCoordinators::default(),
            outdated: None,
            damaged: None,
        };
        transactions.read_coordinators(&backup).await?;
        Ok(transactions)
    }

    async fn read_coordinators(&mut self, backup: &Backup) -> Result<(), BackupError> {
        let mut left: VecDeque<TopicIdPartition> = VecDeque::new();
        if let Some(topic) = self.metadata.topic_by_name(TRANSACTION_STATE_TOPIC) {
            left.extend(
                topic
                    .partitions
                    .keys()
                    .map(|number| TopicIdPartition::new(topic.id, *number)),
            );
        }
        while !left.is_empty() {
            let wanted = left.iter().copied().collect();
            let logs = PartitionLogs::open(backup.clone(), self.point.clone(), wanted).await?;
            let mut covered = logs.take_covered(&mut left);
            while !covered.is_empty() {
                for (_, log) in logs.next_group(&mut covered).await {
                    self.replay(&log?, &logs).await?;
                }
            }
        }
        Ok(())
    }

    async fn replay(&mut self, log: &PartitionLog, logs: &PartitionLogs) -> Result<(), BackupError> {
        let mut states = LastTransactionStates::default();
        let mut is_damaged =
            !log.missing.is_empty() || self.metadata.is_backup_disabled(log.partition.topic_id);
        let mut records = log.records(logs, 0);
        loop {
            match records.next_records().await {
                Ok(Some(read)) => states.replay(read.records),
                Ok(None) => break,
                Err(error) if error.is_unreadable() => {
                    is_damaged = true;
                    records.skip_piece();
                }
                Err(error) => return Err(error),
            }
        }
        self.damaged = self.damaged.or(is_damaged.then_some(log.partition));
        self.outdated = self.outdated.or(log.end.is_outdated.then_some(log.partition));
        self.coordinators
            .add(states.into_states(), !is_damaged && !log.end.is_outdated);
        Ok(())
    }

    /// The marker for a producer's open transaction, to be written with the producer's epoch. The log lacks no
    /// records from `complete_from` on, except those that the restore point lacks.
    pub(super) async fn marker(
        &self,
        log: RestoredLog,
        producer: &ProducerState,
        complete_from: Offset,
        losses: &LossReporter,
    ) -> Result<ControlMarker, RestoreError> {
        let original = original_producer_id(producer.producer_id).filter(|_| log.is_copy);
        let topic = self.metadata.topic(log.source.topic_id);
        let is_outdated = self
            .point
            .partitions
            .get(&log.source)
            .is_some_and(|end| end.is_outdated);
        let open = RestoredTransaction {
            producer: Producer {
                id: original.unwrap_or(producer.producer_id),
                epoch: producer.producer_epoch,
            },
            partition: TopicPartition {
                topic: topic.map(|topic| topic.name.to_string()).unwrap_or_default(),
                partition: log.source.partition,
            },
            is_log_complete: !is_outdated && producer.txn_start_offset >= complete_from,
        };
        let kind = match self.coordinators.outcome(&open) {
            RestoredOutcome::Commit => MarkerKind::Commit,
            RestoredOutcome::Abort if open.is_log_complete => MarkerKind::Abort,
            // Its commit marker may be among the records that the log lacks.
            RestoredOutcome::Abort => {
                losses.report_aborted(producer).await?;
                MarkerKind::Abort
            }
            RestoredOutcome::Unknown => {
                self.check_may_abort(log)?;
                losses.report_aborted(producer).await?;
                MarkerKind::Abort
            }
        };
        Ok(ControlMarker {
            kind,
            coordinator_epoch: producer.coordinator_epoch.max(0),
        })
    }

    /// To abort a transaction with an unknown outcome may lose committed records. The restore of a cluster has accepted
    /// partitions without a leader when it began.
    fn check_may_abort(&self, log: RestoredLog) -> Result<(), RestoreError> {
        match self
            .damaged
            .or(self.outdated.filter(|_| log.is_copy && !log.may_be_outdated))
        {
            Some(key) if !log.may_miss => {
                Err(RestoreError::UnknownOutcome(partition_name(&self.metadata, key)))
            }
            _ => Ok(()),
        }
    }
}
