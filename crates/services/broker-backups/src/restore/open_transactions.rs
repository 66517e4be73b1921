//! Ends the transactions that were open at the restore point of a restored topic. Their coordinators do not know the new
//! topic. In a restored cluster, they end the transactions themselves.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_backup_reader::PartitionLogs;
use strom_broker_core::partition::{Ack, Partition, TxnMarker};
use strom_broker_core::transactions::DecidedTransactions;
use strom_log::ProducerState;
use strom_metadata::{Image, TopicRestore};
use strom_records::{ControlMarker, MarkerKind, original_producer_id};
use strom_runtime::join;
use strom_transactions::TopicPartition;
use strom_types::{LeaderEpoch, TRANSACTION_STATE_TOPIC, TopicId, TopicIdPartition};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::Restores;
use super::sources::RestoreError;

/// The leader epoch in which each restored partition was checked.
type CheckedEpochs = BTreeMap<TopicIdPartition, LeaderEpoch>;

/// What this broker has done and read so far.
#[derive(Default)]
pub(super) struct OpenTransactions {
    checked: CheckedEpochs,
    /// By restored topic. They are read once for all of its partitions.
    decisions: BTreeMap<TopicId, Decisions>,
}

impl OpenTransactions {
    /// Frees memory. Call this when no partition is being restored.
    pub(super) fn forget_decisions(&mut self) {
        self.decisions.clear();
    }
}

/// What the coordinators had decided at a restore point.
struct Decisions {
    /// The name by which they know the topic.
    topic: String,
    transactions: DecidedTransactions,
}

/// A partition of a topic that was restored beside others.
struct LedCopy {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    restore: Arc<TopicRestore>,
}

impl Restores {
    /// Checks the restored partitions that this broker leads, once in each leader epoch. Returns whether some have to be
    /// tried again.
    pub(super) async fn end_open_transactions(&self, image: &Image, known: &mut OpenTransactions) -> bool {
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
            .filter(|(id, restore)| restore.topic != *id)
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
        known: &mut OpenTransactions,
    ) -> Result<(), RestoreError> {
        let log = partition.log();
        let mut open = join(spawn_blocking(move || log.producer_states())).await?;
        // Others were begun by producers that write to the new topic.
        let is_restored = |id| original_producer_id(id).is_some();
        open.retain(|producer| producer.txn_start_offset >= 0 && is_restored(producer.producer_id));
        if open.is_empty() {
            return Ok(());
        }
        let decisions = match known.decisions.entry(partition.key().topic_id) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.read_decisions(restore).await?),
        };
        let named = TopicPartition {
            topic: decisions.topic.clone(),
            partition: partition.key().partition,
        };
        for producer in open {
            let original = original_producer_id(producer.producer_id);
            let commits = original.is_some_and(|id| decisions.transactions.is_committed(id, &named));
            self.write_marker(partition, epoch, &producer, commits).await?;
        }
        Ok(())
    }

    /// Reads all of `__transaction_state` in the backup.
    async fn read_decisions(&self, restore: &TopicRestore) -> Result<Decisions, RestoreError> {
        let (backup, point) = self.sources.find(&restore.origin).await?;
        let (_, metadata) = backup.metadata(point.metadata).await?;
        let topic = metadata.topic(restore.topic).map_or("", |topic| &*topic.name);
        let coordinators = metadata.topic_by_name(TRANSACTION_STATE_TOPIC);
        let coordinators = coordinators.into_iter().flat_map(|topic| {
            let partitions = topic.partitions.keys();
            partitions.map(|partition| TopicIdPartition::new(topic.id, *partition))
        });
        let mut coordinators: BTreeSet<TopicIdPartition> = coordinators.collect();
        let may_miss = self.may_miss(restore);
        let mut decided = DecidedTransactions::default();
        while !coordinators.is_empty() {
            let logs = PartitionLogs::open(backup.clone(), point.clone(), coordinators.clone()).await?;
            let (covered, others): (BTreeSet<_>, BTreeSet<_>) =
                coordinators.into_iter().partition(|key| logs.covers(*key));
            coordinators = others;
            for key in covered {
                let log = logs.partition(key).await?;
                if !log.missing.is_empty() && !may_miss {
                    // A committed transaction could be aborted.
                    return Err(RestoreError::Missing(log.missing));
                }
                let mut records = log.records(&logs, 0);
                loop {
                    match records.next_records().await {
                        Ok(Some(read)) => decided.replay(read.records),
                        Ok(None) => break,
                        Err(error) if error.is_damage() && may_miss => records.skip_piece(),
                        Err(error) => return Err(error.into()),
                    }
                }
            }
        }
        Ok(Decisions {
            topic: topic.to_owned(),
            transactions: decided,
        })
    }

    async fn write_marker(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        producer: &ProducerState,
        commits: bool,
    ) -> Result<(), RestoreError> {
        let marker = TxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            marker: ControlMarker {
                kind: if commits {
                    MarkerKind::Commit
                } else {
                    MarkerKind::Abort
                },
                coordinator_epoch: producer.coordinator_epoch.max(0),
            },
            // The marker has the epoch of its transaction.
            transaction_version: 0,
            token: None,
        };
        let target = partition.clone();
        let write = move || target.write_txn_marker(&marker, Some(epoch), Ack::ignored());
        let written = join(spawn_blocking(write)).await;
        written.map_err(|code| RestoreError::Waiting(format!("a marker was refused: {code}")))?;
        info!(
            topic = %partition.topic(), partition = partition.key().partition, producer = %producer.producer_id, commits,
            "ended a transaction that was open in the backup"
        );
        Ok(())
    }
}
