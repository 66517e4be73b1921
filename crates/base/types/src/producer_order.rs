//! The order of an idempotent producer's batches in flight. No batch may overtake an earlier one that failed.

use crate::{ErrorCode, ProducerEpoch, ProducerId};

/// Identifies a batch of an idempotent producer within a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerBatch {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// Sequence of the first record.
    pub sequence: i32,
}

impl ProducerBatch {
    /// Whether the batch comes after `other` in the same epoch. Sequences wrap from `i32::MAX` to 0.
    fn follows(&self, other: &ProducerBatch) -> bool {
        let ahead = self.sequence.wrapping_sub(other.sequence) & i32::MAX;
        (self.id, self.epoch) == (other.id, other.epoch) && (1..1 << 30).contains(&ahead)
    }

    /// Whether the batch belongs to a later epoch of the same producer.
    fn outlives(&self, other: &ProducerBatch) -> bool {
        self.id == other.id && self.epoch > other.epoch
    }
}

/// The last failed batch of a producer in a partition.
///
/// When a batch fails, later batches of the same producer are already in flight. Appending them would leave a gap. A
/// leader that knows the producer answers them with OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka then begins new sequences,
/// which duplicates records that were written but not acknowledged. A leader that does not know the producer does not
/// notice the gap (KIP-360). Both are rare in Kafka, where each connection leads to one leader. So batches after a
/// failed one are refused without further checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FailedBatch(Option<ProducerBatch>);

impl FailedBatch {
    /// Records that `batch` has failed. The later one of two failures counts.
    pub fn record(&mut self, batch: ProducerBatch) {
        if !self
            .0
            .is_some_and(|failed| failed.follows(&batch) || failed.outlives(&batch))
        {
            self.0 = Some(batch);
        }
    }

    /// Whether `batch` was sent after the failed one, so that it fails too. Any other batch shows that the producer
    /// knows of the failure, which is then forgotten.
    pub fn fails(&mut self, batch: ProducerBatch) -> bool {
        if self.0.is_some_and(|failed| failed.outlives(&batch)) {
            // The epoch is outdated. The log rejects the batch.
            return false;
        }
        let behind = self.0.is_some_and(|failed| batch.follows(&failed));
        self.0 = behind.then_some(batch);
        behind
    }

    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }
}

/// Whether a batch with this result leaves a gap. Errors from the log's producer checks do not, because later batches
/// get them too.
pub fn leaves_gap(code: ErrorCode) -> bool {
    !matches!(
        code,
        ErrorCode::None | ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch
    )
}

/// Keeps a producer's batches for a partition in order when the leader changes. Batches are pipelined on one stream
/// `S`. No batch uses another stream while there are batches in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerOrder<S> {
    /// The current stream and its number of batches in flight.
    in_flight: Option<(S, usize)>,
    last_admitted: Option<ProducerBatch>,
    failed: FailedBatch,
    rewinds: u64,
}

/// A batch in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AdmittedBatch {
    batch: ProducerBatch,
    /// Number of times that the producer had resumed after a failure before this batch.
    rewinds: u64,
}

impl AdmittedBatch {
    pub fn batch(&self) -> ProducerBatch {
        self.batch
    }
}

impl<S> Default for ProducerOrder<S> {
    fn default() -> Self {
        ProducerOrder {
            in_flight: None,
            last_admitted: None,
            failed: FailedBatch::default(),
            rewinds: 0,
        }
    }
}

impl<S: Copy + PartialEq> ProducerOrder<S> {
    /// Admits a batch to `stream`. [`ProducerOrder::complete`] must follow. Returns `None` if the batch must fail.
    pub fn admit(&mut self, batch: ProducerBatch, stream: S) -> Option<AdmittedBatch> {
        if self.is_behind_failure(batch) {
            return None;
        }
        match &mut self.in_flight {
            Some((busy, _)) if *busy != stream => {
                self.failed.record(batch);
                return None;
            }
            Some((_, count)) => *count += 1,
            None => self.in_flight = Some((stream, 1)),
        }
        self.last_admitted = Some(batch);
        let rewinds = self.rewinds;
        Some(AdmittedBatch { batch, rewinds })
    }

    /// Records a batch that could not be sent.
    pub fn record_unsent(&mut self, batch: ProducerBatch) {
        if !self.is_behind_failure(batch) {
            self.failed.record(batch);
        }
    }

    /// Records the reply to a batch. `failed` = it [leaves a gap](leaves_gap).
    pub fn complete(&mut self, admitted: AdmittedBatch, failed: bool) {
        self.in_flight = self
            .in_flight
            .and_then(|(stream, count)| (count > 1).then_some((stream, count - 1)));
        // A failure from before the producer resumed does not affect later batches.
        if failed && admitted.rewinds == self.rewinds {
            self.failed.record(admitted.batch);
        }
    }

    pub fn has_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether no batch is in flight and none has failed.
    pub fn is_clear(&self) -> bool {
        self.in_flight.is_none() && self.failed.is_none()
    }

    fn is_behind_failure(&mut self, batch: ProducerBatch) -> bool {
        let knew = !self.failed.is_none();
        let behind = self.failed.fails(batch);
        // After a broken connection, the producer can resume before its earlier batches have failed here.
        let goes_back = self.last_admitted.is_some_and(|last| last.follows(&batch));
        self.rewinds += u64::from(goes_back || (knew && self.failed.is_none()));
        behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_pipelined_on_one_stream() {
        let mut order = ProducerOrder::default();
        let all: Vec<_> = (0..5)
            .filter_map(|sequence| order.admit(batch(0, sequence), 'a'))
            .collect();
        assert_eq!(all.len(), 5);
        all.into_iter()
            .for_each(|admitted| order.complete(admitted, false));
        assert!(order.is_clear());
        assert!(order.admit(batch(0, 5), 'b').is_some(), "no batch is in flight");
    }

    #[test]
    fn no_batch_uses_another_stream_while_one_is_in_flight() {
        let mut order = ProducerOrder::default();
        let first = order.admit(batch(0, 0), 'a').unwrap();
        assert_eq!(order.admit(batch(0, 1), 'b'), None);
        order.complete(first, true);
        assert_eq!(
            order.admit(batch(0, 2), 'b'),
            None,
            "sent before its producer knew"
        );
        for sequence in 0..4 {
            assert!(
                order.admit(batch(0, sequence), 'b').is_some(),
                "{sequence} again, in order"
            );
        }
    }

    #[test]
    fn a_late_failure_does_not_hide_a_newer_one() {
        let mut order = ProducerOrder::default();
        let [first, second] = [0, 1].map(|sequence| order.admit(batch(0, sequence), 'a').unwrap());
        order.complete(first, true);
        let again = order.admit(batch(0, 0), 'a').unwrap();
        order.complete(second, true);
        order.complete(again, true);
        assert_eq!(
            order.admit(batch(0, 1), 'b'),
            None,
            "behind the second failure of 0"
        );
    }

    #[test]
    fn failures_on_a_broken_connection_do_not_hide_that_of_a_retry() {
        for stream in ['a', 'b'] {
            let mut order = ProducerOrder::default();
            let broken = [0, 1].map(|sequence| order.admit(batch(0, sequence), 'a').unwrap());
            let again = order.admit(batch(0, 0), stream);
            for admitted in broken.into_iter().chain(again) {
                order.complete(admitted, true);
            }
            assert_eq!(order.admit(batch(0, 1), 'b'), None, "0 has failed on {stream}");
            assert!(order.admit(batch(0, 0), 'b').is_some() && order.admit(batch(0, 1), 'b').is_some());
        }
    }

    #[test]
    fn unsent_batches_block_later_ones() {
        let mut order = ProducerOrder::default();
        for _ in 0..2 {
            (0..3).for_each(|sequence| order.record_unsent(batch(0, sequence)));
        }
        order.record_unsent(batch(0, 0));
        assert_eq!(order.admit(batch(0, 2), 'b'), None);
        assert!(order.admit(batch(0, 0), 'b').is_some() && order.admit(batch(0, 1), 'b').is_some());
    }

    #[test]
    fn errors_of_the_producer_checks_leave_no_gap() {
        for &code in ErrorCode::ALL {
            let verdict = ["NONE", "OUT_OF_ORDER_SEQUENCE_NUMBER", "INVALID_PRODUCER_EPOCH"]
                .contains(&code.to_string().as_str());
            assert_eq!(leaves_gap(code), !verdict, "{code}");
        }
    }

    fn batch(epoch: i16, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(7),
            epoch: ProducerEpoch(epoch),
            sequence,
        }
    }

    #[test]
    fn batches_after_a_failure_fail_until_the_failed_one_is_repeated() {
        let mut failed = FailedBatch::default();
        assert!(!failed.fails(batch(0, 3)));
        failed.record(batch(0, 3));
        assert!(
            [4, 9, 10]
                .map(|sequence| failed.fails(batch(0, sequence)))
                .iter()
                .all(|fails| *fails)
        );
        for sequence in [3, 4, 9, 10, 11] {
            assert!(!failed.fails(batch(0, sequence)), "{sequence} in its order");
        }
    }

    #[test]
    fn a_failure_that_the_producer_ignores_causes_one_refusal() {
        let mut failed = FailedBatch::default();
        failed.record(batch(0, 3));
        assert!(failed.fails(batch(0, 100)));
        assert!(!failed.fails(batch(0, 100)));
    }

    #[test]
    fn failures_may_become_known_in_any_order() {
        let mut failed = FailedBatch::default();
        failed.record(batch(0, 4));
        failed.record(batch(0, 3));
        assert!(!failed.fails(batch(0, 3)), "the first of them comes again");
        assert!(!failed.fails(batch(0, 4)));
    }

    #[test]
    fn another_epoch_or_producer_is_another_order() {
        let mut failed = FailedBatch::default();
        failed.record(batch(0, 3));
        assert!(!failed.fails(batch(1, 4)));
        failed.record(batch(0, 3));
        let other = ProducerBatch {
            id: ProducerId(8),
            ..batch(0, 4)
        };
        assert!(!failed.fails(other) && failed.is_none());
    }

    #[test]
    fn sequences_wrap() {
        let mut failed = FailedBatch::default();
        failed.record(batch(0, i32::MAX - 1));
        assert!(failed.fails(batch(0, i32::MAX)) && failed.fails(batch(0, 0)) && failed.fails(batch(0, 5)));
        assert!(!failed.fails(batch(0, i32::MAX - 1)));
    }

    #[test]
    fn batches_of_an_older_epoch_do_not_affect_a_newer_one() {
        let of = |epoch, sequence| ProducerBatch {
            epoch: ProducerEpoch(epoch),
            ..batch(0, sequence)
        };
        let mut order = ProducerOrder::default();
        let old = order.admit(of(0, 4), 'a').unwrap();
        assert_eq!(order.admit(of(1, 0), 'b'), None, "another stream is busy");
        order.complete(old, true);
        assert_eq!(order.admit(of(1, 1), 'b'), None, "behind the first of its epoch");
        assert!(order.admit(of(0, 5), 'b').is_some(), "the log refuses it");
        assert_eq!(order.admit(of(1, 2), 'b'), None, "still behind");
    }
}
