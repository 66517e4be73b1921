//! Rules F1-F6: how a follower handles replies.

use super::*;

fn following(runs: &[(i32, usize)]) -> Bench {
    let mut bench = Bench::new(ToyLog::of(runs));
    bench.follow(B2, 5);
    bench
}

fn reply(fetch_offset: Offset, body: ReplyBody) -> FetchReply {
    FetchReply {
        leader_epoch: LeaderEpoch(5),
        fetch_offset,
        high_watermark: 0,
        log_start: 0,
        body,
    }
}

fn records(base_offset: Offset, first: i32, last: i32) -> ReplyBody {
    ReplyBody::Records(FetchedRecords {
        base_offset,
        first_epoch: LeaderEpoch(first),
        last_epoch: LeaderEpoch(last),
    })
}

fn diverging(asked: i32, epoch: i32, end_offset: Offset) -> ReplyBody {
    ReplyBody::Diverging {
        last_fetched_epoch: LeaderEpoch(asked),
        end: EpochEnd {
            epoch: LeaderEpoch(epoch),
            end_offset,
        },
    }
}

fn retries(effects: &[Effect]) -> bool {
    effects
        .iter()
        .any(|effect| matches!(effect, Effect::RetryFetch { .. }))
}

#[test]
fn f1_replies_to_another_log_state_are_dropped() {
    let mut bench = following(&[(1, 4)]);
    let mut other_epoch = reply(4, records(4, 1, 1));
    other_epoch.leader_epoch = LeaderEpoch(4);
    for stale in [
        other_epoch,
        reply(3, records(3, 1, 1)),
        reply(3, ReplyBody::Empty),
        reply(4, diverging(2, 0, 0)),
        reply(5, diverging(1, 0, 0)),
        reply(3, ReplyBody::Error(ErrorCode::OffsetOutOfRange)),
    ] {
        assert_eq!(bench.step(Event::FetchReply(stale)), [], "{stale:?}");
    }
    // No reply matches while an append is in progress.
    assert_eq!(
        bench.step(Event::FetchReply(reply(4, records(4, 1, 5)))),
        [Effect::AppendRecords { base_offset: 4 }]
    );
    assert_eq!(bench.step(Event::FetchReply(reply(4, diverging(1, 0, 0)))), []);
    assert_eq!(bench.replica.fetch_position(), None);
}

#[test]
fn f1_a_follower_fetches_again_if_its_files_have_another_last_epoch() {
    let mut bench = following(&[(1, 4), (2, 0)]);
    bench.log = ToyLog::of(&[(1, 4)]);
    let stale = reply(4, diverging(2, 1, 4));
    let effects = bench.step(Event::FetchReply(stale));
    assert!(
        matches!(
            effects[..],
            [Effect::SendPosition { restart: true, position, .. }] if position.last_fetched_epoch == LeaderEpoch(1)
        ),
        "{effects:?}"
    );
    assert_eq!(bench.step(Event::FetchReply(stale)), []);
}

#[test]
fn the_follower_acknowledges_the_append_and_then_the_fsync() {
    let mut bench = following(&[(1, 4)]);
    let mut pushed = reply(4, records(4, 5, 5));
    pushed.high_watermark = 9;
    bench.step(Event::FetchReply(pushed));
    bench.log.append(LeaderEpoch(5), 0);
    bench.log.append(LeaderEpoch(5), 0);
    let effects = bench.step(Event::LogMutated);
    let mut position = FetchPosition {
        leader_epoch: LeaderEpoch(5),
        fetch_offset: 6,
        last_fetched_epoch: LeaderEpoch(5),
        durable_offset: 4,
        log_start: 0,
    };
    let send = |position| Effect::SendPosition {
        leader: B2,
        position,
        restart: false,
    };
    // F4: the leader's high watermark applies up to the follower's log end.
    assert_eq!(
        effects,
        [
            Effect::HighWatermarkAdvanced { high_watermark: 6 },
            send(position)
        ]
    );
    position.durable_offset = 6;
    assert_eq!(bench.flush(), [send(position)]);
    assert_eq!(bench.flush(), [], "nothing has changed");
}

#[test]
fn f2_the_follower_truncates_by_epoch_and_fetches_again() {
    let mut bench = following(&[(0, 8), (1, 4), (3, 5)]);
    let effects = bench.step(Event::FetchReply(reply(17, diverging(3, 2, 20))));
    assert_eq!(effects, [Effect::TruncateTo { to: 12 }]);
    bench.log.truncate(12);
    let effects = bench.step(Event::LogMutated);
    assert!(
        matches!(
            effects[..],
            [Effect::SendPosition { restart: true, position, .. }]
                if position.last_fetched_epoch == LeaderEpoch(1) && position.fetch_offset == 12
        ),
        "{effects:?}"
    );
    let effects = bench.step(Event::FetchReply(reply(12, diverging(1, 0, 10))));
    assert_eq!(effects, [Effect::TruncateTo { to: 8 }]);
}

#[test]
fn f2_an_epoch_without_records_is_also_dropped_kafka_10706() {
    let mut bench = following(&[(1, 4), (2, 0)]);
    let effects = bench.step(Event::FetchReply(reply(4, diverging(2, 1, 4))));
    assert_eq!(effects, [Effect::TruncateTo { to: 4 }]);
    bench.log.truncate(4);
    assert_eq!(bench.log.epochs.len(), 1);
}

#[test]
fn f3_damaged_records_are_fetched_again_and_the_third_time_raises_an_alarm() {
    let mut bench = following(&[(1, 4)]);
    for times in 1..=3 {
        let effects = bench.step(Event::FetchReply(reply(4, ReplyBody::Corrupt)));
        assert!(retries(&effects));
        let alarm = Alarm::LeaderSuspect { leader: B2, times };
        assert_eq!(effects.contains(&Effect::Raise { alarm }), times == 3);
    }
    let effects = bench.step(Event::FetchReply(reply(4, records(3, 5, 5))));
    assert!(retries(&effects), "the base offset is before the log end");
}

#[test]
fn e5_batches_with_invalid_epochs_are_not_appended() {
    let mut bench = following(&[(3, 4)]);
    for (first, last) in [(2, 5), (5, 6), (6, 6), (5, 4)] {
        let effects = bench.step(Event::FetchReply(reply(4, records(4, first, last))));
        assert!(retries(&effects), "{first}..{last}");
        assert!(
            effects.iter().any(|e| matches!(
                e,
                Effect::Raise {
                    alarm: Alarm::EpochOutOfOrder { .. }
                }
            )),
            "{first}..{last}"
        );
    }
    assert!(!retries(
        &bench.step(Event::FetchReply(reply(4, records(4, 3, 5))))
    ));
}

#[test]
fn f4_only_an_unclean_election_allows_truncation_below_the_high_watermark() {
    for (unclean, cut) in [(None, false), (Some(1), false), (Some(2), false), (Some(3), true)] {
        let mut bench = following(&[(1, 4), (2, 2)]);
        bench.apply(|p| {
            p.unclean_epoch = unclean.map(LeaderEpoch);
            p.isr = vec![B2];
        });
        let mut heartbeat = reply(6, ReplyBody::Empty);
        heartbeat.high_watermark = 5;
        bench.step(Event::FetchReply(heartbeat));
        assert_eq!(bench.hw(), 5);
        let effects = bench.step(Event::FetchReply(reply(6, diverging(2, 1, 4))));
        if cut {
            assert_eq!(effects, [Effect::TruncateTo { to: 4 }]);
            bench.log.truncate(4);
            bench.step(Event::LogMutated);
            assert_eq!(bench.hw(), 4);
        } else {
            assert!(quarantined(&effects));
            assert!(effects.contains(&Effect::StopFetching));
            assert_eq!(bench.replica.role(), RoleKind::Quarantined);
        }
    }
}

#[test]
fn f4_the_high_watermark_follows_a_truncation_that_removes_more() {
    let mut bench = following(&[(1, 4), (2, 2)]);
    bench.apply(|p| {
        p.unclean_epoch = Some(LeaderEpoch(3));
        p.isr = vec![B2];
    });
    let mut heartbeat = reply(6, ReplyBody::Empty);
    heartbeat.high_watermark = 5;
    bench.step(Event::FetchReply(heartbeat));
    let effects = bench.step(Event::FetchReply(reply(6, diverging(2, 1, 4))));
    assert_eq!(effects, [Effect::TruncateTo { to: 4 }]);
    bench.log.truncate(2);
    bench.step(Event::LogMutated);
    assert_eq!(bench.hw(), 2);
}

#[test]
fn f2_a_log_that_starts_after_the_point_of_divergence_restarts_there() {
    let mut bench = following(&[(1, 4), (2, 2)]);
    let mut heartbeat = reply(6, ReplyBody::Empty);
    heartbeat.high_watermark = 5;
    bench.step(Event::FetchReply(heartbeat));
    bench.log.advance_start(5);
    bench.apply(|p| {
        p.unclean_epoch = Some(LeaderEpoch(3));
        p.isr = vec![B2];
    });
    let effects = bench.step(Event::FetchReply(reply(6, diverging(2, 1, 4))));
    assert_eq!(effects, [Effect::TruncateTo { to: 4 }]);
    bench.log.truncate(4);
    bench.step(Event::LogMutated);
    let position = bench.replica.fetch_position().map(|(_, position)| position);
    assert_eq!(
        position.map(|p| (p.fetch_offset, p.last_fetched_epoch)),
        Some((4, LeaderEpoch::NONE))
    );
    assert_eq!(bench.hw(), 4);
}

#[test]
fn f5_a_log_that_ends_at_the_leaders_log_start_restarts_there() {
    for start in [4, 100] {
        let mut bench = following(&[(1, 4)]);
        let mut refused = reply(4, ReplyBody::Error(ErrorCode::OffsetOutOfRange));
        refused.log_start = start;
        assert_eq!(
            bench.step(Event::FetchReply(refused)),
            [Effect::RestartAt { start }]
        );
        bench.log.restart(start);
        let effects = bench.step(Event::LogMutated);
        assert_eq!(bench.hw(), start);
        assert!(matches!(
            effects[..],
            [_, Effect::SendPosition { restart: true, .. }]
        ));
    }
}

#[test]
fn f5_a_longer_log_that_the_leader_cannot_compare_is_kept_and_the_replica_stops() {
    let mut bench = following(&[(1, 4)]);
    let effects = bench.step(Event::FetchReply(reply(
        4,
        ReplyBody::Error(ErrorCode::OffsetOutOfRange),
    )));
    assert!(quarantined(&effects));
}

#[test]
fn other_errors_are_retried() {
    let mut bench = following(&[(1, 4)]);
    let error = ErrorCode::UnknownLeaderEpoch;
    let effects = bench.step(Event::FetchReply(reply(4, ReplyBody::Error(error))));
    assert_eq!(effects, [Effect::RetryFetch { error }]);
    assert!(
        bench
            .replica
            .fetch_position()
            .is_some_and(|(leader, _)| leader == B2)
    );
}

#[test]
fn the_follower_adopts_the_leaders_log_start_up_to_its_high_watermark() {
    let mut bench = following(&[(1, 4)]);
    let mut heartbeat = reply(4, ReplyBody::Empty);
    heartbeat.high_watermark = 2;
    heartbeat.log_start = 3;
    let effects = bench.step(Event::FetchReply(heartbeat));
    assert!(effects.contains(&Effect::AdvanceLogStart { to: 2 }));
}

/// Copies a log from `B2` and then from `B3`. Returns whether the copy restarts with the second leader.
fn restarts_with_new_leader(tune: impl FnOnce(&mut PartitionState), rules: Rules) -> bool {
    let mut bench = Bench::with(ToyLog::default(), rules, |_| {});
    bench.partition.isr = vec![B2, B3];
    bench.partition.is_compacted = true;
    bench.follow(B2, 5);
    bench.append(5, 3);
    let restarts = |effects: &[Effect]| effects.contains(&Effect::RestartAt { start: 0 });
    let effects = bench.follow(B2, 6);
    assert!(!restarts(&effects), "the same leader: {effects:?}");
    tune(&mut bench.partition);
    let effects = bench.follow(B3, 7);
    restarts(&effects)
}

#[test]
fn f6_an_incomplete_copy_of_a_compacted_log_restarts_with_a_new_leader() {
    assert!(restarts_with_new_leader(|_| {}, Rules::default()));
    assert!(!restarts_with_new_leader(
        |p| p.is_compacted = false,
        Rules::default()
    ));
    assert!(
        !restarts_with_new_leader(|p| p.isr = vec![ME, B2, B3], Rules::default()),
        "complete"
    );
    assert!(!restarts_with_new_leader(
        |_| {},
        Rules::without("copy_from_one_leader").unwrap()
    ));
}

#[test]
fn f6_a_log_that_may_be_the_only_copy_neither_restarts_nor_continues() {
    let mut bench = Bench::new(ToyLog::default());
    bench.partition.isr = vec![B2, B3];
    (bench.partition.is_compacted, bench.partition.may_be_only_copy) = (true, true);
    bench.follow(B2, 5);
    bench.append(5, 3);
    let acts = |effect: &Effect| matches!(effect, Effect::RestartAt { .. } | Effect::SendPosition { .. });
    assert!(bench.follow(B2, 6).iter().any(acts), "the same leader");
    let effects = bench.follow(B3, 7);
    let alarm = Effect::Raise {
        alarm: Alarm::CopyPaused,
    };
    assert!(
        effects.contains(&alarm) && !effects.iter().any(acts),
        "{effects:?}"
    );
    assert_eq!(bench.follow(B3, 8), []);
    assert_eq!(bench.replica.role(), RoleKind::Idle, "it can still be elected");
    bench.partition.may_be_only_copy = false;
    assert!(bench.follow(B3, 9).contains(&Effect::RestartAt { start: 0 }));
}

#[test]
fn f6_a_copy_from_before_a_restart_or_removal_restarts() {
    let started_empty = |bench: &mut Bench| {
        bench.partition.isr = vec![B2, B3];
        bench.partition.started_empty = vec![ME];
        bench.partition.is_compacted = true;
    };
    let restart = Effect::RestartAt { start: 0 };
    let mut bench = Bench::new(ToyLog::of(&[(1, 4)]));
    started_empty(&mut bench);
    assert_eq!(
        bench.follow(B2, 5),
        std::slice::from_ref(&restart),
        "it is unknown which leader the records came from"
    );
    bench.log.restart(0);
    let effects = bench.step(Event::LogMutated);
    assert!(matches!(
        effects[..],
        [Effect::SendPosition { restart: true, .. }]
    ));
    bench.append(5, 3);
    // The partition record that removed this replica was skipped.
    bench.partition.partition_epoch = PartitionEpoch(bench.partition.partition_epoch.get() + 1);
    assert!(bench.follow(B2, 7).contains(&restart));
}
