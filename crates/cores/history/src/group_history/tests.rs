//! Groups whose offsets follow a function of the time, sampled every two seconds.

use strom_proto::v1::PartitionProgress;

use super::*;

fn key() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

fn sample(members: u32, epoch: i32, committed: Option<Offset>, end: Offset) -> GroupSample {
    GroupSample {
        members,
        epoch,
        partitions: vec![PartitionSample::new(key(), committed, Some(end))],
        ..GroupSample::default()
    }
}

fn after(seconds: i64, sample_at: impl Fn(i64) -> GroupSample) -> GroupProgress {
    let mut history = GroupHistory::default();
    for second in (0..=seconds).step_by(2) {
        history.record(
            Mono(second.unsigned_abs() * 1_000_000_000),
            vec![sample_at(second)],
        );
    }
    history.progress().next().unwrap()
}

/// 100 records are written per second.
fn reading(seconds: i64, committed: impl Fn(i64) -> Option<Offset>) -> PartitionProgress {
    after(seconds, |second| sample(1, 1, committed(second), 100 * second))
        .partitions
        .remove(0)
}

#[test]
fn a_group_that_keeps_up_has_no_delay_however_rarely_it_commits() {
    for interval in [6, 30, 60] {
        for seconds in 200..260 {
            let progress = reading(seconds, |second| Some(100 * (second - second % interval)));
            assert_eq!(
                (progress.delay_ms, progress.write_rate, progress.read_rate),
                (0, 100.0, 100.0)
            );
            assert!(
                Some(progress.stalled_ms) < progress.usual_stall_ms,
                "{progress:?}"
            );
        }
    }
}

#[test]
fn a_slow_group_has_a_delay_and_a_lower_rate() {
    let progress = reading(24, |second| Some(25 * (second - second % 6)));
    assert_eq!((progress.delay_ms, progress.read_rate), (16_000, 25.0));
}

#[test]
fn a_stall_begins_with_the_first_record_that_waits() {
    let stuck = reading(100, |second| Some(100 * second.min(20)));
    assert_eq!(
        (stuck.stalled_ms, stuck.usual_stall_ms, stuck.read_rate),
        (78_000, Some(2_000), 0.0)
    );
    let idle = after(100, |second| {
        sample(1, 1, Some(5), if second < 96 { 5 } else { 6 })
    });
    assert_eq!(idle.partitions[0].stalled_ms, 4_000);
    // A missing commit is a stall only in a group that commits in other partitions.
    assert_eq!(reading(10, |_| None).stalled_ms, 0);
    let partly = after(10, |second| {
        let mut sample = sample(1, 1, None, second);
        let other = TopicPartition::new("orders", 1);
        sample
            .partitions
            .push(PartitionSample::new(other, Some(0), Some(0)));
        sample
    });
    assert_eq!(partly.partitions[0].stalled_ms, 8_000);
    assert_eq!(after(10, |_| sample(1, 1, None, 5)).partitions[0].stalled_ms, 0);
}

#[test]
fn the_time_without_members_is_no_stall_of_the_next_ones() {
    let restarted = |second| sample(u32::from(!(10..100).contains(&second)), 1, Some(0), second);
    assert_eq!(after(50, restarted).empty_ms, Some(42_000));
    let progress = after(104, restarted);
    assert_eq!(
        (progress.empty_ms, progress.partitions[0].stalled_ms),
        (None, 4_000)
    );
}

#[test]
fn rebalances_are_counted_with_their_net_change() {
    let small = |second: i64| u16::try_from(second.min(10) / 2).unwrap();
    let growing = |second| sample(small(second).into(), small(second).into(), None, 0);
    let counts = |progress: GroupProgress| (progress.rebalances, progress.member_change);
    assert_eq!(
        [10, 40].map(|seconds| counts(after(seconds, growing))),
        [(5, 5), (0, 0)]
    );
    let flapping = |second| sample((1 + small(second) % 2).into(), small(second).into(), None, 0);
    assert_eq!(counts(after(10, flapping)), (5, 1));
    let mirrored = |second| GroupSample {
        is_share_group: true,
        ..sample(0, small(second).into(), None, 0)
    };
    assert_eq!(counts(after(10, mirrored)), (0, 0));
}

#[test]
fn a_commit_just_after_the_first_sample_does_not_show_the_interval() {
    let committed = |second| Some(100 * (second - (second + 58) % 60));
    assert_eq!(
        [30, 70].map(|seconds| reading(seconds, committed).usual_stall_ms),
        [None, Some(60_000)]
    );
}

#[test]
fn a_long_stall_is_usual_only_if_it_repeats() {
    // The group commits every 2 s, except in two pauses of 20 s.
    let paused = |second| {
        [20, 50]
            .into_iter()
            .find(|start| (*start..start + 20).contains(&second))
    };
    let committed = |second| Some(100 * (paused(second).unwrap_or(second) - 1));
    let [once, twice] = [40, 70].map(|seconds| reading(seconds, committed).usual_stall_ms);
    assert_eq!(once, Some(2_000));
    assert!(twice > Some(12_000), "{twice:?}");
}

#[test]
fn the_stalls_of_consumers_that_keep_crashing_add_up() {
    // They run for 10 s, and are away for 4 s.
    let crashing = |second| sample(u32::from(second % 14 < 10), 1, Some(0), second);
    assert_eq!(after(44, crashing).partitions[0].stalled_ms, 18_000);
}

#[test]
fn records_that_arrive_just_before_the_commits_do_not_shorten_the_usual_stall() {
    let quiet = |second| sample(1, 1, Some(second / 30), (second + 4) / 30);
    assert_eq!(after(100, quiet).partitions[0].usual_stall_ms, Some(30_000));
    // A rebalance causes an additional commit.
    let rebalanced = |second| {
        let more = i64::from(second >= 62);
        sample(1, 1, Some(second / 30 + more), (second + 4) / 30 + more)
    };
    assert_eq!(after(130, rebalanced).partitions[0].usual_stall_ms, Some(28_000));
}

/// The log starts at 300 from the second 20 on. The group's commit changes from 100 to `after` at the second 40.
fn overtaken(second: i64, members: u32, after: Offset) -> GroupSample {
    let mut sample = sample(members, 1, Some(if second < 40 { 100 } else { after }), 500);
    sample.partitions[0].start = Some(if second < 20 { 0 } else { 300 });
    sample
}

fn skipped(progress: &GroupProgress) -> Vec<(i64, u64)> {
    let skips = progress.skips.iter();
    skips.map(|skip| (skip.records, skip.last_ms_ago)).collect()
}

#[test]
fn without_a_commit_only_the_records_since_the_first_sample_can_expire() {
    for (start, expired_ms) in [(501, None), (502, Some(10_000)), (524, Some(10_000))] {
        let progress = after(30, |second| {
            let mut sample = sample(1, 1, None, 500 + second);
            sample.partitions[0].start = Some(if second < 20 { 0 } else { start });
            let other = TopicPartition::new("orders", 1);
            sample
                .partitions
                .push(PartitionSample::new(other, Some(second), Some(second)));
            sample
        });
        assert_eq!(progress.partitions[0].expired_ms, expired_ms);
        let is_old = progress.partitions[0].start_age_ms.map(|ms| ms > 15_000);
        assert_eq!(is_old, expired_ms.map(|_| start == 502));
    }
}

#[test]
fn a_skip_is_remembered_for_a_day() {
    let returning = |second| overtaken(second, u32::from(!(10..38).contains(&second)), 500);
    let before = after(30, returning);
    assert_eq!(
        (skipped(&before), before.partitions[0].expired_ms),
        (vec![], Some(10_000))
    );
    assert_eq!(skipped(&after(86_000, returning)), [(200, 85_960_000)]);
    assert_eq!(skipped(&after(86_440, returning)), []);
}

#[test]
fn a_new_skip_is_returned_once() {
    let mut history = GroupHistory::default();
    let skips = (0..60).flat_map(|second: i64| {
        let now = Mono(0) + std::time::Duration::from_secs(second.unsigned_abs());
        history.record(
            now,
            vec![overtaken(second, u32::from(!(10..38).contains(&second)), 500)],
        )
    });
    assert_eq!(Vec::from_iter(skips.map(|skip| skip.records)), [200]);
}

#[test]
fn a_reset_a_new_topic_and_a_deletion_of_records_that_were_read_are_no_skips() {
    let reset = |second| overtaken(second, u32::from(!(10..50).contains(&second)), 300);
    let recreated = |second| {
        let mut sample = overtaken(second, 1, 400);
        sample.partitions[0].topic_id = (second >= 40).then_some(TopicId::ZERO);
        sample
    };
    let deleted_offset = |second| {
        let mut sample = overtaken(second, 1, 400);
        sample.partitions[0].committed.take_if(|_| second == 38);
        sample
    };
    // It commits every 30 s, and the records are deleted 10 s after they were written.
    let keeping_up = |second| {
        let mut sample = sample(1, 1, Some(second - second % 30), second);
        sample.partitions[0].start = Some(if second < 100 { 0 } else { second - 10 });
        sample
    };
    let cases: [&dyn Fn(i64) -> GroupSample; 4] = [&reset, &recreated, &deleted_offset, &keeping_up];
    for (index, case) in cases.into_iter().enumerate() {
        assert_eq!(skipped(&after(200, case)), [], "{index}");
    }
}

#[test]
fn the_last_departure_is_kept_when_samples_do_not_repeat_it() {
    let (mut history, mut first) = (GroupHistory::default(), sample(1, 1, None, 0));
    let id = first.id.clone();
    first.departures.push(DepartureSample {
        at: Mono(1),
        ..DepartureSample::default()
    });
    assert_eq!(history.last_departure(&id), None);
    history.record(Mono(2), vec![first]);
    history.record(Mono(3), vec![sample(1, 1, None, 0)]);
    assert_eq!(history.last_departure(&id), Some(Mono(1)));
}

#[test]
fn skips_and_departures_are_limited() {
    let (mut skips, group) = (Skips::default(), Arc::from("g"));
    for partition in 0..20_000u16 {
        let skip = Skip {
            group: Arc::clone(&group),
            key: TopicPartition::new("orders", partition.into()),
            records: 2,
        };
        skips.record(Mono(partition.into()), &skip);
    }
    skips.expire(Mono(20_000));
    let kept = skips.of_group(&group, Mono(20_000));
    assert_eq!((kept.len(), kept[0].partition), (skips::SKIPS_MAX, 10_000));
    let progress = after(20, |second| GroupSample {
        departures: Vec::from_iter((0..=second.unsigned_abs()).map(|at| DepartureSample {
            at: Mono(at * 1_000_000_000),
            ..DepartureSample::default()
        })),
        ..sample(1, 1, None, 0)
    });
    let ages = Vec::from_iter(progress.departures.iter().map(|one| one.ms_ago));
    assert_eq!(ages, [0, 1_000, 2_000]);
}

#[test]
fn a_partition_is_unassigned_only_while_it_has_records_and_the_group_is_stable() {
    let unassigned_ms = |start, later| {
        let progress = after(30, |second| {
            let mut sample = sample(1, 1, None, 5);
            sample.partitions[0].start = Some(start);
            sample.partitions[0].ownership = if second <= 20 {
                Ownership::Unassigned
            } else {
                later
            };
            sample
        });
        progress.partitions[0].unassigned_ms
    };
    assert_eq!(unassigned_ms(0, Ownership::Unassigned), Some(30_000));
    assert_eq!(unassigned_ms(0, Ownership::Unknown), Some(20_000));
    assert_eq!(unassigned_ms(0, Ownership::Assigned), None);
    assert_eq!(unassigned_ms(5, Ownership::Unassigned), None);
}

#[test]
fn skips_repeat_until_the_next_ones_are_overdue() {
    let (mut skips, group) = (Skips::default(), Arc::<str>::from("g"));
    let at = |second: u64| Mono(second * 1_000_000_000);
    let skip = Skip {
        group: group.clone(),
        key: key(),
        records: 5,
    };
    let repeating_ms = |skips: &Skips, second| skips.of_group(&group, at(second))[0].repeating_ms;
    skips.record(at(0), &skip);
    assert_eq!(repeating_ms(&skips, 1), None);
    skips.record(at(10), &skip);
    assert_eq!(repeating_ms(&skips, 30), Some(30_000));
    assert_eq!(repeating_ms(&skips, 41), None);
}

#[test]
fn lag_in_a_compacted_topic_counts_only_after_a_change_of_its_policy() {
    let lags = |compacted_from, commit_interval: i64| {
        let progress = after(60, |second| {
            let committed = second / commit_interval * commit_interval;
            let mut group = sample(1, 0, Some(committed * 10), second * 10 + 5);
            group.partitions[0].is_compacted = second >= compacted_from;
            group
        });
        Vec::from_iter(progress.compaction_lags.iter().map(|lag| lag.changed_ms_ago))
    };
    assert_eq!(lags(20, 12), [40_000]);
    assert_eq!((lags(0, 12), lags(20, 4), lags(99, 12)), (vec![], vec![], vec![]));
}
