//! Rule F7, and empty followers that begin at the end of the log in the object store.

use super::*;

fn fetch_from(log_start: Offset, epoch: i32) -> Event {
    let fetch = fetch(B2, epoch, 1, 4, 4);
    let position = FetchPosition {
        log_start,
        ..fetch.position
    };
    Event::FollowerFetch(FollowerFetch { position, ..fetch })
}

fn leading(remote_end: RemoteEnd) -> Bench {
    let mut log = ToyLog::of(&[(1, 4)]);
    log.remote_end = Some(remote_end);
    let mut bench = Bench::new(log);
    bench.lead(2, &[ME]);
    bench
}

#[test]
fn f7_a_follower_needs_the_records_that_only_the_leader_has() {
    let mut bench = leading(RemoteEnd::Known(2));
    let effects = bench.step(fetch_from(3, 2));
    assert_eq!(refusal(&effects), Some(ErrorCode::OffsetMovedToTieredStorage));
    assert_eq!(proposed_ids(&effects), None);
    let effects = bench.step(fetch_from(2, 2));
    assert_eq!(refusal(&effects), None);
    assert_eq!(proposed_ids(&effects), Some(vec![ME, B2]));
}

#[test]
fn f7_a_new_follower_waits_until_the_leader_knows_the_object_store() {
    let mut bench = leading(RemoteEnd::Unknown);
    bench.apply(|p| p.started_empty = vec![B2]);
    let effects = bench.step(fetch_from(3, 2));
    assert_eq!((refusal(&effects), proposed_ids(&effects)), (None, None));
    bench.log.remote_end = Some(RemoteEnd::Known(3));
    assert_eq!(proposed_ids(&bench.step(Event::Tick)), Some(vec![ME, B2]));
}

#[test]
fn f7_a_former_member_of_the_isr_does_not_wait_for_the_object_store() {
    let mut bench = leading(RemoteEnd::Unknown);
    assert_eq!(proposed_ids(&bench.step(fetch_from(3, 2))), Some(vec![ME, B2]));
}

#[test]
fn a_follower_of_an_empty_partition_does_not_wait_for_the_object_store() {
    for isr in [vec![ME, B2], vec![B2]] {
        let mut bench = Bench::new(ToyLog {
            remote_end: Some(RemoteEnd::Unknown),
            ..ToyLog::default()
        });
        bench.partition.isr = isr;
        let effects = bench.follow(B2, 5);
        assert!(matches!(effects.as_slice(), [Effect::SendPosition { .. }]));
    }
}

#[test]
fn f7_only_a_replica_that_may_not_lead_restarts() {
    let refused = FetchReply {
        leader_epoch: LeaderEpoch(5),
        fetch_offset: 4,
        high_watermark: 0,
        log_start: 0,
        body: ReplyBody::Error(ErrorCode::OffsetMovedToTieredStorage),
    };
    let mut bench = Bench::new(ToyLog::of(&[(1, 4)]));
    bench.follow(B2, 5);
    let retries = bench.step(Event::FetchReply(refused));
    assert!(matches!(retries.as_slice(), [Effect::RetryFetch { .. }]));
    bench.apply(|p| p.isr = vec![B2]);
    let effects = bench.step(Event::FetchReply(refused));
    assert_eq!(effects, [Effect::RestartAt { start: 0 }]);
}

#[test]
fn an_empty_follower_begins_at_the_end_of_the_log_in_the_object_store() {
    let log = ToyLog {
        remote_end: Some(RemoteEnd::Unknown),
        ..ToyLog::default()
    };
    let epoch = LeaderEpoch(5);
    for end in [None, Some(0), Some(7)] {
        let mut bench = Bench::new(log.clone());
        (bench.partition.isr, bench.partition.started_empty) = (vec![B2], vec![ME]);
        assert!(bench.follow(B2, 5).contains(&Effect::FindRemoteEnd { epoch }));
        assert_eq!(bench.replica.fetch_position(), None);
        let old = Event::RemoteEndFound {
            epoch: LeaderEpoch(4),
            end,
        };
        assert_eq!(bench.step(old), []);
        let effects = bench.step(Event::RemoteEndFound { epoch, end });
        if end != Some(7) {
            assert!(matches!(effects.as_slice(), [Effect::SendPosition { .. }]));
            continue;
        }
        assert_eq!(effects, [Effect::RestartAt { start: 7 }]);
        bench.log.restart(7);
        let effects = bench.step(Event::LogMutated);
        let position = bench.replica.fetch_position().unwrap().1;
        assert_eq!((position.fetch_offset, position.log_start), (7, 7));
        assert!(
            effects
                .iter()
                .any(|effect| matches!(effect, Effect::SendPosition { .. }))
        );
    }
}

#[test]
fn an_empty_follower_that_already_begins_at_the_remote_end_takes_the_producers_again() {
    let mut log = ToyLog {
        remote_end: Some(RemoteEnd::Unknown),
        ..ToyLog::default()
    };
    log.restart(7);
    let mut bench = Bench::new(log);
    (bench.partition.isr, bench.partition.started_empty) = (vec![B2], vec![ME]);
    bench.follow(B2, 5);
    let (epoch, end) = (LeaderEpoch(5), Some(7));
    assert_eq!(
        bench.step(Event::RemoteEndFound { epoch, end }),
        [Effect::RestartAt { start: 7 }]
    );
}

#[test]
fn a_follower_that_fell_behind_looks_for_the_producers_unless_it_may_lead() {
    let (epoch, start) = (LeaderEpoch(5), 9);
    let behind = Event::FetchReply(FetchReply {
        leader_epoch: epoch,
        fetch_offset: 4,
        high_watermark: 12,
        log_start: start,
        body: ReplyBody::Error(ErrorCode::OffsetOutOfRange),
    });
    let following = |isr| {
        let mut log = ToyLog::of(&[(1, 4)]);
        log.remote_end = Some(RemoteEnd::Unknown);
        let mut bench = Bench::new(log);
        bench.follow(B2, 5);
        bench.apply(|p| p.isr = isr);
        bench
    };
    let restart = [Effect::RestartAt { start }];
    assert_eq!(following(vec![ME, B2]).step(behind.clone()), restart);
    for end in [None, Some(start)] {
        let mut bench = following(vec![B2]);
        assert_eq!(
            bench.step(behind.clone()),
            [Effect::FindProducers { epoch, start }]
        );
        assert_eq!(bench.step(behind.clone()), []);
        assert_eq!(bench.replica.fetch_position(), None);
        assert_eq!(bench.step(Event::RemoteEndFound { epoch, end }), restart);
    }
}

/// A replica of a tiered partition that is elected uncleanly in epoch 5.
fn elected_uncleanly(mut log: ToyLog) -> Bench {
    log.remote_end = Some(RemoteEnd::Unknown);
    let mut bench = Bench::new(log);
    let epoch = LeaderEpoch(5);
    let effects = bench.apply(|p| {
        (p.leader, p.leader_epoch, p.isr) = (Some(ME), epoch, vec![ME]);
        (p.recovery_state, p.unclean_epoch) = (RecoveryState::Recovering, Some(epoch));
    });
    assert_eq!(effects, [Effect::FindRemoteEnd { epoch }]);
    bench
}

fn found(epoch: i32, end: Option<Offset>) -> Event {
    let epoch = LeaderEpoch(epoch);
    Event::RemoteEndFound { epoch, end }
}

#[test]
fn an_unclean_leader_serves_nothing_before_it_has_restarted_at_the_remote_end() {
    let epoch = LeaderEpoch(5);
    for log in [ToyLog::default(), ToyLog::of(&[(1, 4)]), ToyLog::of(&[(1, 9)])] {
        let mut bench = elected_uncleanly(log);
        assert_eq!(bench.replica.role(), RoleKind::LeaderPreparing);
        assert_eq!(
            refusal(&bench.fetch(B2, 5, 1, 4, 4)),
            Some(ErrorCode::NotLeaderOrFollower)
        );
        assert_eq!(bench.step(found(4, None)), []);
        assert_eq!(bench.step(found(5, Some(7))), [Effect::RestartAt { start: 7 }]);
        assert_eq!(bench.replica.restore_point_end(), None);
        bench.log.restart(7);
        let effects = bench.step(Event::LogMutated);
        assert_eq!(
            effects.last(),
            Some(&Effect::AssignEpochStart { epoch, offset: 7 })
        );
        bench.log.assign_epoch(epoch, 7);
        bench.step(Event::EpochStartPersisted { epoch });
        bench.step(Event::RecoveryDone { epoch });
        assert_eq!(bench.replica.latest_offset(&bench.at, None), Ok(7));
        for end in [4, 7] {
            assert_eq!(
                refusal(&bench.fetch(B2, 5, 1, end, end)),
                Some(ErrorCode::OffsetOutOfRange)
            );
        }
    }
}

#[test]
fn an_unclean_leader_keeps_a_log_that_continues_the_remote_part() {
    let mut bench = elected_uncleanly(ToyLog::of(&[(1, 4)]));
    let epoch = LeaderEpoch(5);
    assert_eq!(
        bench.step(found(5, None)),
        [Effect::AssignEpochStart { epoch, offset: 4 }]
    );
    assert_eq!(bench.step(found(5, Some(7))), []);
}

#[test]
fn a_leader_that_is_elected_again_before_it_has_recovered_asks_again() {
    let mut bench = elected_uncleanly(ToyLog::default());
    bench.step(found(5, Some(7)));
    let epoch = LeaderEpoch(6);
    bench.apply(|p| p.leader_epoch = epoch);
    bench.log.restart(7);
    assert_eq!(
        bench.step(Event::LogMutated).last(),
        Some(&Effect::FindRemoteEnd { epoch })
    );
}

#[test]
fn f7_a_member_that_has_skipped_records_copies_them_when_tiering_is_disabled() {
    for (min_isr, leaves) in [(1, true), (2, false)] {
        let mut bench = leading(RemoteEnd::Known(3));
        bench.apply(|p| (p.replicas, p.isr, p.min_isr) = (vec![ME, B2], vec![ME, B2], min_isr));
        assert_eq!(proposed_ids(&bench.step(fetch_from(3, 2))), None);
        (bench.log.remote_end, bench.log.was_tiered) = (None, true);
        assert_eq!(proposed_ids(&bench.step(Event::Tick)), leaves.then(|| vec![ME]));
        assert_eq!(
            refusal(&bench.step(fetch_from(3, 2))),
            None,
            "it may still be elected"
        );
        bench.apply(|p| p.isr = vec![ME]);
        let expected = leaves.then_some(ErrorCode::OffsetMovedToTieredStorage);
        assert_eq!(refusal(&bench.step(fetch_from(3, 2))), expected);
    }
}

#[test]
fn f7_no_member_copies_the_log_again_while_another_replica_is_out_of_sync() {
    let mut bench = leading(RemoteEnd::Known(3));
    bench.apply(|p| (p.isr, p.min_isr) = (vec![ME, B2], 1));
    (bench.log.remote_end, bench.log.was_tiered) = (None, true);
    assert_eq!(proposed_ids(&bench.step(fetch_from(3, 2))), None);
}

#[test]
fn f7_an_idle_follower_asks_until_the_leader_has_seen_it_leave_the_isr() {
    let mut log = ToyLog::default();
    log.restart(7);
    log.was_tiered = true;
    let mut bench = Bench::new(log);
    bench.follow(B2, 5);
    let effects = bench.apply(|p| p.isr = vec![B2]);
    assert!(matches!(
        effects[..],
        [Effect::SendPosition { restart: true, .. }]
    ));
    for (log_start, asks_again) in [(0, true), (7, false)] {
        let effects = bench.step(Event::FetchReply(FetchReply {
            leader_epoch: LeaderEpoch(5),
            fetch_offset: 7,
            high_watermark: 7,
            log_start,
            body: ReplyBody::Empty,
        }));
        let is_retry = |effect: &Effect| matches!(effect, Effect::RetryFetch { .. });
        assert_eq!(effects.iter().any(is_retry), asks_again);
    }
}
