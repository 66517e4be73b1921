//! One test for each promise of share partitions, in the words of KIP-932.

use std::collections::BTreeSet;
use std::time::Duration;

use strom_share_partitions::{
    AcknowledgeRequest, AcknowledgementBatch, AcquireMode, AcquireRequest, AcquiredRecords, BatchContent,
    Config, DeadLetterReason, DeliveryState, Effect, FetchedBatch, LogOffsets, PartitionState, RecordKey,
    RequestId, SessionEnd, SessionId, SharePartition, StateBatch,
};
use strom_types::{ErrorCode, Mono, Offset};

const ALICE: SessionId = SessionId(1);
const BOB: SessionId = SessionId(2);

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// A share partition on a log of batches with ten records each.
struct Fixture {
    partition: SharePartition,
    now: Mono,
    log_end: Offset,
    effects: Vec<Effect>,
    requests: u64,
}

fn batch(first_offset: Offset, last_offset: Offset, delivery_state: DeliveryState, count: u16) -> StateBatch {
    StateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count: count,
    }
}

fn acquired(first_offset: Offset, last_offset: Offset, delivery_count: u16) -> AcquiredRecords {
    AcquiredRecords {
        first_offset,
        last_offset,
        delivery_count,
    }
}

impl Fixture {
    fn new(config: Config) -> Fixture {
        Fixture::load(config, 0, Vec::new())
    }

    fn load(config: Config, start_offset: Offset, batches: Vec<StateBatch>) -> Fixture {
        let state = PartitionState {
            start_offset: Some(start_offset),
            batches,
            ..PartitionState::default()
        };
        let log = LogOffsets { start: 0, end: 1_000 };
        let (now, mut effects) = (Mono(1), Vec::new());
        let partition = SharePartition::load(now, config, &state, log, &mut effects);
        Fixture {
            partition: partition.expect("a valid state"),
            now,
            log_end: log.end,
            effects,
            requests: 0,
        }
    }

    /// The state that a new leader gets.
    fn fail_over(self, config: Config) -> Fixture {
        let mut old = self;
        let state = old.partition.begin_write().unwrap_or_default();
        Fixture::load(config, state.start_offset.unwrap_or(0), state.batches)
    }

    fn fetch_batches(
        &mut self,
        session: SessionId,
        records_max: u32,
        batches: &[FetchedBatch],
    ) -> Vec<AcquiredRecords> {
        let request = AcquireRequest {
            session,
            mode: AcquireMode::RecordLimit,
            records_max,
            batch_size: records_max,
        };
        self.partition
            .acquire(self.now, &request, batches, &mut self.effects)
    }

    /// Fetches up to `records_max` records, as a client would.
    fn fetch(&mut self, session: SessionId, records_max: u32) -> Vec<AcquiredRecords> {
        let Some(plan) = self.partition.begin_fetch(self.log_end, records_max) else {
            return Vec::new();
        };
        let first = plan.offset - plan.offset % 10;
        let batches = (first..self.log_end).step_by(10).map(|base_offset| FetchedBatch {
            base_offset,
            last_offset: base_offset + 9,
            content: match plan.keys_from.is_some_and(|from| base_offset + 9 >= from) {
                false => BatchContent::Records,
                // Even and odd offsets have different keys.
                true => BatchContent::Keys(
                    (base_offset..base_offset + 10)
                        .map(|offset| RecordKey {
                            offset,
                            key_hash: Some(offset.unsigned_abs() % 2),
                        })
                        .collect(),
                ),
            },
        });
        let batches: Vec<_> = batches.take(100).collect();
        self.fetch_batches(session, records_max, &batches)
    }

    fn acknowledge(&mut self, session: SessionId, first: Offset, last: Offset, types: &[i8]) -> RequestId {
        self.requests += 1;
        let request = AcknowledgeRequest {
            session,
            is_renew: types.contains(&RENEW),
            batches: vec![AcknowledgementBatch {
                first_offset: first,
                last_offset: last,
                acknowledge_types: types.to_vec(),
            }],
        };
        let id = RequestId(self.requests);
        self.partition
            .acknowledge(self.now, id, &request, &mut self.effects);
        id
    }

    fn reply(&self, id: RequestId) -> Option<ErrorCode> {
        self.effects.iter().find_map(|effect| match effect {
            Effect::Reply(to, error) if *to == id => Some(*error),
            _ => None,
        })
    }

    fn write(&mut self, outcome: ErrorCode) -> PartitionState {
        let state = self.partition.begin_write().expect("a needed write");
        self.partition.written(self.now, outcome, &mut self.effects);
        state
    }

    /// Acknowledges and writes.
    fn finish(&mut self, session: SessionId, first: Offset, last: Offset, types: &[i8]) -> PartitionState {
        let id = self.acknowledge(session, first, last, types);
        let state = self.write(ErrorCode::None);
        assert_eq!(self.reply(id), Some(ErrorCode::None));
        state
    }

    fn pass(&mut self, duration: Duration) {
        self.now = self.now + duration;
        self.partition.tick(self.now, &mut self.effects);
    }
}

#[test]
fn members_get_different_records() {
    let mut group = Fixture::new(Config::default());
    assert_eq!(group.fetch(ALICE, 15), [acquired(0, 14, 1)]);
    assert_eq!(group.fetch(BOB, 15), [acquired(15, 29, 1)]);
    let id = group.acknowledge(BOB, 10, 20, &[ACCEPT]);
    assert_eq!(group.reply(id), Some(ErrorCode::InvalidRecordState));
    let state = group.finish(BOB, 15, 29, &[ACCEPT]);
    assert_eq!(state.start_offset, Some(0));
    assert_eq!(state.batches, [batch(15, 29, DeliveryState::Acknowledged, 1)]);
    let state = group.finish(ALICE, 0, 14, &[ACCEPT]);
    assert_eq!((state.start_offset, state.batches.len()), (Some(30), 0));
}

#[test]
fn acknowledgements_may_name_the_highest_offsets() {
    let mut group = Fixture::new(Config::default());
    group.fetch(ALICE, 10);
    for types in [&[ACCEPT, ACCEPT][..], &[ACCEPT, RELEASE]] {
        let id = group.acknowledge(ALICE, Offset::MAX - 1, Offset::MAX, types);
        assert_eq!(group.reply(id), Some(ErrorCode::InvalidRecordState));
    }
}

#[test]
fn acknowledgements_are_answered_when_they_are_stored() {
    let mut group = Fixture::new(Config::default());
    group.fetch(ALICE, 10);
    let first = group.acknowledge(ALICE, 0, 0, &[ACCEPT]);
    assert_eq!(group.effects, [Effect::WriteNeeded]);
    let state = group.partition.begin_write().expect("a write");
    assert_eq!(state.start_offset, Some(1));
    // Further changes are part of the next write.
    let second = group.acknowledge(ALICE, 1, 1, &[ACCEPT]);
    let third = group.acknowledge(ALICE, 2, 2, &[RELEASE]);
    assert_eq!(group.partition.begin_write(), None);
    group
        .partition
        .written(group.now, ErrorCode::None, &mut group.effects);
    assert_eq!(group.reply(first), Some(ErrorCode::None));
    assert_eq!((group.reply(second), group.reply(third)), (None, None));
    let state = group.write(ErrorCode::None);
    assert_eq!(state.start_offset, Some(2));
    assert_eq!(
        (group.reply(second), group.reply(third)),
        (Some(ErrorCode::None), Some(ErrorCode::None))
    );
}

#[test]
fn a_request_is_applied_completely_or_not_at_all() {
    let mut group = Fixture::new(Config::default());
    group.fetch(ALICE, 10);
    let accept = |first_offset, last_offset, id| AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: vec![id],
    };
    for (batches, error) in [
        (
            vec![accept(0, 3, ACCEPT), accept(8, 12, ACCEPT)],
            ErrorCode::InvalidRecordState,
        ),
        (
            vec![accept(0, 3, ACCEPT), accept(3, 4, ACCEPT)],
            ErrorCode::InvalidRequest,
        ),
        (
            vec![accept(4, 6, ACCEPT), accept(0, 1, ACCEPT)],
            ErrorCode::InvalidRequest,
        ),
        (
            vec![accept(0, 3, ACCEPT), accept(5, 4, ACCEPT)],
            ErrorCode::InvalidRequest,
        ),
        (
            vec![accept(0, 3, ACCEPT), accept(4, 5, 5)],
            ErrorCode::InvalidRequest,
        ),
        (
            vec![accept(0, 3, ACCEPT), accept(4, 5, RENEW)],
            ErrorCode::InvalidRequest,
        ),
        (
            vec![accept(0, Offset::MAX, ACCEPT)],
            ErrorCode::InvalidRecordState,
        ),
    ] {
        let request = AcknowledgeRequest {
            session: ALICE,
            is_renew: false,
            batches,
        };
        group.effects.clear();
        group
            .partition
            .acknowledge(group.now, RequestId(9), &request, &mut group.effects);
        assert_eq!(group.effects, [Effect::Reply(RequestId(9), error)], "{request:?}");
    }
    let id = group.acknowledge(ALICE, 0, 9, &[ACCEPT; 4]);
    assert_eq!(group.reply(id), Some(ErrorCode::InvalidRequest));
    assert_eq!(group.partition.progress().acquired, 10);
    group.finish(ALICE, 0, 9, &[ACCEPT]);
}

#[test]
fn a_failed_write_gives_the_records_back_to_their_member() {
    let mut group = Fixture::new(Config::default());
    group.fetch(ALICE, 10);
    let id = group.acknowledge(ALICE, 0, 4, &[ACCEPT]);
    // A write is still under way.
    let again = group.acknowledge(ALICE, 0, 4, &[ACCEPT]);
    assert_eq!(group.reply(again), Some(ErrorCode::InvalidRecordState));
    group.write(ErrorCode::NotCoordinator);
    assert_eq!(group.reply(id), Some(ErrorCode::CoordinatorNotAvailable));
    let id = group.acknowledge(ALICE, 0, 4, &[ACCEPT]);
    // The lock expires before the write fails.
    group.pass(Duration::from_secs(30));
    assert_eq!(group.fetch(BOB, 5), [acquired(5, 9, 2)]);
    group.write(ErrorCode::RequestTimedOut);
    assert_eq!(group.reply(id), Some(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(
        group.fetch(BOB, 5),
        [acquired(0, 4, 1)],
        "accepted, so not failed"
    );
    // What was stored is unknown, so the state is written again.
    group.pass(Duration::from_secs(2));
    let state = group.write(ErrorCode::None);
    assert_eq!(state.batches, [batch(5, 9, DeliveryState::Available, 1)]);
}

#[test]
fn a_fenced_leader_drops_its_copy() {
    for error in [ErrorCode::FencedLeaderEpoch, ErrorCode::FencedStateEpoch] {
        let mut group = Fixture::new(Config::default());
        group.fetch(ALICE, 10);
        let first = group.acknowledge(ALICE, 0, 4, &[ACCEPT]);
        group.partition.begin_write();
        let second = group.acknowledge(ALICE, 5, 5, &[ACCEPT]);
        group.partition.written(group.now, error, &mut group.effects);
        assert_eq!(group.effects.last(), Some(&Effect::Fenced));
        let third = group.acknowledge(ALICE, 6, 6, &[ACCEPT]);
        for id in [first, second, third] {
            assert_eq!(group.reply(id), Some(ErrorCode::NotLeaderOrFollower));
        }
        assert_eq!(group.fetch(BOB, 10), []);
        assert_eq!(group.partition.begin_write(), None);
    }
}

#[test]
fn a_new_session_gets_records_when_the_coordinator_has_confirmed_the_state() {
    let mut group = with_backoff(&Config::default());
    group.fetch(ALICE, 10);
    group.acknowledge(ALICE, 0, 9, &[RELEASE]);
    group.partition.begin_write().expect("a write");
    group.partition.begin_session(group.now, &mut group.effects);
    // This write may have been stored before a reset.
    group
        .partition
        .written(group.now, ErrorCode::None, &mut group.effects);
    assert_eq!(group.fetch(BOB, 10), []);
    group.write(ErrorCode::None);
    assert_eq!(group.effects.last(), Some(&Effect::Wake));
    assert_eq!(group.fetch(BOB, 10), [acquired(10, 19, 1)], "the delay goes on");
    group.partition.begin_session(group.now, &mut group.effects);
    group.write(ErrorCode::FencedStateEpoch);
    assert_eq!(group.effects.last(), Some(&Effect::Fenced));
}

#[test]
fn records_come_back_until_the_delivery_limit() {
    let config = Config {
        delivery_count_limit: 2,
        ..Config::default()
    };
    let mut group = Fixture::new(config);
    assert_eq!(group.fetch(ALICE, 10), [acquired(0, 9, 1)]);
    group
        .partition
        .end_session(group.now, ALICE, SessionEnd::Consumer, &mut group.effects);
    assert_eq!(group.fetch(BOB, 10), [acquired(0, 9, 2)]);
    group.finish(BOB, 0, 1, &[RELEASE]);
    group.pass(Duration::from_secs(30));
    let progress = group.partition.progress();
    assert_eq!((progress.start_offset, progress.lock_timeouts), (10, 8));
    assert_eq!(progress.delivery_limit_reached, 10);
}

#[test]
fn restarts_never_count_as_deliveries_and_failures_count_if_they_repeat() {
    let deliveries = |end| {
        let mut group = Fixture::new(Config {
            delivery_count_limit: 2,
            ..Config::default()
        });
        group.log_end = 10;
        let mut counts = Vec::new();
        for _ in 0..10 {
            counts.extend(group.fetch(ALICE, 10).iter().map(|range| range.delivery_count));
            group
                .partition
                .end_session(group.now, ALICE, end, &mut group.effects);
        }
        counts
    };
    assert_eq!(deliveries(SessionEnd::Restart), [1; 10]);
    assert_eq!(deliveries(SessionEnd::Failure), [1, 1, 1, 1, 1, 1, 2]);
    assert_eq!(deliveries(SessionEnd::Consumer), [1, 2]);
}

#[test]
fn rejected_records_do_not_count_as_delivered_too_often() {
    let mut group = Fixture::new(Config {
        delivery_count_limit: 2,
        ..Config::default()
    });
    group.fetch(ALICE, 10);
    group.finish(ALICE, 0, 9, &[RELEASE]);
    group.fetch(ALICE, 10);
    group.finish(ALICE, 0, 8, &[RELEASE]);
    group.finish(ALICE, 9, 9, &[REJECT]);
    assert_eq!(group.partition.progress().delivery_limit_reached, 9);
}

#[test]
fn renewed_locks_last_longer() {
    let mut group = Fixture::new(Config::default());
    group.fetch(ALICE, 10);
    group.pass(Duration::from_secs(20));
    let id = group.acknowledge(ALICE, 0, 4, &[RENEW]);
    assert_eq!(
        group.effects,
        [Effect::Reply(id, ErrorCode::None)],
        "nothing is written"
    );
    group.pass(Duration::from_secs(10));
    assert_eq!(group.fetch(BOB, 10), [acquired(5, 9, 2), acquired(10, 14, 1)]);
    group.pass(Duration::from_secs(20));
    assert_eq!(group.fetch(BOB, 5), [acquired(0, 4, 2)]);
    let config = Config {
        renew_enabled: false,
        ..Config::default()
    };
    group.partition.reconfigure(group.now, config, &mut group.effects);
    let id = group.acknowledge(BOB, 0, 4, &[RENEW]);
    assert_eq!(group.reply(id), Some(ErrorCode::InvalidRecordState));
}

#[test]
fn only_held_records_count_against_the_record_locks() {
    let config = Config {
        record_locks_max: 20,
        ..Config::default()
    };
    let mut group = Fixture::new(config);
    assert_eq!(group.fetch(ALICE, 100), [acquired(0, 19, 1)]);
    assert_eq!(group.fetch(BOB, 100), []);
    group.effects.clear();
    group.finish(ALICE, 10, 19, &[ACCEPT]);
    assert!(group.effects.contains(&Effect::Wake));
    assert_eq!(group.fetch(BOB, 100), [acquired(20, 29, 1)]);
    assert_eq!(group.fetch(BOB, 100), []);
    group.effects.clear();
    group.finish(ALICE, 5, 6, &[RELEASE]);
    assert!(group.effects.contains(&Effect::Wake));
    assert_eq!(group.fetch(BOB, 100), [acquired(5, 6, 2)]);
}

/// A long log, and a backoff for released records.
fn with_backoff(config: &Config) -> Fixture {
    Fixture {
        log_end: 30_000,
        ..Fixture::new(Config {
            redelivery_backoff: Duration::from_secs(60),
            ..config.clone()
        })
    }
}

/// Acknowledges records until there are no more. Returns the last stored state.
fn consume(group: &mut Fixture, acknowledge_type: impl Fn(Offset) -> i8) -> PartitionState {
    let mut state = PartitionState::default();
    loop {
        let delivered = group.fetch(ALICE, 1_000);
        if delivered.is_empty() {
            return state;
        }
        for range in delivered {
            let (first, last) = (range.first_offset, range.last_offset);
            let types: Vec<i8> = (first..=last).map(&acknowledge_type).collect();
            group.acknowledge(ALICE, first, last, &types);
        }
        state = group.write(ErrorCode::None);
    }
}

#[test]
fn a_delayed_record_does_not_stop_the_others() {
    for key_order in [false, true] {
        let mut group = with_backoff(&Config {
            key_order,
            ..Config::default()
        });
        group.log_end = 15_000;
        // With the order of keys, all even offsets from 1,000 on wait for the first record.
        let state = consume(&mut group, |offset| match offset {
            0 => RELEASE,
            _ if offset % 3 == 0 => REJECT,
            _ => ACCEPT,
        });
        let finished = if key_order { 7_999 } else { 14_999 };
        assert_eq!(group.partition.progress().finished, finished);
        assert!(key_order || state.batches.len() == 2, "finished records merge");
    }
}

#[test]
fn records_that_wait_for_their_dead_letters_do_not_stop_the_others() {
    let mut group = with_backoff(&Config {
        dead_letters_enabled: true,
        ..Config::default()
    });
    consume(
        &mut group,
        |offset| if offset % 10 == 0 { REJECT } else { ACCEPT },
    );
    assert_eq!(group.partition.progress().finished, 27_000);
}

#[test]
fn the_stored_state_stays_within_the_limit_of_the_coordinator() {
    let mut group = with_backoff(&Config::default());
    let state = consume(
        &mut group,
        |offset| if offset % 2 == 0 { RELEASE } else { ACCEPT },
    );
    assert_eq!(state.batches.len(), 19_999);
    // Records whose delay has ended need locks again.
    group.pass(Duration::from_secs(60));
    for _ in 0..5 {
        group.fetch(BOB, 500);
    }
    assert_eq!(group.partition.progress().acquired, 2_000);
}

#[test]
fn a_stored_state_without_available_records_does_not_stop_delivery() {
    let batches = vec![
        batch(5, 9, DeliveryState::Acknowledged, 1),
        batch(10, 14, DeliveryState::Archived, 5),
    ];
    let mut group = Fixture::load(Config::default(), 5, batches);
    assert_eq!(group.partition.progress().start_offset, 15);
    assert_eq!(group.fetch(ALICE, 5), [acquired(15, 19, 1)]);
}

#[test]
fn holes_in_the_stored_state_are_records_to_deliver() {
    let batches = vec![
        batch(5, 9, DeliveryState::Acknowledged, 1),
        batch(12, 14, DeliveryState::Available, 2),
    ];
    let mut group = Fixture::load(Config::default(), 2, batches);
    let expected = [
        acquired(2, 4, 1),
        acquired(10, 11, 1),
        acquired(12, 14, 3),
        acquired(15, 16, 1),
    ];
    assert_eq!(group.fetch(ALICE, 10), expected);
}

#[test]
fn the_start_offset_passes_what_a_fetch_does_not_find() {
    let batches = vec![batch(2, 9, DeliveryState::Available, 1)];
    let mut group = Fixture::load(Config::default(), 2, batches);
    assert_eq!(
        group.partition.begin_fetch(100, 500).map(|plan| plan.offset),
        Some(2)
    );
    let read = |base_offset, last_offset, content| FetchedBatch {
        base_offset,
        last_offset,
        content,
    };
    // Compaction has removed all before 7, and the batch from 20 to 29 belongs to an aborted transaction.
    let batches = [
        read(7, 9, BatchContent::Records),
        read(12, 19, BatchContent::Records),
        read(20, 29, BatchContent::Hidden),
    ];
    let delivered = group.fetch_batches(ALICE, 100, &batches);
    assert_eq!(delivered, [acquired(7, 9, 2), acquired(12, 19, 1)]);
    assert_eq!(group.partition.progress().start_offset, 7);
    let request = AcknowledgeRequest {
        session: ALICE,
        is_renew: false,
        batches: [(7, 9), (12, 19)]
            .map(|(first_offset, last_offset)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![ACCEPT],
            })
            .to_vec(),
    };
    group
        .partition
        .acknowledge(group.now, RequestId(1), &request, &mut group.effects);
    assert_eq!(group.write(ErrorCode::None).start_offset, Some(30));
    assert!(group.partition.is_idle());
}

#[test]
fn a_new_start_offset_is_stored_before_the_first_delivery() {
    let log = LogOffsets { start: 40, end: 100 };
    let (now, mut effects) = (Mono(1), Vec::new());
    let partition = SharePartition::load(
        now,
        Config::default(),
        &PartitionState::default(),
        log,
        &mut effects,
    );
    let mut partition = partition.expect("a valid state");
    assert_eq!(effects, [Effect::WriteNeeded]);
    assert_eq!(partition.begin_fetch(100, 500), None);
    let state = partition.begin_write().expect("a write");
    assert_eq!((state.start_offset, state.version), (Some(40), 1));
    effects.clear();
    partition.written(now, ErrorCode::None, &mut effects);
    assert_eq!(effects, [Effect::Wake]);
    assert_eq!(partition.begin_fetch(100, 500).map(|plan| plan.offset), Some(40));
}

#[test]
fn deleted_records_are_forgotten() {
    let mut group = Fixture::new(Config::default());
    group.fetch(ALICE, 20);
    group.partition.log_start_moved(group.now, 15, &mut group.effects);
    // Acknowledgements of deleted records have no effect and no error.
    let id = group.acknowledge(ALICE, 0, 9, &[ACCEPT]);
    assert_eq!(group.reply(id), Some(ErrorCode::None));
    assert_eq!(group.finish(ALICE, 10, 19, &[ACCEPT]).start_offset, Some(20));
    group.partition.log_start_moved(group.now, 50, &mut group.effects);
    assert_eq!(group.fetch(ALICE, 5), [acquired(50, 54, 1)]);
}

#[test]
fn one_bad_record_is_archived_alone() {
    const BAD: Offset = 123;
    let mut group = Fixture::new(Config::default());
    let mut accepted = BTreeSet::new();
    while group.partition.progress().start_offset < group.log_end {
        let delivered = group.fetch(ALICE, 500);
        assert!(!delivered.is_empty(), "{:?}", group.partition.progress());
        let offsets = delivered
            .iter()
            .flat_map(|range| range.first_offset..=range.last_offset);
        let offsets: Vec<Offset> = offsets.collect();
        if offsets.contains(&BAD) {
            // The consumer crashes.
            group
                .partition
                .end_session(group.now, ALICE, SessionEnd::Consumer, &mut group.effects);
            continue;
        }
        for range in delivered {
            group.finish(ALICE, range.first_offset, range.last_offset, &[ACCEPT]);
        }
        accepted.extend(offsets);
    }
    let archived: Vec<Offset> = (0..group.log_end)
        .filter(|offset| !accepted.contains(offset))
        .collect();
    assert_eq!(archived, [BAD]);
}

#[test]
fn released_records_wait_longer_each_time() {
    let config = Config {
        redelivery_backoff: Duration::from_secs(1),
        redelivery_backoff_max: Duration::from_secs(3),
        ..Config::default()
    };
    let mut group = Fixture::new(config.clone());
    group.fetch(ALICE, 1);
    for (deliveries, seconds) in [(2, 1), (3, 2), (4, 3)] {
        group.finish(ALICE, 0, 0, &[RELEASE]);
        assert_eq!(
            group.partition.next_deadline(),
            Some(group.now + Duration::from_secs(seconds))
        );
        group.pass(Duration::from_secs(seconds) - Duration::from_nanos(1));
        assert_eq!(
            group.fetch(BOB, 1).first().map(|range| range.delivery_count),
            Some(1),
            "another record"
        );
        group.pass(Duration::from_nanos(1));
        assert_eq!(group.fetch(ALICE, 1), [acquired(0, 0, deliveries)]);
    }
}

#[test]
fn dead_letters_are_copied_after_they_are_stored() {
    let config = Config {
        dead_letters_enabled: true,
        delivery_count_limit: 2,
        ..Config::default()
    };
    let mut group = Fixture::new(config.clone());
    group.fetch(ALICE, 10);
    group
        .partition
        .end_session(group.now, ALICE, SessionEnd::Consumer, &mut group.effects);
    group.fetch(ALICE, 9);
    group.acknowledge(ALICE, 0, 2, &[REJECT]);
    group.pass(Duration::from_secs(30));
    let copies = |effects: &[Effect]| -> Vec<(Offset, Offset, DeadLetterReason)> {
        let letters = effects.iter().filter_map(|effect| match effect {
            Effect::CopyDeadLetters(letters) => Some(letters),
            _ => None,
        });
        letters
            .flatten()
            .map(|letters| (letters.first_offset, letters.last_offset, letters.reason))
            .collect()
    };
    assert_eq!(copies(&group.effects), []);
    let state = group.write(ErrorCode::None);
    assert_eq!(
        state.batches,
        [
            batch(0, 8, DeliveryState::Archiving, 2),
            batch(9, 9, DeliveryState::Available, 1)
        ]
    );
    let expected = [
        (0, 2, DeadLetterReason::Rejected),
        (3, 8, DeadLetterReason::DeliveryCountLimit),
    ];
    assert_eq!(copies(&group.effects), expected);
    // The next leader copies what is not reported as done.
    group
        .partition
        .dead_letters_done(group.now, 0, 2, &mut group.effects);
    let mut next = group.fail_over(config);
    assert_eq!(
        copies(&next.effects),
        [(3, 8, DeadLetterReason::DeliveryCountLimit)]
    );
    next.partition
        .dead_letters_done(next.now, 3, 8, &mut next.effects);
    assert_eq!(next.partition.progress().start_offset, 9);
}

#[test]
fn records_with_the_same_key_stay_in_order() {
    let config = Config {
        key_order: true,
        ..Config::default()
    };
    let mut group = Fixture::new(config.clone());
    // One member gets several records with a key at once. Nobody else gets later ones.
    assert_eq!(group.fetch(ALICE, 3), [acquired(0, 2, 1)]);
    assert_eq!(group.fetch(BOB, 10), []);
    // A released record is delivered again only after the member has finished the later ones that it holds.
    group.finish(ALICE, 0, 0, &[RELEASE]);
    assert_eq!(group.fetch(BOB, 10), []);
    group.finish(ALICE, 2, 2, &[ACCEPT]);
    assert_eq!(group.fetch(BOB, 2), [acquired(0, 0, 2), acquired(4, 4, 1)]);
    group.finish(ALICE, 1, 1, &[ACCEPT]);
    assert_eq!(group.fetch(ALICE, 2), [acquired(3, 3, 1), acquired(5, 5, 1)]);
    // An expired lock releases the records in their order.
    group.pass(Duration::from_secs(30));
    assert_eq!(group.fetch(BOB, 1), [acquired(0, 0, 3)]);
    assert_eq!(
        group.fetch(ALICE, 3),
        [acquired(3, 3, 2), acquired(5, 5, 2), acquired(7, 7, 1)]
    );
    // The next leader has to read the keys again.
    group.acknowledge(ALICE, 5, 5, &[ACCEPT]);
    let mut next = group.fail_over(config);
    assert_eq!(next.fetch(ALICE, 1).len(), 1);
}

/// The first and last offset of the next read, and where it needs keys.
fn next_read(group: &mut Fixture, records_max: u32) -> (Offset, Offset, Option<Offset>) {
    let plan = group.partition.begin_fetch(group.log_end, records_max);
    let plan = plan.expect("a fetch");
    group.partition.cancel_fetch(group.now, &mut group.effects);
    (plan.offset, plan.last_offset, plan.keys_from)
}

#[test]
fn a_read_ends_with_the_last_record_that_the_member_can_get() {
    let mut group = Fixture::new(Config::default());
    assert_eq!(next_read(&mut group, 1), (0, 0, None));
    assert_eq!(next_read(&mut group, 5_000), (0, 1_999, None), "record locks");
    group.fetch(ALICE, 500);
    group.finish(ALICE, 0, 9, &[RELEASE]);
    group.finish(ALICE, 20, 29, &[RELEASE]);
    assert_eq!(next_read(&mut group, 15), (0, 24, None));
    assert_eq!(next_read(&mut group, 500), (0, 29, None), "a long gap follows");
    let mut group = Fixture::load(
        Config::default(),
        0,
        vec![batch(0, 99, DeliveryState::Available, 4)],
    );
    assert_eq!(next_read(&mut group, 500), (0, 0, None), "the last delivery");
}

#[test]
fn the_keys_of_a_batch_are_needed_once() {
    let mut group = Fixture::new(Config {
        key_order: true,
        ..Config::default()
    });
    assert_eq!(next_read(&mut group, 1), (0, 0, Some(0)));
    for offset in 0..9 {
        assert_eq!(group.fetch(ALICE, 1), [acquired(offset, offset, 1)]);
        group.finish(ALICE, offset, offset, &[ACCEPT]);
        assert_eq!(next_read(&mut group, 1), (offset + 1, offset + 1, Some(10)));
    }
}

#[test]
fn a_huge_batch_is_divided() {
    let mut group = Fixture::new(Config::default());
    let request = AcquireRequest {
        session: ALICE,
        mode: AcquireMode::BatchOptimized,
        records_max: 500,
        batch_size: 500,
    };
    let huge = FetchedBatch {
        base_offset: 0,
        last_offset: 99_999,
        content: BatchContent::Records,
    };
    assert!(group.partition.begin_fetch(100_000, 500).is_some());
    let delivered = group
        .partition
        .acquire(group.now, &request, &[huge], &mut group.effects);
    assert_eq!(delivered, [acquired(0, 9_999, 1)]);
    // The coordinator limits the number of batches in a state.
    let state = group.finish(ALICE, 0, 9_999, &[RELEASE, ACCEPT].repeat(5_000));
    assert_eq!(state.batches.len(), 10_000);
}

#[test]
fn stored_states_must_be_in_order() {
    for batches in [
        vec![
            batch(5, 9, DeliveryState::Available, 1),
            batch(9, 12, DeliveryState::Available, 1),
        ],
        vec![batch(5, 4, DeliveryState::Available, 1)],
        vec![batch(-1, 4, DeliveryState::Available, 1)],
        vec![batch(0, Offset::MAX, DeliveryState::Available, 1)],
    ] {
        let state = PartitionState {
            start_offset: Some(0),
            batches,
            ..PartitionState::default()
        };
        let log = LogOffsets { start: 0, end: 100 };
        assert!(SharePartition::load(Mono(1), Config::default(), &state, log, &mut Vec::new()).is_err());
    }
}

#[test]
fn a_cancelled_fetch_wakes_those_that_wait_for_it_once() {
    let mut group = Fixture::new(Config::default());
    assert!(group.partition.begin_fetch(100, 500).is_some());
    assert_eq!(group.partition.begin_fetch(100, 500), None);
    let has_changed = group.partition.cancel_fetch(group.now, &mut group.effects);
    assert_eq!((has_changed, &*group.effects), (false, &[Effect::Wake][..]));
    // The first request waits for more records. The second one does not wake it when it gives up, too.
    group.effects.clear();
    assert!(group.partition.begin_fetch(100, 500).is_some());
    group.partition.cancel_fetch(group.now, &mut group.effects);
    assert_eq!(group.effects, []);
    // Records that were released during a fetch are reported at its end.
    group.fetch(ALICE, 10);
    assert!(group.partition.begin_fetch(100, 500).is_some());
    group
        .partition
        .end_session(group.now, ALICE, SessionEnd::Consumer, &mut group.effects);
    assert!(group.partition.cancel_fetch(group.now, &mut group.effects));
}

#[test]
fn a_deleted_record_keeps_its_dead_letter_across_a_leader_change() {
    let config = Config {
        dead_letters_enabled: true,
        ..Config::default()
    };
    let mut group = Fixture::new(config.clone());
    group.fetch(ALICE, 10);
    group.finish(ALICE, 3, 3, &[REJECT]);
    group.partition.log_start_moved(group.now, 50, &mut group.effects);
    let state = group.write(ErrorCode::None);
    let (log, mut effects) = (LogOffsets { start: 70, end: 100 }, Vec::new());
    let mut next = SharePartition::load(group.now, config, &state, log, &mut effects).expect("a valid state");
    let is_copy =
        |effect: &Effect| matches!(effect, Effect::CopyDeadLetters(all) if all[0].first_offset == 3);
    assert!(effects.iter().any(is_copy), "{effects:?}");
    assert_eq!(next.begin_fetch(100, 10).map(|plan| plan.offset), Some(70));
    next.dead_letters_done(group.now, 3, 3, &mut effects);
    assert_eq!(next.progress().start_offset, 70);
}

#[test]
fn an_unreadable_batch_is_delivered_without_an_order() {
    let mut group = Fixture::new(Config {
        key_order: true,
        ..Config::default()
    });
    let unreadable = FetchedBatch {
        base_offset: 0,
        last_offset: 9,
        content: BatchContent::Unreadable,
    };
    assert!(group.partition.begin_fetch(group.log_end, 4).is_some());
    assert_eq!(group.fetch_batches(ALICE, 4, &[unreadable]), [acquired(0, 3, 1)]);
    assert_eq!(group.fetch(BOB, 8), [acquired(4, 11, 1)]);
}

#[test]
fn a_held_record_gets_its_dead_letter_after_it_was_deleted() {
    let mut group = Fixture::new(Config {
        dead_letters_enabled: true,
        ..Config::default()
    });
    group.fetch(ALICE, 3);
    group.partition.log_start_moved(group.now, 50, &mut group.effects);
    group.finish(ALICE, 0, 2, &[RELEASE, REJECT, ACCEPT]);
    let is_copy =
        |effect: &Effect| matches!(effect, Effect::CopyDeadLetters(all) if all[0].first_offset == 1);
    assert!(group.effects.iter().any(is_copy), "{:?}", group.effects);
    group.partition.log_start_moved(group.now, 50, &mut group.effects);
    assert_eq!(group.fetch(BOB, 5), [acquired(50, 54, 1)]);
    group
        .partition
        .dead_letters_done(group.now, 1, 1, &mut group.effects);
    assert_eq!(group.partition.progress().start_offset, 50);
}

#[test]
fn dead_letters_beyond_the_end_of_the_log_are_counted_once() {
    let stored = PartitionState {
        batches: vec![
            batch(998, 1_002, DeliveryState::Archiving, 1),
            batch(1_003, 1_009, DeliveryState::Acknowledged, 1),
        ],
        ..PartitionState::default()
    };
    assert_eq!(stored.dead_letters_from(1_000), 3);
    let config = Config {
        dead_letters_enabled: true,
        ..Config::default()
    };
    let mut fixture = Fixture::load(config, 998, stored.batches);
    let written = fixture.partition.begin_write().expect("a changed state");
    assert_eq!(
        (written.dead_letters_from(0), written.dead_letters_from(1_000)),
        (2, 0)
    );
}
