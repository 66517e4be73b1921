//! Verifies transactions (KIP-890). A batch that would begin a transaction in its partition waits until the
//! coordinator confirms that the partition is part of the transaction. The producer's later batches to the partition
//! wait behind it. Other batches do not wait.
//!
//! For each request, the coordinator writes a record with all partitions of the transaction. So there is only one
//! request at a time for each transaction, and partitions that join in the meantime share the next one.

use std::collections::{HashMap, HashSet, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use strom_types::{ErrorCode, ProducerEpoch, ProducerId, TopicIdPartition};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::memory_budget::MemoryBudget;
use super::pending_batch::{CheckedBatch, PendingBatch, TransactionJoin};
use crate::partition::{
    JoiningPartitions, PartitionJoin, ProduceError, TransactionCoordinators, ValidatedBatch,
    VerificationGuard,
};

/// Bytes that may wait on one stream. Further batches are rejected, and their producers retry.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// A coordinator that takes longer counts as unavailable.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// A producer's transaction, which several partitions may join with one request.
#[derive(Clone, PartialEq, Eq, Hash)]
struct ProducerTransaction {
    transaction: TransactionJoin,
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
}

/// A producer and a partition. The batches of a lane keep their order.
type Lane = (TopicIdPartition, ProducerId);
type WaitingBatch = (PendingBatch, ValidatedBatch);
type Answer = Result<VerificationGuard, ErrorCode>;

/// The verifications of one stream.
pub(super) struct TransactionVerification {
    coordinators: Arc<dyn TransactionCoordinators>,
    /// The partitions for the next request of each transaction.
    joining: HashMap<ProducerTransaction, Vec<(Lane, VerificationGuard)>>,
    /// Transactions with a request in flight.
    in_flight: HashSet<ProducerTransaction>,
    running: JoinSet<(ProducerTransaction, Vec<(Lane, Answer)>)>,
    answers: VecDeque<(Lane, Answer)>,
    waiting: HashMap<Lane, VecDeque<WaitingBatch>>,
    waiting_bytes: usize,
    /// The budget that all streams share.
    memory: Arc<MemoryBudget>,
}

impl Drop for TransactionVerification {
    fn drop(&mut self) {
        self.memory.release_request_bytes(self.waiting_bytes);
    }
}

impl TransactionVerification {
    pub(super) fn new(coordinators: Arc<dyn TransactionCoordinators>, memory: Arc<MemoryBudget>) -> Self {
        TransactionVerification {
            coordinators,
            joining: HashMap::new(),
            in_flight: HashSet::new(),
            running: JoinSet::new(),
            answers: VecDeque::new(),
            waiting: HashMap::new(),
            waiting_bytes: 0,
            memory,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Adds the next batch. Returns it if it need not wait.
    pub(super) fn begin(&mut self, part: PendingBatch, batch: ValidatedBatch) -> Option<CheckedBatch> {
        let named = match part.transaction {
            None => None,
            Some(_) => part.received.producer_batch(),
        };
        let (Some(transaction), Some(named)) = (part.transaction.clone(), named) else {
            return Some((part, Ok(batch)));
        };
        let lane = (part.partition.key(), named.id);
        let guard = match self.waiting.contains_key(&lane) {
            true => None,
            false => match part.partition.begin_verification(&batch) {
                None => return Some((part, Ok(batch))),
                guard => guard,
            },
        };
        let len = part.received.len();
        if self.waiting_bytes > 0 && self.waiting_bytes + len > WAITING_BYTES_MAX {
            return Some((part, Err(ErrorCode::NotEnoughReplicas.into())));
        }
        if let Some(guard) = guard {
            self.join(lane, transaction, named.epoch, guard);
        }
        self.waiting_bytes += len;
        self.memory.add_request_bytes(len);
        self.waiting.entry(lane).or_default().push_back((part, batch));
        None
    }

    /// Waits for a coordinator's answer and returns the batch that waited for it. Then call [`resume`](Self::resume)
    /// for the batches behind it. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<(Lane, CheckedBatch)> {
        let (lane, answer) = loop {
            if let Some(answer) = self.answers.pop_front() {
                break answer;
            }
            // Requests are sent as late as this so that one includes all partitions of a produce request.
            self.send_requests();
            let (joined, answers) = self.running.join_next().await?.ok()?;
            self.in_flight.remove(&joined);
            self.answers.extend(answers);
        };
        let (part, mut batch) = self.pop(lane)?;
        let verified = answer.map(|guard| {
            batch.set_verified(guard);
            batch
        });
        Some((lane, (part, verified.map_err(ProduceError::from))))
    }

    /// Returns the next batch of a lane when the one before it has been appended or rejected. `None` if there is
    /// none, or if it needs another verification first.
    pub(super) fn resume(&mut self, lane: Lane) -> Option<CheckedBatch> {
        let Some((part, batch)) = self.waiting.get(&lane)?.front() else {
            self.waiting.remove(&lane);
            return None;
        };
        let epoch = part.received.producer_batch().map(|batch| batch.epoch);
        if let (Some(transaction), Some(epoch)) = (part.transaction.clone(), epoch)
            && let Some(guard) = part.partition.begin_verification(batch)
        {
            self.join(lane, transaction, epoch, guard);
            return None;
        }
        self.pop(lane).map(|(part, batch)| (part, Ok(batch)))
    }

    fn pop(&mut self, lane: Lane) -> Option<WaitingBatch> {
        let queue = self.waiting.get_mut(&lane)?;
        let next = queue.pop_front();
        if let Some((part, _)) = &next {
            self.waiting_bytes -= part.received.len();
            self.memory.release_request_bytes(part.received.len());
        }
        next
    }

    fn join(
        &mut self,
        lane: Lane,
        transaction: TransactionJoin,
        epoch: ProducerEpoch,
        guard: VerificationGuard,
    ) {
        let joined = ProducerTransaction {
            transaction,
            producer_id: lane.1,
            producer_epoch: epoch,
        };
        self.joining.entry(joined).or_default().push((lane, guard));
    }

    fn send_requests(&mut self) {
        let in_flight = &self.in_flight;
        let next = self.joining.extract_if(|joined, _| !in_flight.contains(joined));
        for (joined, lanes) in next.collect::<Vec<_>>() {
            self.in_flight.insert(joined.clone());
            self.running
                .spawn(verify(self.coordinators.clone(), joined, lanes));
        }
    }
}

async fn verify(
    coordinators: Arc<dyn TransactionCoordinators>,
    joined: ProducerTransaction,
    lanes: Vec<(Lane, VerificationGuard)>,
) -> (ProducerTransaction, Vec<(Lane, Answer)>) {
    let joins = joined.transaction.joins;
    let joining = JoiningPartitions {
        transactional_id: joined.transaction.transactional_id.clone(),
        producer_id: joined.producer_id,
        producer_epoch: joined.producer_epoch,
        partitions: lanes.iter().map(|((partition, _), _)| *partition).collect(),
        joins,
    };
    let request = async move { coordinators.verify(joining).await };
    // The waiting batches need an answer even if the request panics.
    let codes = timeout(ANSWER_MAX, AssertUnwindSafe(request).catch_unwind()).await;
    let mut codes = codes.into_iter().flatten().flatten();
    let answers = lanes.into_iter().map(|(lane, guard)| {
        let answer = match codes.next().unwrap_or(ErrorCode::CoordinatorNotAvailable) {
            ErrorCode::None => Ok(guard),
            code => Err(produce_code(code, joins)),
        };
        (lane, answer)
    });
    let answers = answers.collect();
    (joined, answers)
}

/// Maps a coordinator's error to the one that the producer gets (Kafka's `ReplicaManager.handleProduceAppend`). Older
/// clients do not retry some temporary errors. They do retry NOT_ENOUGH_REPLICAS, without refreshing their metadata.
fn produce_code(code: ErrorCode, joins: PartitionJoin) -> ErrorCode {
    match code {
        ErrorCode::ConcurrentTransactions if joins == PartitionJoin::ByBatch => code,
        ErrorCode::ConcurrentTransactions
        | ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        // After INVALID_PRODUCER_EPOCH a producer can abort and continue. PRODUCER_FENCED is fatal.
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        code => code,
    }
}
