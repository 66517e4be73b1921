//! Single decisions of the gate. `crates/testing/sim/tests/mirrors` runs it under faults.

use strom_types::ProducerBatch;

use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(3);

struct Bench {
    gate: WriteGate<&'static str, ()>,
    sent: Vec<ForwardId>,
}

/// A batch of 100 bytes with two records.
fn header(sequence: Option<i32>) -> WriteHeader {
    WriteHeader {
        producer: sequence.map(|sequence| ProducerBatch {
            id: ProducerId(1 << 40),
            epoch: ProducerEpoch(0),
            sequence,
        }),
        records: 2,
        bytes: 100,
        expires_at: Some(Mono(7)),
        ..WriteHeader::default()
    }
}

impl Bench {
    fn forwarding(writes: &[(Option<i32>, &'static str)]) -> Self {
        let mut gate = WriteGate::default();
        gate.set_role(MirrorRole::Forwarding, EPOCH);
        gate.open(EPOCH, MirrorRules::default());
        for (sequence, write) in writes {
            assert_eq!(
                gate.admit(EPOCH, &header(*sequence), |_| Ok(None)),
                Ok(WriteAdmission::Wait)
            );
            gate.push(header(*sequence), *write);
        }
        Bench {
            gate,
            sent: Vec::new(),
        }
    }

    fn forward(&mut self) -> Vec<String> {
        let batches = self.gate.forward(EPOCH, 500);
        self.sent.extend(batches.iter().map(|(id, _)| *id));
        Vec::from_iter(
            batches
                .into_iter()
                .map(|(_, writes)| writes.into_iter().copied().collect()),
        )
    }

    fn answer(&mut self, batch: usize, written: Result<Offset, ErrorCode>) -> Vec<(&'static str, ErrorCode)> {
        let written = written.map(|offset| (offset, ())).map_err(SourceWriteError::of);
        self.gate.complete(self.sent[batch], written, |_| None);
        self.gate.take_refused()
    }
}

#[test]
fn merged_writes_are_acknowledged_at_their_own_offsets_once_they_are_copied() {
    let mut bench = Bench::forwarding(&[(None, "a"), (Some(0), "I"), (None, "b"), (None, "c"), (None, "d")]);
    assert_eq!(bench.forward(), ["abcd", "I"]);
    bench.answer(0, Ok(10));
    let mut copied = |end| bench.gate.take_copied(EPOCH, end, |_| None);
    assert_eq!(copied(10), []);
    assert_eq!(
        copied(16),
        [("a", 10..12, ()), ("b", 12..14, ()), ("c", 14..16, ())]
    );
}

#[test]
fn an_invalid_write_does_not_fail_those_that_it_was_merged_with() {
    let mut bench = Bench::forwarding(&[(None, "a"), (None, "b")]);
    assert_eq!(bench.forward(), ["ab"]);
    bench.gate.push(header(None), "c");
    assert_eq!(bench.forward(), [""; 0], "it could overtake them");
    assert_eq!(bench.answer(0, Err(ErrorCode::InvalidRecord)), []);
    assert_eq!(bench.forward(), ["a"]);
    assert_eq!(
        bench.answer(1, Err(ErrorCode::InvalidRecord)),
        [("a", ErrorCode::InvalidRecord)]
    );
    assert_eq!(bench.forward(), ["b"]);
}

#[test]
fn batches_that_the_source_cannot_recognize_are_not_pipelined() {
    let mut bench = Bench::forwarding(&[(None, "a")]);
    assert_eq!(bench.forward(), ["a"]);
    bench.gate.push(header(None), "b");
    assert_eq!(bench.forward(), [""; 0]);
    bench.answer(0, Ok(0));
    assert_eq!(bench.forward(), [""; 0], "the copy may be slow");
    bench.gate.take_copied(EPOCH, 2, |_| None);
    assert_eq!(bench.forward(), ["b"]);
}

#[test]
fn a_new_leader_shares_only_the_offsets_before_the_promotion() {
    let mut gate = Bench::forwarding(&[]).gate;
    gate.set_role(MirrorRole::Promoted(10), EPOCH);
    gate.set_copied_back(EPOCH, 50);
    assert_eq!(gate.shared_end(), 50);
    gate.open(LeaderEpoch(4), MirrorRules::default());
    gate.set_copied_back(EPOCH, 60);
    assert_eq!(gate.shared_end(), 10);
}

#[test]
fn batches_are_pipelined_once_the_source_knows_their_producer() {
    let mut bench = Bench::forwarding(&[(Some(0), "a"), (Some(2), "b"), (Some(4), "c")]);
    assert_eq!(bench.forward(), ["a"]);
    bench.answer(0, Ok(0));
    assert_eq!(bench.forward(), ["b", "c"]);
    let out_of_order = Err(ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(
        bench.answer(2, out_of_order),
        [("c", TRY_AGAIN)],
        "b may have failed"
    );
    assert_eq!(
        bench.answer(1, out_of_order),
        [("b", ErrorCode::OutOfOrderSequenceNumber)]
    );
}

#[test]
fn a_copied_batch_is_acknowledged_even_if_the_source_has_forgotten_its_sequence() {
    let mut bench = Bench::forwarding(&[(Some(0), "retry")]);
    bench.forward();
    let unchecked = Err(SourceWriteError::Unchecked);
    bench.gate.complete(bench.sent[0], unchecked.clone(), |_| None);
    bench.gate.complete(bench.sent[0], unchecked, |_| Some((11, ())));
    // By the end of the check, later batches may have displaced it in the log's memory.
    bench
        .gate
        .complete(bench.sent[0], Err(SourceWriteError::OUT_OF_ORDER), |_| None);
    assert_eq!(bench.gate.take_refused(), []);
    assert_eq!(
        bench.gate.take_copied(EPOCH, 14, |_| Some(11)),
        [("retry", 10..12, ())]
    );
}

#[test]
fn no_write_overtakes_one_that_is_in_flight_at_a_failover() {
    let mut bench = Bench::forwarding(&[(Some(0), "first"), (Some(2), "second")]);
    assert_eq!(bench.forward(), ["first"]);
    assert_eq!(bench.gate.set_role(MirrorRole::Promoted(0), EPOCH), ["second"]);
    assert_eq!(bench.gate.take_refused(), [("first", OUTCOME_UNKNOWN)]);
    let mut admit = |sequence| bench.gate.admit(EPOCH, &header(Some(sequence)), |_| Ok(None));
    assert_eq!([admit(2), admit(0)], [Err(TRY_AGAIN), Ok(WriteAdmission::Append)]);
    assert_eq!(bench.answer(0, Ok(7)), [], "the late answer changes nothing");
}

#[test]
fn a_hold_outlasts_the_mirror_until_the_role_changes() {
    let mut bench = Bench::forwarding(&[]);
    bench.gate.set_role(MirrorRole::Promoted(0), EPOCH);
    bench.gate.hold(EPOCH, true);
    bench.gate.close(EPOCH);
    assert_eq!(bench.gate.admit_marker(EPOCH, true), Err(TRY_AGAIN));
    assert_eq!(bench.gate.admit_marker(LeaderEpoch(4), true), Ok(true));
    bench.gate.set_role(MirrorRole::Forwarding, EPOCH);
    assert_eq!(bench.gate.admit_marker(EPOCH, true), Ok(false));
}

#[test]
fn a_write_is_not_sent_after_its_client_may_have_given_up() {
    let mut bench = Bench::forwarding(&[(Some(0), "sent"), (Some(2), "waiting")]);
    bench.forward();
    bench.gate.expire(Mono(6));
    assert_eq!(bench.gate.take_refused(), []);
    bench.gate.expire(Mono(7));
    assert_eq!(bench.gate.take_refused(), [("waiting", TRY_AGAIN)]);
}

#[test]
fn a_write_that_is_never_copied_does_not_block_later_ones() {
    let mut bench = Bench::forwarding(&[(None, "lost")]);
    bench.forward();
    bench.answer(0, Ok(0));
    bench.gate.expire(Mono(7));
    bench.gate.push(header(None), "next");
    assert_eq!(bench.forward(), ["next"]);
}

#[test]
fn a_refused_batch_is_divided_in_halves() {
    let mut bench = Bench::forwarding(&[(None, "a"), (None, "b"), (None, "c"), (None, "d")]);
    assert_eq!(bench.forward(), ["abcd"]);
    bench.answer(0, Err(ErrorCode::MessageTooLarge));
    assert_eq!(bench.forward(), ["ab"]);
}

#[test]
fn writes_go_straight_into_the_log_only_after_the_promotion_and_without_a_hold() {
    let epoch = LeaderEpoch(1);
    let mut gate = WriteGate::<u32, ()>::default();
    gate.open(epoch, MirrorRules::default());
    for (role, appends) in [
        (MirrorRole::None, true),
        (MirrorRole::Copy, false),
        (MirrorRole::Forwarding, false),
        (MirrorRole::Promoted(5), true),
    ] {
        gate.set_role(role, epoch);
        assert_eq!(gate.appends_writes(epoch), appends, "{role:?}");
    }
    gate.hold(epoch, true);
    assert!(!gate.appends_writes(epoch));
}

#[test]
fn a_transaction_that_waits_for_the_promotion_is_reported() {
    let mut gate = Bench::forwarding(&[(None, "a")]).gate;
    assert!(!gate.take_refused_transaction(EPOCH));
    let transactional = WriteHeader {
        is_transactional: true,
        ..header(Some(0))
    };
    let admitted = gate.admit(EPOCH, &transactional, |_| Ok(None));
    assert_eq!(admitted, Err(ErrorCode::ConcurrentTransactions));
    assert!(gate.take_refused_transaction(EPOCH));
    assert!(!gate.take_refused_transaction(EPOCH));
}

#[test]
fn records_are_kept_until_they_are_copied_back_or_a_disk_is_full() {
    let mut gate = Bench::forwarding(&[]).gate;
    gate.set_copies_back(true);
    assert_eq!(gate.kept_from(), None, "the source has all records");
    gate.set_role(MirrorRole::Promoted(10), EPOCH);
    gate.set_copied_back(EPOCH, 25);
    assert_eq!(gate.kept_from(), Some(25));
    gate.set_lacks_room(EPOCH, true);
    assert_eq!(gate.kept_from(), Some(Offset::MAX));
    gate.close(EPOCH);
    assert_eq!(
        gate.kept_from(),
        Some(10),
        "the next leadership has not asked the source yet"
    );
    gate.set_kept_by_leader(30);
    assert_eq!(gate.kept_from(), Some(30));
    gate.set_copies_back(false);
    assert_eq!(gate.kept_from(), None, "after a failover");
}
