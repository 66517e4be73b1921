//! Decides the outcome of transactions that are open at the end of a log from a backup.
//!
//! A restore point has all logs at the same moment. So the transaction that is open in a partition is the one that its
//! coordinator has for this producer and partition. That does not hold if one of the two logs lacks records: without
//! KIP-890, consecutive transactions have the same epoch, and the coordinator's state may be about another one. Such a
//! transaction is never committed, because consumers must not see aborted records. Nor is an undecided one left to its
//! producer, which may have written more of it after the restore point, or may be in its next transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::ProducerId;

use crate::event::TopicPartition;
use crate::producer::{Producer, TransactionVersion};
use crate::record::TransactionMetadata;
use crate::state::TransactionState;

/// A transaction without a marker in a restored log.
#[derive(Clone, Debug)]
pub struct RestoredTransaction {
    pub producer: Producer,
    pub partition: TopicPartition,
    /// Whether the log has all records from the transaction's first one up to the restore point.
    pub is_log_complete: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoredOutcome {
    Commit,
    Abort,
    /// Its coordinator's log lacks records. Other partitions may have a commit marker.
    Unknown,
}

/// The state of all coordinators at a restore point.
#[derive(Default, Debug)]
pub struct RestoredCoordinators {
    states: BTreeMap<ProducerId, RestoredState>,
    has_incomplete_log: bool,
}

#[derive(Debug)]
struct RestoredState {
    metadata: Arc<TransactionMetadata>,
    is_log_complete: bool,
}

impl RestoredCoordinators {
    /// Adds the last state of each transactional id in a partition of `__transaction_state`.
    pub fn add(&mut self, states: impl IntoIterator<Item = Arc<TransactionMetadata>>, is_log_complete: bool) {
        self.has_incomplete_log |= !is_log_complete;
        for metadata in states {
            let id = writer(&metadata).id;
            self.states.insert(
                id,
                RestoredState {
                    metadata,
                    is_log_complete,
                },
            );
        }
    }

    pub fn outcome(&self, open: &RestoredTransaction) -> RestoredOutcome {
        let Some(state) = self.states.get(&open.producer.id) else {
            return match self.has_incomplete_log {
                true => RestoredOutcome::Unknown,
                false => RestoredOutcome::Abort,
            };
        };
        let metadata = &*state.metadata;
        let has_own_epoch = metadata.client_version == TransactionVersion::V2;
        let is_same = writer(metadata) == open.producer
            && (has_own_epoch || (state.is_log_complete && open.is_log_complete));
        let has_partition = metadata.partitions.contains(&open.partition);
        match metadata.state {
            TransactionState::PrepareCommit if is_same && has_partition => RestoredOutcome::Commit,
            // This state lists no partitions. The marker is among the records that the log lacks.
            TransactionState::CompleteCommit if is_same && !open.is_log_complete => RestoredOutcome::Commit,
            _ if !state.is_log_complete => RestoredOutcome::Unknown,
            _ => RestoredOutcome::Abort,
        }
    }
}

/// The id and epoch in the records of the last transaction. With KIP-890, the epoch grows when a transaction ends.
fn writer(metadata: &TransactionMetadata) -> Producer {
    let has_ended = !matches!(
        metadata.state,
        TransactionState::Empty | TransactionState::Ongoing
    );
    let is_bumped = has_ended && metadata.client_version == TransactionVersion::V2;
    metadata
        .previous
        .filter(|_| is_bumped)
        .unwrap_or(metadata.producer)
}

#[cfg(test)]
mod tests {
    use strom_types::{ProducerEpoch, WallMs};

    use super::RestoredOutcome::{Abort, Commit, Unknown};
    use super::*;
    use crate::partitions::Partitions;
    use crate::producer::TransactionVersion::{V0, V2};

    const PRODUCER: Producer = Producer {
        id: ProducerId(7),
        epoch: ProducerEpoch(3),
    };

    /// The state of a transaction that `PRODUCER` has written to `orders-0`.
    fn metadata(state: TransactionState, client_version: TransactionVersion) -> TransactionMetadata {
        let is_bumped = client_version == V2 && state != TransactionState::Ongoing;
        let mut partitions = Partitions::default();
        if state == TransactionState::Ongoing || state.ending().is_some() {
            partitions.insert("orders", 0);
        }
        TransactionMetadata {
            producer: if is_bumped {
                PRODUCER.next_epoch()
            } else {
                PRODUCER
            },
            previous: is_bumped.then_some(PRODUCER),
            next_producer_id: None,
            timeout_ms: 1_000,
            state,
            partitions,
            last_update: WallMs(0),
            started: None,
            client_version,
        }
    }

    fn open(producer: Producer, partition: i32, is_log_complete: bool) -> RestoredTransaction {
        RestoredTransaction {
            producer,
            partition: TopicPartition {
                topic: "orders".to_owned(),
                partition,
            },
            is_log_complete,
        }
    }

    fn coordinators(metadata: TransactionMetadata, is_log_complete: bool) -> RestoredCoordinators {
        let mut coordinators = RestoredCoordinators::default();
        coordinators.add([Arc::new(metadata)], is_log_complete);
        coordinators
    }

    #[test]
    fn a_log_that_lacks_records_is_committed_only_by_its_epoch() {
        // Both logs are complete, the partition's log is not, and the coordinator's log is not.
        for (state, version, expected) in [
            (TransactionState::Ongoing, V0, [Abort, Abort, Unknown]),
            (TransactionState::Ongoing, V2, [Abort, Abort, Unknown]),
            (TransactionState::PrepareCommit, V0, [Commit, Abort, Unknown]),
            (TransactionState::PrepareCommit, V2, [Commit, Commit, Commit]),
            (TransactionState::CompleteCommit, V0, [Abort, Abort, Unknown]),
            (TransactionState::CompleteCommit, V2, [Abort, Commit, Unknown]),
            (TransactionState::PrepareAbort, V2, [Abort, Abort, Unknown]),
            (TransactionState::CompleteAbort, V0, [Abort, Abort, Unknown]),
        ] {
            let outcomes = [(true, true), (false, true), (true, false)].map(|(partition, coordinator)| {
                coordinators(metadata(state, version), coordinator).outcome(&open(PRODUCER, 0, partition))
            });
            assert_eq!(outcomes, expected, "{state} {version:?}");
        }
    }

    #[test]
    fn the_commit_of_another_transaction_does_not_count() {
        let earlier = Producer {
            epoch: ProducerEpoch(2),
            ..PRODUCER
        };
        let unknown = Producer::first(ProducerId(8));
        for version in [V0, V2] {
            let known = coordinators(metadata(TransactionState::PrepareCommit, version), true);
            for (producer, partition) in [
                (earlier, 0),
                (PRODUCER.next_epoch(), 0),
                (PRODUCER, 1),
                (unknown, 0),
            ] {
                assert_eq!(known.outcome(&open(producer, partition, true)), Abort);
            }
        }
        let incomplete = coordinators(metadata(TransactionState::Ongoing, V0), false);
        assert_eq!(incomplete.outcome(&open(unknown, 0, true)), Unknown);
    }
}
