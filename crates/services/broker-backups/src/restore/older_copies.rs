//! Ends the open transactions in copies of topics that a broker of an older release has filled.
//!
//! Such a broker leaves that to the partition's leader, which may run this version. The decisions are the same.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use strom_broker_core::partition::{Ack, Partition, TxnMarker};
use strom_log::ProducerState;
use strom_metadata::{Image, TopicRestore};
use strom_records::{ControlMarker, original_producer_id};
use strom_tasks::join;
use strom_types::{LeaderEpoch, TopicId, TopicIdPartition};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::Restores;
use super::losses::LossReporter;
use super::open_transactions::{BackupTransactions, RestoredLog, open_transactions};
use super::sources::RestoreError;

/// The leader epoch in which each restored partition was checked.
type CheckedEpochs = BTreeMap<TopicIdPartition, LeaderEpoch>;

/// What this broker has done and read so far.
#[derive(Default)]
pub(super) struct CheckedCopies {
    checked: CheckedEpochs,
    /// By restored topic. They are read once for all of its partitions.
    decisions: BTreeMap<TopicId, BackupTransactions>,
}

impl CheckedCopies {
    /// Frees memory. Call this when no partition is being restored.
    pub(super) fn forget_decisions(&mut self) {
        self.decisions.clear();
    }
}

/// A partition of a topic that was restored beside others.
struct LedCopy {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    restore: Arc<TopicRestore>,
}

impl Restores {
    /// Checks the restored partitions that this broker leads, once in each leader epoch. Returns whether some have to
    /// be tried again.
    pub(super) async fn check_older_copies(&self, image: &Image, known: &mut CheckedCopies) -> bool {
        let mut has_failed = false;
        for LedCopy {
            partition,
            epoch,
            restore,
        } in self.led_copies(image, &known.checked)
        {
            let key = partition.key();
            match self.end_transactions_of(&partition, epoch, &restore, known).await {
                Ok(()) => {
                    self.progress().solved(&self.name_of(key));
                    known.checked.insert(key, epoch);
                }
                Err(error) => {
                    has_failed = true;
                    let (name, problem) = (self.name_of(key), error.to_string());
                    if self.progress().failed(&name, problem.clone()) {
                        warn!(partition = %name, %problem, "cannot end the open transactions of a restored partition yet");
                    }
                }
            }
        }
        has_failed
    }

    /// The partitions of restored topics that this broker leads and has not checked yet.
    fn led_copies(&self, image: &Image, checked: &CheckedEpochs) -> Vec<LedCopy> {
        let mut copies = Vec::new();
        for (id, restore) in image
            .topic_restores()
            .filter(|(id, restore)| restore.topic != *id && restore.trash.is_none())
        {
            for number in image
                .topic(id)
                .into_iter()
                .flat_map(|topic| topic.partitions.keys())
            {
                let key = TopicIdPartition::new(id, *number);
                let partition = self.broker.partitions().get(key);
                let led = partition.and_then(|partition| Some((partition.led_epoch()?, partition)));
                copies.extend(led.filter(|(epoch, _)| checked.get(&key) != Some(epoch)).map(
                    |(epoch, partition)| LedCopy {
                        partition,
                        epoch,
                        restore: restore.clone(),
                    },
                ));
            }
        }
        copies
    }

    async fn end_transactions_of(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        restore: &TopicRestore,
        known: &mut CheckedCopies,
    ) -> Result<(), RestoreError> {
        let mut open = open_transactions(partition.log()).await?;
        // Others were begun by producers that write to the new topic.
        open.retain(|producer| original_producer_id(producer.producer_id).is_some());
        if open.is_empty() {
            return Ok(());
        }
        let decisions = match known.decisions.entry(partition.key().topic_id) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(BackupTransactions::read(&self.sources, &restore.origin).await?)
            }
        };
        let log = RestoredLog {
            source: TopicIdPartition::new(restore.topic, partition.key().partition),
            is_copy: true,
            may_miss: self.may_miss(partition.key(), restore),
            may_be_outdated: restore.allow_outdated,
        };
        let losses = LossReporter {
            broker: self.broker.clone(),
            key: partition.key(),
        };
        for producer in open {
            let marker = decisions.marker(log, &producer, 0, &losses).await?;
            self.write_marker(partition, epoch, &producer, marker).await?;
        }
        Ok(())
    }

    async fn write_marker(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        producer: &ProducerState,
        marker: ControlMarker,
    ) -> Result<(), RestoreError> {
        let kind = marker.kind;
        let marker = TxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            marker,
            // The marker has the epoch of its transaction.
            transaction_version: 0,
            token: None,
        };
        let target = partition.clone();
        let write = move || target.write_txn_marker(&marker, Some(epoch), Ack::ignored());
        let written = join(spawn_blocking(write)).await;
        written.map_err(|code| RestoreError::Waiting(format!("a marker was refused: {code}")))?;
        info!(
            topic = %partition.topic(), partition = partition.key().partition, producer = %producer.producer_id, ?kind,
            "ended a transaction that was open in the backup"
        );
        Ok(())
    }
}
