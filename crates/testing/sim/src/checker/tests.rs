//! Tests of the checker: for each anomaly a history that has it, and a similar one that does not.

use super::*;
use strom_types::TopicId;

const KEY: TopicIdPartition = TopicIdPartition::new(TopicId::from_bytes([1; 16]), 0);

fn send(id: u64) -> Operation {
    Operation::Send {
        key: KEY,
        id,
        ordered: true,
        all: true,
        transaction: None,
    }
}

fn plain(id: u64) -> Operation {
    Operation::Send {
        key: KEY,
        id,
        ordered: false,
        all: true,
        transaction: None,
    }
}

fn leader_only(id: u64) -> Operation {
    Operation::Send {
        key: KEY,
        id,
        ordered: false,
        all: false,
        transaction: None,
    }
}

fn acked(id: u64, offset: Offset) -> Operation {
    Operation::Acked { key: KEY, id, offset }
}

fn poll(offset: Offset, id: u64) -> Operation {
    Operation::Poll { key: KEY, offset, id }
}

fn latest(epoch: i32, offset: Offset) -> Operation {
    Operation::Latest {
        key: KEY,
        epoch: LeaderEpoch(epoch),
        offset,
    }
}

fn committed(offset: Offset) -> Operation {
    Operation::Committed {
        group: "g".into(),
        partition: 0,
        offset,
    }
}

fn found(asked: u64, offset: Offset) -> Operation {
    Operation::FoundCommitted {
        asked,
        group: "g".into(),
        partition: 0,
        offset,
    }
}

/// Checks operations of client 1 and the final log.
fn kinds(operations: &[Operation], start: Offset, log: &[u64]) -> Vec<AnomalyKind> {
    let last = FinalState {
        logs: BTreeMap::from([(KEY, (start, log.to_vec()))]),
        ..FinalState::default()
    };
    judge(operations, &last)
}

fn judge(operations: &[Operation], last: &FinalState) -> Vec<AnomalyKind> {
    let mut history = History::default();
    for operation in operations {
        history.push(0, 1, operation.clone());
    }
    let mut kinds: Vec<AnomalyKind> = check(&history, last)
        .into_iter()
        .map(|anomaly| anomaly.kind)
        .collect();
    kinds.dedup();
    kinds
}

#[track_caller]
fn differ(kind: AnomalyKind, bad: (&[Operation], &[u64]), good: (&[Operation], &[u64])) {
    assert_eq!(kinds(good.0, 0, good.1), [], "the good history for {kind:?}");
    let found = kinds(bad.0, 0, bad.1);
    assert!(found.contains(&kind), "{kind:?} is not found, but {found:?}");
}

#[test]
fn two_values_at_one_offset() {
    let operations = [send(1), send(2), poll(0, 1)];
    differ(
        AnomalyKind::InconsistentOffset,
        (&operations, &[2]),
        (&operations, &[1, 2]),
    );
}

#[test]
fn an_idempotent_value_twice() {
    let ordered = [send(1), send(2)];
    let retried = [plain(1), plain(2)];
    differ(
        AnomalyKind::Duplicate,
        (&ordered, &[1, 2, 1]),
        (&retried, &[1, 2, 1]),
    );
}

#[test]
fn an_acknowledged_value_that_is_gone() {
    let operations = [send(1), acked(1, 0)];
    differ(AnomalyKind::LostWrite, (&operations, &[]), (&operations, &[1]));
    let weak = [leader_only(1), acked(1, 0)];
    assert_eq!(kinds(&weak, 0, &[]), [], "acks=1 promises less");
    assert_eq!(kinds(&operations, 1, &[]), [], "deleted records are not lost");
    let unknown = [send(1), Operation::Unknown { key: KEY, id: 1 }];
    assert_eq!(kinds(&unknown, 0, &[]), []);
    assert_eq!(kinds(&unknown, 0, &[1]), []);
}

#[test]
fn a_definite_error_for_a_written_value() {
    let operations = [plain(1), Operation::Refused { key: KEY, id: 1 }];
    differ(AnomalyKind::FalseRefusal, (&operations, &[1]), (&operations, &[]));
}

#[test]
fn values_in_another_order_than_sent() {
    let operations = [send(1), send(2)];
    differ(
        AnomalyKind::Reordered,
        (&operations, &[2, 1]),
        (&operations, &[1, 2]),
    );
}

#[test]
fn acknowledged_offsets_in_another_order() {
    let bad = [send(1), send(2), acked(1, 1), acked(2, 0)];
    let good = [send(1), send(2), acked(2, 1), acked(1, 0)];
    differ(AnomalyKind::NonmonotonicSend, (&bad, &[2, 1]), (&good, &[1, 2]));
}

#[test]
fn a_reader_that_skips() {
    let log = [1, 2, 3];
    let sent = [send(1), send(2), send(3)];
    let bad = [&sent[..], &[poll(0, 1), poll(2, 3)]].concat();
    let seek = Operation::Seek { key: KEY, offset: 2 };
    let good = [&sent[..], &[poll(0, 1), seek, poll(2, 3)]].concat();
    differ(AnomalyKind::PollSkip, (&bad, &log), (&good, &log));
}

#[test]
fn a_reader_whose_position_is_gone() {
    let bad = [
        send(1),
        poll(0, 1),
        Operation::LostPosition { key: KEY, offset: 1 },
    ];
    differ(AnomalyKind::LostPosition, (&bad, &[1]), (&bad[..2], &[1]));
}

#[test]
fn a_producer_with_a_fatal_error() {
    let why = String::new();
    let bad = [send(1), Operation::Broken { key: KEY, id: 1, why }];
    differ(AnomalyKind::BrokenProducer, (&bad, &[1]), (&bad[..1], &[1]));
}

#[test]
fn a_latest_offset_that_decreases() {
    let bad = [latest(3, 9), latest(4, 8)];
    let good = [latest(3, 9), latest(2, 8), latest(4, 9)];
    differ(AnomalyKind::NonmonotonicLatest, (&bad, &[]), (&good, &[]));
}

#[test]
fn commits_that_decrease() {
    differ(
        AnomalyKind::NonmonotonicCommit,
        (&[committed(5), committed(4)], &[]),
        (&[committed(4), committed(5)], &[]),
    );
}

#[test]
fn a_commit_that_is_forgotten() {
    let request = Operation::AskCommitted { asked: 1 };
    let bad = [committed(5), request.clone(), found(1, 4)];
    let good = [request, committed(5), found(1, 4)];
    differ(AnomalyKind::StaleCommit, (&bad, &[]), (&good, &[]));
}

#[test]
fn a_value_from_nowhere() {
    differ(AnomalyKind::UnknownValue, (&[], &[7]), (&[send(7)], &[7]));
}

/// Values 1 to 3 belong to transaction 7, and value 4 to none. 9 is the marker.
fn transaction() -> Vec<Operation> {
    let in_transaction = |id| match send(id) {
        Operation::Send {
            key,
            id,
            ordered,
            all,
            ..
        } => Operation::Send {
            key,
            id,
            ordered,
            all,
            transaction: Some(7),
        },
        other => other,
    };
    vec![in_transaction(1), in_transaction(2), in_transaction(3), send(4)]
}

fn ended(committed: bool) -> Operation {
    Operation::Ended {
        transaction: 7,
        committed: Some(committed),
    }
}

fn pass(offset: Offset, id: u64) -> Operation {
    Operation::Pass { key: KEY, offset, id }
}

/// The final log with these aborted values.
fn aborted(aborted: &[u64]) -> FinalState {
    FinalState {
        logs: BTreeMap::from([(KEY, (0, vec![1, 2, 3, 9, 4]))]),
        markers: BTreeSet::from([9]),
        aborted: aborted.iter().copied().collect(),
    }
}

#[test]
fn a_transaction_that_counts_in_part() {
    let sent = transaction();
    assert_eq!(judge(&sent, &aborted(&[])), []);
    assert_eq!(judge(&sent, &aborted(&[1, 2, 3])), []);
    assert_eq!(judge(&sent, &aborted(&[2])), [AnomalyKind::TornTransaction]);
}

#[test]
fn a_transaction_with_a_wrong_outcome() {
    for committed in [true, false] {
        let operations = [transaction(), vec![ended(committed)]].concat();
        let (all, none) = (aborted(&[]), aborted(&[1, 2, 3]));
        let (good, bad) = if committed { (all, none) } else { (none, all) };
        assert_eq!(judge(&operations, &good), []);
        assert_eq!(judge(&operations, &bad), [AnomalyKind::FalseOutcome]);
    }
}

#[test]
fn an_aborted_record_that_is_read() {
    let polls = (0..3).map(|offset| poll(offset, u64::try_from(offset).expect("small") + 1));
    let reads = [polls.collect(), vec![pass(3, 9), poll(4, 4)]].concat();
    let uncommitted = [transaction(), reads.clone()].concat();
    assert_eq!(judge(&uncommitted, &aborted(&[1, 2, 3])), []);
    let committed = [transaction(), vec![Operation::ReadCommitted], reads].concat();
    assert_eq!(judge(&committed, &aborted(&[])), []);
    assert_eq!(
        judge(&committed, &aborted(&[1, 2, 3])),
        [AnomalyKind::AbortedRead]
    );
}

#[test]
fn a_committed_record_that_is_skipped() {
    let passes = [pass(0, 1), pass(1, 2), pass(2, 3), pass(3, 9)];
    let operations = [transaction(), passes.to_vec()].concat();
    assert_eq!(judge(&operations, &aborted(&[1, 2, 3])), []);
    assert_eq!(judge(&operations, &aborted(&[])), [AnomalyKind::HiddenRecord]);
}

#[test]
fn a_record_that_is_processed_twice_or_never() {
    let source = TopicIdPartition::new(TopicId::from_bytes([2; 16]), 0);
    let made = |id, offset| Operation::Made {
        id,
        from: source,
        offset,
    };
    let judge = |made: Vec<Operation>, mut last: FinalState| {
        last.logs.insert(source, (0, vec![11, 12]));
        let sources = vec![
            Operation::Send {
                key: source,
                id: 11,
                ordered: true,
                all: true,
                transaction: None,
            },
            Operation::Send {
                key: source,
                id: 12,
                ordered: true,
                all: true,
                transaction: None,
            },
        ];
        judge(&[sources, made, transaction()].concat(), &last)
    };
    let once = || vec![made(1, 0), made(2, 1)];
    assert_eq!(judge(once(), aborted(&[])), []);
    assert_eq!(judge(once(), aborted(&[1, 2, 3])), [AnomalyKind::NotExactlyOnce]);
    let twice = [once(), vec![made(4, 1)]].concat();
    assert_eq!(judge(twice, aborted(&[])), [AnomalyKind::NotExactlyOnce]);
}

#[test]
fn offsets_of_a_transaction_that_are_forgotten() {
    let commit = Operation::CommitInTransaction {
        transaction: 7,
        group: "g".into(),
        partition: 0,
        offset: 5,
    };
    let request = Operation::AskCommitted { asked: 1 };
    let bad = [commit.clone(), ended(true), request.clone(), found(1, 4)];
    let good = [commit, ended(false), request, found(1, 4)];
    differ(AnomalyKind::StaleCommit, (&bad, &[]), (&good, &[]));
}
