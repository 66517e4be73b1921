//! Transactions that are about to begin in a partition, while their coordinator verifies them (KIP-890).
//!
//! A late batch must not open a transaction that no marker will ever end. So the coordinator must first confirm that
//! the partition is part of the transaction. The confirmation is valid only with the guard that was issued before the
//! request, and a marker that arrives in between invalidates the guard.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::{ErrorCode, Mono, ProducerBatch, ProducerEpoch, ProducerId};

/// Maximum number of pending verifications. Beyond it the oldest are dropped, and their producers retry.
const PENDING_MAX: usize = 10_000;
/// Older verifications may be dropped. The coordinator's reply is lost by then, and the producer's request has timed
/// out.
const PENDING_FOR: Duration = Duration::from_secs(600);
/// The first `transaction.version` in which each transaction has its own producer epoch. Its marker has the next
/// epoch.
pub(super) const EPOCH_PER_TRANSACTION: i32 = 2;

/// Kafka's `VerificationGuard`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct VerificationGuard(u64);

struct Pending {
    guard: VerificationGuard,
    /// Lowest sequence of the transaction's batches so far. If that batch has to be sent again, no later one is
    /// appended before it.
    first_sequence: i32,
    since: Mono,
}

#[derive(Default)]
pub(super) struct Verifications {
    /// One entry for each epoch, since only the coordinator knows which one is current.
    pending: BTreeMap<(ProducerId, ProducerEpoch), Pending>,
    last: u64,
    /// Guards up to this one may have been dropped without a marker.
    last_dropped: u64,
}

impl Verifications {
    /// Returns the guard that the producer's batches need until one of them is in the log.
    pub(super) fn begin(&mut self, now: Mono, batch: ProducerBatch) -> VerificationGuard {
        self.forget_old(now);
        let pending = self.pending.entry((batch.id, batch.epoch)).or_insert_with(|| {
            self.last += 1;
            Pending {
                guard: VerificationGuard(self.last),
                first_sequence: batch.sequence,
                since: now,
            }
        });
        if is_after(pending.first_sequence, batch.sequence) {
            pending.first_sequence = batch.sequence;
        }
        pending.guard
    }

    /// Checks whether the batch may begin its transaction.
    pub(super) fn check(
        &self,
        batch: ProducerBatch,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        let pending = self.pending.get(&(batch.id, batch.epoch));
        match pending.filter(|pending| Some(pending.guard) == guard) {
            // The transaction may continue, so the producer must retry.
            None if guard.is_some_and(|guard| guard.0 <= self.last_dropped) => {
                Err(ErrorCode::NotEnoughReplicas)
            }
            None => Err(ErrorCode::InvalidTxnState),
            Some(pending) if is_after(batch.sequence, pending.first_sequence) => {
                Err(ErrorCode::OutOfOrderSequenceNumber)
            }
            Some(_) => Ok(()),
        }
    }

    /// Call this when the transaction's first batch is in the log.
    pub(super) fn begun(&mut self, batch: ProducerBatch) {
        self.forget_up_to(batch.id, batch.epoch);
    }

    /// Call this when a marker is in the log. Verifications of the transaction that it ends become invalid.
    pub(super) fn ended(&mut self, producer: ProducerId, epoch: ProducerEpoch, transaction_version: i32) {
        let ended = match transaction_version {
            EPOCH_PER_TRANSACTION.. => ProducerEpoch(epoch.get().saturating_sub(1)),
            _ => epoch,
        };
        self.forget_up_to(producer, ended);
    }

    fn forget_up_to(&mut self, producer: ProducerId, epoch: ProducerEpoch) {
        let known = (producer, ProducerEpoch(i16::MIN))..=(producer, epoch);
        while let Some((key, _)) = self.pending.range(known.clone()).next() {
            let key = *key;
            self.pending.remove(&key);
        }
    }

    /// Call this when the replica's role ends, since the markers of other leaders do not invalidate guards.
    pub(super) fn clear(&mut self) {
        self.last_dropped = self.last;
        self.pending.clear();
    }

    fn forget_old(&mut self, now: Mono) {
        if self.pending.len() < PENDING_MAX {
            return;
        }
        self.last_dropped = self.last;
        self.pending
            .retain(|_, pending| now.since(pending.since) < PENDING_FOR);
        if self.pending.len() >= PENDING_MAX {
            let mut since: Vec<Mono> = self.pending.values().map(|pending| pending.since).collect();
            let (_, median, _) = since.select_nth_unstable(PENDING_MAX / 2);
            let median = *median;
            self.pending.retain(|_, pending| pending.since > median);
        }
    }
}

/// Compares sequences, where 0 follows `i32::MAX`.
fn is_after(sequence: i32, other: i32) -> bool {
    let ahead = sequence.wrapping_sub(other) & i32::MAX;
    (1..1 << 30).contains(&ahead)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Mono = Mono(0);

    fn batch(epoch: i16, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(7),
            epoch: ProducerEpoch(epoch),
            sequence,
        }
    }

    #[test]
    fn a_marker_invalidates_the_guard() {
        let mut verifications = Verifications::default();
        let guard = Some(verifications.begin(NOW, batch(3, 0)));
        let refused = Err(ErrorCode::InvalidTxnState);
        assert_eq!(verifications.check(batch(3, 0), guard), Ok(()));
        assert_eq!(verifications.check(batch(3, 0), None), refused);
        verifications.ended(ProducerId(7), ProducerEpoch(3), 1);
        assert_eq!(verifications.check(batch(3, 0), guard), refused);
        // The first verification is not valid for the next transaction.
        let next = Some(verifications.begin(NOW, batch(3, 0)));
        assert_eq!(verifications.check(batch(3, 0), guard), refused);
        assert_eq!(verifications.check(batch(3, 0), next), Ok(()));
        verifications.begun(batch(3, 0));
        assert_eq!(verifications.check(batch(3, 1), next), refused);
    }

    #[test]
    fn the_previous_marker_keeps_the_next_transactions_guard_valid() {
        let mut verifications = Verifications::default();
        let guard = Some(verifications.begin(NOW, batch(4, 0)));
        // The marker of the transaction with epoch 3.
        verifications.ended(ProducerId(7), ProducerEpoch(4), 2);
        assert_eq!(verifications.check(batch(4, 0), guard), Ok(()));
        verifications.ended(ProducerId(7), ProducerEpoch(5), 2);
        assert!(verifications.check(batch(4, 0), guard).is_err());
    }

    #[test]
    fn each_epoch_needs_its_own_verification() {
        let mut verifications = Verifications::default();
        let old = Some(verifications.begin(NOW, batch(3, 5)));
        let new = Some(verifications.begin(NOW, batch(4, 0)));
        assert!(verifications.check(batch(4, 0), old).is_err());
        assert!(verifications.check(batch(3, 5), new).is_err());
        assert_eq!(verifications.check(batch(3, 5), old), Ok(()));
        verifications.begun(batch(4, 0));
        assert!(verifications.check(batch(3, 5), old).is_err());
    }

    #[test]
    fn no_batch_overtakes_one_that_must_be_sent_again() {
        let mut verifications = Verifications::default();
        verifications.begin(NOW, batch(3, 10));
        let guard = Some(verifications.begin(NOW, batch(3, 12)));
        assert_eq!(
            verifications.check(batch(3, 12), guard),
            Err(ErrorCode::OutOfOrderSequenceNumber)
        );
        assert_eq!(verifications.check(batch(3, 10), guard), Ok(()));
    }

    #[test]
    fn producers_that_never_return_are_forgotten() {
        let mut verifications = Verifications::default();
        for n in 0..3 * PENDING_MAX {
            let batch = ProducerBatch {
                id: ProducerId(i64::try_from(n).unwrap()),
                ..batch(0, 0)
            };
            let now = NOW + Duration::from_millis(u64::try_from(n).unwrap());
            verifications.begin(now, batch);
        }
        assert!(verifications.pending.len() <= PENDING_MAX);
        verifications.clear();
        assert!(verifications.pending.is_empty());
    }
}
