//! Writes to a leader and collects the acknowledgements.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use strom_broker_core::partition::{Ack, AckResult, AckSink, Partition, ProduceOptions};
use strom_records::{BatchBuilder, NewRecord, ReceivedBatch};
use strom_replication::Acks;
use strom_types::ErrorCode;
use tokio::sync::mpsc;

use super::cluster::PATIENCE;

struct Sink(mpsc::UnboundedSender<(usize, AckResult)>);

impl AckSink for Sink {
    fn acknowledge(&self, index: usize, outcome: AckResult) {
        let _ = self.0.send((index, outcome));
    }
}

/// Writes records, and returns the outcomes in order of arrival.
pub(super) struct Writer {
    sink: Arc<Sink>,
    outcomes: mpsc::UnboundedReceiver<(usize, AckResult)>,
    next_index: AtomicUsize,
}

impl Writer {
    pub(super) fn new() -> Self {
        let (sender, outcomes) = mpsc::unbounded_channel();
        Writer {
            sink: Arc::new(Sink(sender)),
            outcomes,
            next_index: AtomicUsize::new(0),
        }
    }

    /// Appends a record with `value` and returns the index of the write. An error means that nothing was appended.
    pub(super) fn write(&self, leader: &Partition, acks: Acks, value: &[u8]) -> Result<usize, ErrorCode> {
        self.write_batch(leader, acks, &batch(&[value]))
    }

    pub(super) fn write_batch(
        &self,
        leader: &Partition,
        acks: Acks,
        batch: &Bytes,
    ) -> Result<usize, ErrorCode> {
        let index = self.next_index.fetch_add(1, Ordering::Relaxed);
        let options = ProduceOptions {
            acks,
            zstd_allowed: true,
            transaction: None,
            expected_offset: None,
        };
        let ack = Ack {
            sink: self.sink.clone(),
            index,
        };
        let checked = leader.validate_produced(&ReceivedBatch::new(batch.clone()), options);
        let appended = checked.and_then(|batch| leader.append_produced(batch, ack));
        appended.map(|()| index).map_err(|e| e.code())
    }

    pub(super) async fn outcome(&mut self) -> AckResult {
        let outcome = tokio::time::timeout(PATIENCE, self.outcomes.recv());
        outcome.await.expect("no acknowledgement in time").unwrap().1
    }

    pub(super) fn outcome_now(&mut self) -> Option<(usize, AckResult)> {
        self.outcomes.try_recv().ok()
    }
}

/// A batch as a producer sends it, at offset 0.
pub(super) fn batch(values: &[&[u8]]) -> Bytes {
    let mut batch = BatchBuilder::new();
    for value in values {
        let record = NewRecord {
            timestamp: 1_700_000_000_000,
            value: Some(value),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
    }
    batch.build().unwrap()
}
