//! Keeps the batches of idempotent producers in order, although the leader may change behind a client's connection.
//!
//! A client expects that after a failed batch the pipelined ones behind it fail too, because it knows only one broker
//! per connection. Here, the next batch might go to a new leader, on the same connection or another one. So a batch is
//! refused while an earlier one is in flight to another broker or has failed. `strom_types::FailedBatch` explains why
//! that matters.

use std::collections::HashMap;
use std::collections::hash_map::{Entry, RandomState};
use std::hash::BuildHasher;
use std::sync::Arc;

use strom_grpc_client::StreamName;
use strom_locks::Mutex;
use strom_types::{AdmittedBatch, ErrorCode, ProducerBatch, ProducerOrder, leaves_gap};
use uuid::Uuid;

/// Number of orders that are kept, unless more are in flight. Only clients that invent producer ids, or never retry
/// failed batches, create so many.
const ORDERS_MAX: usize = 100_000;

/// A producer in a partition. It is a hash of the topic as the client names it, because the gateway may not know the
/// topic yet. A collision causes a refused batch, which the client retries.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ProducerPartition(u64);

#[derive(Debug)]
struct Orders {
    all: HashMap<ProducerPartition, ProducerOrder<StreamName>>,
    /// When the map has this size, orders without a batch in flight are removed.
    prune_at: usize,
}

impl Orders {
    fn of(&mut self, partition: ProducerPartition) -> &mut ProducerOrder<StreamName> {
        if self.all.len() >= self.prune_at {
            self.all.retain(|_, order| order.has_in_flight());
            self.prune_at = ORDERS_MAX.max(self.all.len() * 2);
        }
        self.all.entry(partition).or_default()
    }
}

/// The producers and partitions with a batch that is in flight or has failed.
#[derive(Debug)]
pub(crate) struct ProduceOrder {
    names: RandomState,
    orders: Mutex<Orders>,
}

impl Default for ProduceOrder {
    fn default() -> Self {
        ProduceOrder {
            names: RandomState::new(),
            orders: Mutex::new(Orders {
                all: HashMap::new(),
                prune_at: ORDERS_MAX,
            }),
        }
    }
}

impl ProduceOrder {
    /// Returns the key of a producer in a partition. The topic has a name or an id.
    pub(crate) fn partition(
        &self,
        topic: (&str, Uuid),
        partition: i32,
        batch: ProducerBatch,
    ) -> ProducerPartition {
        ProducerPartition(self.names.hash_one((topic, partition, batch.id.get())))
    }

    /// Allows `batch` to be sent on `stream`, or returns `None` if it would overtake another one.
    pub(crate) fn admit(
        self: &Arc<Self>,
        partition: ProducerPartition,
        batch: ProducerBatch,
        stream: StreamName,
    ) -> Option<InFlightBatch> {
        let admitted = self.orders.lock().of(partition).admit(batch, stream)?;
        Some(InFlightBatch {
            order: self.clone(),
            partition,
            admitted,
            outcome: ErrorCode::RequestTimedOut,
        })
    }

    /// Records a batch that could not be sent.
    pub(crate) fn record_unsent(&self, partition: ProducerPartition, batch: ProducerBatch) {
        self.orders.lock().of(partition).record_unsent(batch);
    }

    fn complete(&self, partition: ProducerPartition, admitted: AdmittedBatch, outcome: ErrorCode) {
        if let Entry::Occupied(mut entry) = self.orders.lock().all.entry(partition) {
            entry.get_mut().complete(admitted, leaves_gap(outcome));
            if entry.get().is_clear() {
                entry.remove();
            }
        }
    }
}

/// A batch in flight. If this is dropped without an answer, the batch counts as failed.
pub(crate) struct InFlightBatch {
    order: Arc<ProduceOrder>,
    partition: ProducerPartition,
    admitted: AdmittedBatch,
    outcome: ErrorCode,
}

impl InFlightBatch {
    pub(crate) fn answered(mut self, outcome: ErrorCode) {
        self.outcome = outcome;
    }
}

impl Drop for InFlightBatch {
    fn drop(&mut self) {
        self.order.complete(self.partition, self.admitted, self.outcome);
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{ProducerEpoch, ProducerId};

    use super::*;

    fn batch(sequence: i32) -> ProducerBatch {
        of(1, sequence)
    }

    fn of(id: i64, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            sequence,
        }
    }

    fn stream(number: u64) -> StreamName {
        StreamName::new(Uuid::from_u128(1), number)
    }

    /// Partition 0 of one topic.
    fn admit(order: &Arc<ProduceOrder>, batch: ProducerBatch, at: u64) -> Option<InFlightBatch> {
        order.admit(order.partition(("t", Uuid::nil()), 0, batch), batch, stream(at))
    }

    #[test]
    fn only_failed_batches_are_remembered() {
        let order = Arc::new(ProduceOrder::default());
        let first = admit(&order, batch(0), 1).unwrap();
        first.answered(ErrorCode::None);
        assert!(order.orders.lock().all.is_empty());
        let lost = admit(&order, batch(1), 1).unwrap();
        lost.answered(ErrorCode::RequestTimedOut);
        assert!(admit(&order, batch(2), 2).is_none());
        for sequence in [1, 2] {
            let again = admit(&order, batch(sequence), 2).unwrap();
            again.answered(ErrorCode::None);
        }
        assert!(order.orders.lock().all.is_empty());
    }

    #[test]
    fn batches_of_a_disconnected_client_count_as_failed() {
        let order = Arc::new(ProduceOrder::default());
        let lost = admit(&order, batch(0), 1).unwrap();
        assert!(
            admit(&order, batch(1), 2).is_none(),
            "batch 0 is in flight to another broker"
        );
        drop(lost);
        assert!(
            admit(&order, batch(2), 2).is_none(),
            "batch 0 has not been retried"
        );
        assert!(admit(&order, batch(0), 2).is_some());
    }

    #[test]
    fn invented_producer_ids_are_removed() {
        let order = Arc::new(ProduceOrder::default());
        let first = admit(&order, of(0, 0), 1).unwrap();
        for id in 1..=250_000 {
            order.record_unsent(order.partition(("t", Uuid::nil()), 0, of(id, 4)), of(id, 4));
        }
        assert!(order.orders.lock().all.len() <= ORDERS_MAX);
        first.answered(ErrorCode::RequestTimedOut);
        assert!(admit(&order, of(0, 1), 1).is_none(), "batches in flight are kept");
    }

    #[test]
    fn each_producer_and_partition_has_its_own_order() {
        let order = Arc::new(ProduceOrder::default());
        order.record_unsent(order.partition(("t", Uuid::nil()), 0, batch(4)), batch(4));
        assert!(admit(&order, of(2, 5), 1).is_some());
        assert!(admit(&order, batch(5), 1).is_none());
        let other = order.partition(("t", Uuid::nil()), 1, batch(5));
        assert!(order.admit(other, batch(5), stream(1)).is_some());
    }
}
