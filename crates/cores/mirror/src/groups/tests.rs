//! Tests of the decisions for groups. Each group reads one partition.

mod moves;
mod resets;

use std::time::Duration;

use super::GroupMode::{Forwarding, ReadOnly, Standby};
use super::TopicRole::{FailedOver, Following, Missing, Outside, Promoted};
use super::*;
use strom_types::GroupSide::{Here, Returned, Source};

type Tracker = GroupTracker<u8>;

fn at(seconds: u64) -> Mono {
    Mono(0) + Duration::from_secs(seconds)
}

fn offsets(offset: Option<Offset>) -> BTreeMap<u8, Offset> {
    offset.into_iter().map(|offset| (0, offset)).collect()
}

/// A group without members.
fn group(mode: GroupMode, side: GroupSide, here: Option<Offset>, source: Offset) -> GroupFacts<u8> {
    let commit = SourceCommit {
        offset: source,
        role: PartitionRole::Following,
    };
    GroupFacts {
        mode,
        scope: topics(None, Some(Following), Following).scope(0, false),
        here: GroupAtTarget {
            side,
            has_members: false,
            last_heartbeat: None,
            offsets: offsets(here),
        },
        source: GroupAtSource {
            members: 0,
            has_had_members: true,
            has_unstable: false,
            offsets: BTreeMap::from([(0, commit)]),
            ranges: BTreeMap::new(),
        },
    }
}

/// A group whose members here have sent their last heartbeat at second `heartbeat`.
fn running(here: Option<Offset>, source: Offset, heartbeat: u64) -> GroupFacts<u8> {
    let mut facts = group(Forwarding, Here, here, source);
    (facts.here.has_members, facts.here.last_heartbeat) = (true, Some(at(heartbeat)));
    facts
}

fn with_role(role: PartitionRole, mut facts: GroupFacts<u8>) -> GroupFacts<u8> {
    facts
        .source
        .offsets
        .values_mut()
        .for_each(|commit| commit.role = role);
    facts
}

fn topics(here: Option<TopicRole>, source: Option<TopicRole>, mirror: TopicRole) -> GroupTopics {
    GroupTopics { here, source, mirror }
}

fn check(tracker: &mut Tracker, seconds: u64, facts: &GroupFacts<u8>) -> Result<(), GroupWait> {
    tracker.observe(at(seconds), facts);
    tracker.admit(at(seconds), facts)
}

/// Returns what is committed here.
fn copy(tracker: &mut Tracker, facts: &GroupFacts<u8>, end: Offset, is_last: bool) -> Option<Offset> {
    assert_eq!(tracker.observe(at(0), facts), GroupStep::Copy);
    let copy = tracker.copy(at(0), facts, &BTreeMap::from([(0, end)]), is_last);
    assert_eq!(
        copy.uncopied.contains(&0),
        facts.source.offsets[&0].position_here() > Some(end)
    );
    tracker.record_copy(at(0), facts, &copy);
    copy.commits.get(&0).copied()
}

/// Returns what is committed at the source.
fn send(tracker: &mut Tracker, here: Offset, source: Offset, source_end: Offset) -> Option<Offset> {
    send_for(tracker, &group(Forwarding, Here, Some(here), source), source_end)
}

fn send_for(tracker: &mut Tracker, facts: &GroupFacts<u8>, source_end: Offset) -> Option<Offset> {
    let unsent = tracker.unsent(&facts.here, &offsets(Some(source_end)));
    let commits = tracker.reverse_commits(&facts.here, &unsent, &facts.source.offsets)?;
    let committed = commits.get(&0).copied();
    tracker.record_sent(&facts.here, &unsent, commits, &facts.source.offsets);
    committed
}

#[test]
fn only_assignments_prove_that_members_read_other_topics() {
    let cases = [
        // (here, source), members, assigned → role
        ((None, None), 1, false, Following),
        ((None, Some(Outside)), 1, false, Following),
        ((None, Some(Outside)), 1, true, Outside),
        ((Some(Following), Some(Outside)), 1, true, Outside),
        ((None, Some(Outside)), 0, false, Outside),
        ((Some(FailedOver), Some(Promoted)), 1, true, Promoted),
    ];
    for ((here, source), members, are_assigned, role) in cases {
        let mut facts = group(Forwarding, Source, None, 5);
        facts.scope = topics(here, source, Following).scope(members, are_assigned);
        facts.source.members = members;
        assert_eq!(facts.scope.role, role, "{facts:?}");
        let is_concerned = members > 0 && role != Outside;
        assert_eq!(check(&mut Tracker::default(), 0, &facts).is_err(), is_concerned);
        facts.here.has_members = true;
        assert_eq!(facts.is_on_both_sides(), is_concerned);
    }
}

#[test]
fn a_restart_at_the_source_admits_a_group_only_with_forwarding() {
    let cases = [
        (Forwarding, Following, Ok(()), Ok(())),
        (ReadOnly, Following, Err(GroupWait::Restart), Ok(())),
        (ReadOnly, Promoted, Ok(()), Ok(())),
        (ReadOnly, Missing, Err(GroupWait::Topics), Err(GroupWait::Topics)),
        (
            Standby,
            Following,
            Err(GroupWait::Failover),
            Err(GroupWait::Failover),
        ),
        (Standby, Promoted, Ok(()), Ok(())),
    ];
    for (mode, role, soon, later) in cases {
        let (mut tracker, mut facts) = (Tracker::default(), group(mode, Source, None, 5));
        facts.scope.role = role;
        facts.source.members = 2;
        assert!(check(&mut tracker, 0, &facts).is_err());
        facts.source.members = 0;
        // The time in which the source was not asked does not count.
        assert_eq!(check(&mut tracker, 100, &facts), soon, "{facts:?}");
        assert_eq!(check(&mut tracker, 129, &facts), soon, "{facts:?}");
        assert_eq!(check(&mut tracker, 130, &facts), later, "{facts:?}");
    }
}

#[test]
fn a_new_coordinator_does_not_take_a_restart_for_the_end() {
    let first = |here| check(&mut Tracker::default(), 0, &group(ReadOnly, Source, here, 5));
    assert_eq!(first(Some(5)), Err(GroupWait::Restart));
    assert_eq!(first(None), Ok(()));
}

#[test]
fn few_groups_begin_without_the_source() {
    let cases = [
        // mode, side, its topics here, all topics → begins
        (ReadOnly, Source, None, Following, false),
        (ReadOnly, Source, None, Promoted, false),
        (ReadOnly, Source, Some(Promoted), Promoted, false),
        (ReadOnly, Source, Some(FailedOver), Following, true),
        (ReadOnly, Here, Some(Following), Following, true),
        (Forwarding, Returned, Some(Promoted), Promoted, false),
        (Standby, Source, None, Following, false),
        (Standby, Source, None, FailedOver, true),
        (Standby, Here, Some(Following), Following, false),
        (Standby, Here, Some(Outside), Following, true),
    ];
    for case in cases {
        let (mode, side, here, mirror, begins) = case;
        let group = group(mode, side, None, 0).here;
        let admitted =
            Tracker::default().admit_without_source(mode, &group, topics(here, None, mirror), String::new());
        assert_eq!(admitted.is_ok(), begins, "{case:?}");
    }
}

#[test]
fn a_group_has_gone_back_if_it_has_run_at_the_source() {
    let mut tracker = Tracker::default();
    // A reset here has left the source ahead.
    let mut facts = group(ReadOnly, Here, Some(0), 100);
    assert_eq!(tracker.observe(at(0), &facts), GroupStep::Keep);
    assert_eq!(check(&mut tracker, 1, &facts), Ok(()));
    facts.source.members = 1;
    assert_eq!(tracker.observe(at(2), &facts), GroupStep::HandBack);
    facts.scope.role = FailedOver;
    assert_eq!(tracker.observe(at(3), &facts), GroupStep::Keep);
    // This holds until the coordinator has stored it.
    let read_on = group(ReadOnly, Here, Some(0), 120);
    assert_eq!(tracker.observe(at(4), &read_on), GroupStep::HandBack);
    assert_eq!(tracker.observe(at(5), &read_on), GroupStep::HandBack);
}

#[test]
fn offsets_follow_the_source_up_to_the_end_of_the_copy() {
    let mut tracker = Tracker::default();
    let steps = [
        // here, source, end, last → committed
        (None, 90, 80, false, Some(80)),
        (Some(80), 90, 80, false, None),
        (Some(80), 90, 95, false, Some(90)),
        (Some(90), 90, 95, false, None),
        // A client here was reset.
        (Some(0), 90, 95, false, None),
        // A client here is ahead.
        (Some(93), 90, 95, false, None),
        (Some(93), 90, 95, true, Some(90)),
        // The group was reset at the source.
        (Some(90), 10, 95, false, Some(10)),
    ];
    for step in steps {
        let (here, source, end, is_last, committed) = step;
        let facts = group(ReadOnly, Source, here, source);
        assert_eq!(copy(&mut tracker, &facts, end, is_last), committed, "{step:?}");
    }
    let unchanged = group(ReadOnly, Source, Some(10), 10);
    assert!(tracker.differing(at(1), &unchanged).is_empty());
    assert_eq!(
        tracker.differing(at(6 * 3_600), &unchanged),
        [0],
        "it must not expire"
    );
}

#[test]
fn offsets_at_the_source_follow_its_end() {
    let mut tracker = Tracker::default();
    assert_eq!(send(&mut tracker, 1_010, 900, 1_000), Some(1_000));
    let idle = group(Forwarding, Here, Some(1_010), 1_000).here;
    assert!(tracker.unsent(&idle, &offsets(Some(1_000))).is_empty());
    assert!(tracker.unsent(&idle, &offsets(None)).is_empty());
    assert_eq!(send(&mut tracker, 1_010, 1_000, 1_050), Some(1_010));
    assert!(tracker.changed(&idle).is_empty());
    assert_eq!(send(&mut tracker, 0, 1_010, 1_050), Some(0), "a reset");
    assert_eq!(send(&mut tracker, 5, 40, 1_050), None, "it has read on there");
}

#[test]
fn a_group_that_went_back_before_its_offset_did_is_not_set_back() {
    let mut tracker = Tracker::default();
    assert_eq!(send(&mut tracker, 1_010, 900, 1_000), Some(1_000));
    let returned = |source| group(Forwarding, Returned, Some(1_010), source);
    assert_eq!(copy(&mut tracker, &returned(1_005), 1_050, true), None);
    assert!(tracker.changed(&returned(1_005).here).is_empty());
    assert_eq!(copy(&mut Tracker::default(), &returned(1_005), 1_050, true), None);
    assert_eq!(copy(&mut tracker, &returned(1_020), 1_050, false), Some(1_020));
    assert_eq!(copy(&mut tracker, &returned(1_020), 0, true), None, "diverged");
    assert_eq!(copy(&mut tracker, &returned(7), 1_050, false), Some(7), "a reset");
}

#[test]
fn a_group_waits_while_a_partition_that_it_reads_has_failed() {
    let failed = |side| with_role(PartitionRole::Failed, group(Forwarding, side, Some(100), 3));
    let mut tracker = Tracker::default();
    assert_eq!(copy(&mut tracker, &failed(Source), 100, true), None);
    assert_eq!(
        check(&mut tracker, 0, &failed(Source)),
        Err(GroupWait::FailedTopic)
    );
    assert_eq!(check(&mut tracker, 0, &failed(Here)), Ok(()));
    assert_eq!(
        check(
            &mut tracker,
            0,
            &with_role(PartitionRole::Outside, failed(Source))
        ),
        Ok(())
    );
}

#[test]
fn records_that_only_the_source_has_do_not_move_a_group() {
    for role in [PartitionRole::Promoted(100), PartitionRole::Diverged(100)] {
        let facts = |side, here, source| with_role(role, group(Forwarding, side, Some(here), source));
        let mut tracker = Tracker::default();
        assert_eq!(copy(&mut tracker, &facts(Source, 90, 105), 500, false), Some(100));
        let assigned = facts(Source, 300, 110);
        assert_eq!(
            copy(&mut tracker, &assigned, 500, false),
            None,
            "a client here is ahead"
        );
        assert_eq!(copy(&mut tracker, &facts(Returned, 300, 120), 500, true), None);
        assert_eq!(tracker.observe(at(0), &facts(Here, 100, 400)), GroupStep::Keep);
        let reset = Tracker::default().observe(at(0), &facts(Here, 0, 400));
        assert_eq!(reset, GroupStep::Keep, "it was never sent to the source");
    }
}

#[test]
fn offsets_wait_on_both_sides_until_a_new_leader_has_confirmed_the_reverse_copy() {
    for side in [Source, Returned] {
        let facts = |here| {
            with_role(
                PartitionRole::CopiedBack,
                group(Forwarding, side, Some(here), 150),
            )
        };
        let mut tracker = Tracker::default();
        assert_eq!(copy(&mut tracker, &facts(100), 10, true), None);
        assert_eq!(copy(&mut tracker, &facts(100), 120, false), Some(120));
    }
    let mut tracker = Tracker::default();
    assert_eq!(send(&mut tracker, 100, 5, 100), Some(100));
    assert_eq!(send(&mut tracker, 150, 100, 10), None);
    assert_eq!(send(&mut tracker, 150, 100, 200), Some(150));
}

#[test]
fn a_group_that_has_run_here_with_other_topics_gets_its_offsets() {
    let (mut tracker, mut trial) = (Tracker::default(), group(ReadOnly, Here, None, 40));
    trial.here.has_members = true;
    assert_eq!(tracker.observe(at(0), &trial), GroupStep::Keep);
    trial.here.has_members = false;
    assert_eq!(tracker.observe(at(1), &trial), GroupStep::HandBack);
}

#[test]
fn a_group_does_not_wait_for_records_that_the_source_lacks_too() {
    let facts = group(ReadOnly, Source, None, 101);
    let copy = Tracker::default().copy(at(0), &facts, &offsets(Some(100)), true);
    let outcomes = [None, Some(101), Some(100)].map(|end| copy.out_of_range(&facts, &offsets(end)));
    assert_eq!(outcomes, [Err(0), Err(0), Ok(offsets(Some(101)))]);
}

#[test]
fn a_member_that_stopped_without_leaving_does_not_hide_a_run_at_the_source() {
    // A new coordinator has not seen the group before that run.
    for (here, is_known) in [(Some(40), true), (Some(40), false), (None, true)] {
        let mut tracker = Tracker::default();
        if is_known {
            tracker.observe(at(0), &running(here, 30, 0));
        }
        let mut both = running(here, 60, 0);
        both.source.members = 1;
        assert_eq!(
            check(&mut tracker, 1, &both),
            Err(GroupWait::Members { count: 1 })
        );
        for second in 2..4 {
            let overtaken = running(here, 80, 2);
            assert_eq!(send_for(&mut tracker, &overtaken, 100), None);
            assert_eq!(
                check(&mut tracker, second, &overtaken),
                Err(GroupWait::MembersHere)
            );
        }
        let empty = group(Forwarding, Here, here, 80);
        assert_eq!(tracker.observe(at(45), &empty), GroupStep::HandBack);
    }
}

#[test]
fn a_member_that_still_runs_outlasts_a_run_at_the_source() {
    let mut tracker = Tracker::default();
    assert_eq!(check(&mut tracker, 0, &running(Some(40), 40, 0)), Ok(()));
    // This heartbeat may be older than the run.
    let overtaken = running(Some(40), 80, 3);
    assert_eq!(check(&mut tracker, 5, &overtaken), Err(GroupWait::MembersHere));
    let renewed = running(Some(40), 80, 6);
    assert_eq!(check(&mut tracker, 6, &renewed), Ok(()));
    assert_eq!(check(&mut tracker, 7, &renewed), Ok(()));
    assert_eq!(send_for(&mut tracker, &renewed, 100), None);
    assert_eq!(send_for(&mut tracker, &running(Some(41), 80, 8), 100), Some(41));
}

#[test]
fn a_partition_that_only_the_source_reads_keeps_its_offset_there() {
    for has_restarted in [false, true] {
        let mut tracker = Tracker::default();
        if !has_restarted {
            copy(&mut tracker, &group(Forwarding, Source, None, 20), 100, true);
        }
        for (second, end) in [(1, 10), (2, 100), (3, 100), (4, 100)] {
            let facts = running(Some(20), 80, second);
            tracker.observe(at(second), &facts);
            assert_eq!(send_for(&mut tracker, &facts, end), None);
        }
    }
}

#[test]
fn a_silent_source_does_not_end_a_run_there() {
    for mode in [Forwarding, Standby] {
        let (mut tracker, mut facts) = (Tracker::default(), running(Some(40), 40, 0));
        let admits = |tracker: &Tracker, here: &GroupAtTarget<u8>| {
            let topics = topics(Some(Following), None, Following);
            tracker
                .admit_without_source(mode, here, topics, String::new())
                .is_ok()
        };
        assert!(admits(&tracker, &facts.here));
        facts.source.members = 1;
        tracker.observe(at(1), &facts);
        assert!(!admits(&tracker, &facts.here));
        let mut later = running(Some(40), 40, 2).here;
        for has_members in [true, false] {
            later.has_members = has_members;
            assert!(!admits(&tracker, &later));
        }
    }
}

#[test]
fn an_offset_after_the_end_is_replaced_at_the_source() {
    for has_sent in [false, true] {
        let mut tracker = Tracker::default();
        copy(&mut tracker, &group(Forwarding, Source, None, 150), 100, true);
        if has_sent {
            assert_eq!(send(&mut tracker, 150, 150, 100), None);
        }
        assert_eq!(send(&mut tracker, 100, 150, 100), Some(100));
    }
}
