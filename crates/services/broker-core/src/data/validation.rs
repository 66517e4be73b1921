//! Validates produced batches: quickly inline, or on a blocking thread if it takes long, as for large compressed
//! batches. The batches of a partition keep their order.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use strom_types::{ErrorCode, TopicIdPartition};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tracing::error;

use super::memory_budget::MemoryBudget;
use super::pending_batch::{CheckedBatch, PendingBatch, ValidationResult};

/// A stream reads no more requests while more bytes than this wait for their validation.
const WAITING_BYTES_MAX: usize = 16 << 20;

struct QueuedBatch {
    part: PendingBatch,
    /// Set if the validation was short.
    outcome: Option<ValidationResult>,
}

/// The validations of one stream.
pub(super) struct BatchValidation {
    /// Limits the number of long validations that run at once on this broker.
    permits: Arc<Semaphore>,
    /// The running validation of each queue in `waiting`. Permits are granted in order of arrival, so a client that
    /// sends many large batches to one partition hardly delays other partitions.
    running: JoinSet<(TopicIdPartition, ValidationResult)>,
    waiting: HashMap<TopicIdPartition, VecDeque<QueuedBatch>>,
    waiting_bytes: usize,
    /// The budget that all streams share.
    memory: Arc<MemoryBudget>,
}

impl Drop for BatchValidation {
    fn drop(&mut self) {
        self.memory.release_request_bytes(self.waiting_bytes);
    }
}

impl BatchValidation {
    pub(super) fn new(permits: Arc<Semaphore>, memory: Arc<MemoryBudget>) -> Self {
        BatchValidation {
            permits,
            memory,
            running: JoinSet::new(),
            waiting: HashMap::new(),
            waiting_bytes: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether the stream may read another request. It always may if nothing waits.
    pub(super) fn has_room(&self) -> bool {
        self.waiting_bytes == 0
            || (self.waiting_bytes < WAITING_BYTES_MAX && self.memory.has_room_for_requests())
    }

    /// Starts the validation of a batch. Returns the batch if its validation is already complete and no other batch of
    /// the partition waits.
    pub(super) fn begin(&mut self, part: PendingBatch) -> Option<CheckedBatch> {
        let key = part.partition.key();
        let outcome = part.partition.validate_if_short(&part.received, part.options);
        if !self.waiting.contains_key(&key) {
            match outcome {
                Some(outcome) => return Some((part, outcome)),
                None => self.start(&part),
            }
        }
        self.waiting_bytes += part.received.len();
        self.memory.add_request_bytes(part.received.len());
        let queue = self.waiting.entry(key).or_default();
        queue.push_back(QueuedBatch { part, outcome });
        None
    }

    fn start(&mut self, part: &PendingBatch) {
        let (partition, received, options) = (part.partition.clone(), part.received.clone(), part.options);
        let permits = self.permits.clone();
        self.running.spawn(async move {
            let key = partition.key();
            let _permit = permits.acquire_owned().await;
            let checked = spawn_blocking(move || partition.validate_produced(&received, options)).await;
            let outcome = checked.unwrap_or_else(|error| {
                error!(%error, "the validation of a batch has panicked");
                Err(ErrorCode::UnknownServerError.into())
            });
            (key, outcome)
        });
    }

    /// Waits until a validation is complete, and returns the batches that are next. Cancel-safe.
    pub(super) async fn next(&mut self) -> Vec<CheckedBatch> {
        let Some(Ok((key, outcome))) = self.running.join_next().await else {
            return Vec::new();
        };
        let mut queue = self.waiting.remove(&key).unwrap_or_default();
        let mut ready = Vec::new();
        let mut outcome = Some(outcome);
        while let Some(QueuedBatch { part, outcome: known }) = queue.pop_front() {
            let Some(outcome) = outcome.take().or(known) else {
                self.start(&part);
                queue.push_front(QueuedBatch { part, outcome: None });
                self.waiting.insert(key, queue);
                break;
            };
            self.waiting_bytes -= part.received.len();
            self.memory.release_request_bytes(part.received.len());
            ready.push((part, outcome));
        }
        ready
    }
}
