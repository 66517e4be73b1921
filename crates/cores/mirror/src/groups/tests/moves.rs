//! Tests of what a group takes along when it moves, and of groups that run in both clusters.

use super::*;

/// The source's end of the group's changelog is `source_end`. Returns the number of records that the group waits for.
fn missing(
    tracker: &mut Tracker,
    second: u64,
    facts: &GroupFacts<u8>,
    [end, source_end]: [Offset; 2],
) -> i64 {
    assert_eq!(check(tracker, second, facts), Ok(()));
    if tracker.needs_source_ends(at(second)) {
        let ends = SourceEnds(BTreeMap::from([(9, Some(source_end))]));
        tracker.record_source_ends(at(second), facts, ends);
    }
    let progress = CopyProgress {
        dependency: CopyDependency::State,
        has_failed: false,
        end: Some(end),
        backlog_end: Some(0),
    };
    match tracker.check_copies(|_| Some(progress)) {
        Ok(()) => 0,
        Err(GroupWait::Written { count, .. }) => count,
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn a_group_waits_for_the_ends_after_its_last_run() {
    let (mut tracker, mut facts) = (Tracker::default(), group(Forwarding, Source, Some(5), 5));
    assert_eq!(missing(&mut tracker, 0, &facts, [60, 400]), 340);
    assert_eq!(missing(&mut tracker, 10, &facts, [70, 900]), 330, "later writes");
    assert_eq!(missing(&mut tracker, 20, &facts, [70, 300]), 230, "a truncation");
    assert_eq!(missing(&mut tracker, 21, &facts, [300, 900]), 0);
    facts.source.members = 1;
    tracker.observe(at(22), &facts);
    facts.source.members = 0;
    assert_eq!(missing(&mut tracker, 23, &facts, [300, 900]), 600);
    let read_on = group(Forwarding, Source, Some(5), 6);
    assert_eq!(missing(&mut tracker, 24, &read_on, [300, 910]), 610);
    assert_eq!(missing(&mut tracker, 60, &read_on, [300, 920]), 620, "an outage");
}

#[test]
fn members_here_are_removed_if_the_group_runs_at_the_source() {
    let cases = [
        // its topics here, all topics → step
        (Some(Following), Following, GroupStep::RemoveMembers),
        (Some(Promoted), Promoted, GroupStep::RemoveMembers),
        (None, Following, GroupStep::RemoveMembers),
        (Some(Outside), Following, GroupStep::Keep),
        (Some(FailedOver), Following, GroupStep::Keep),
        (None, FailedOver, GroupStep::Keep),
    ];
    for (here, mirror, step) in cases {
        let (mut tracker, mut facts) = (Tracker::default(), running(Some(40), 40, 0));
        facts.scope = topics(here, Some(mirror), mirror).scope(1, true);
        facts.source.members = 1;
        assert_eq!(tracker.observe(at(1), &facts), step, "{here:?}");
        assert_eq!(tracker.is_displaced(), step == GroupStep::RemoveMembers);
        facts.source.members = 0;
        assert_eq!(tracker.observe(at(2), &facts), GroupStep::Keep);
        assert!(!tracker.is_displaced());
    }
}

fn range(first: Offset, last: Offset, state: i8) -> DeliveredRange {
    DeliveredRange {
        first,
        last,
        state,
        delivery_count: 3,
    }
}

#[test]
fn a_share_group_takes_the_ranges_of_copied_records_along() {
    let (mut tracker, mut facts) = (Tracker::default(), group(Forwarding, Source, Some(0), 0));
    let mut step = |facts: &GroupFacts<u8>, end, is_last| {
        let mut copy = tracker.copy(at(0), facts, &offsets(Some(end)), is_last);
        tracker.record_copy(at(0), facts, &copy);
        let written = copy
            .commits
            .get(&0)
            .map(|_| copy.ranges.remove(&0).unwrap_or_default());
        (written, copy.uncopied.is_empty())
    };
    facts
        .source
        .ranges
        .insert(0, vec![range(1, 99, 2), range(0, 0, 0)]);
    let until = |last| Some(vec![range(0, 0, 0), range(1, last, 2)]);
    assert_eq!(step(&facts, 50, true), (until(49), false));
    assert_eq!(step(&facts, 100, false), (until(99), true));
    assert_eq!(step(&facts, 100, false), (None, true));
    assert_eq!(step(&facts, 100, true), (until(99), true));
    let promoted = with_role(PartitionRole::Promoted(30), facts.clone());
    assert_eq!(step(&promoted, 100, true), (until(29), true));
    facts.source.ranges.clear();
    assert_eq!(step(&facts, 100, false), (Some(Vec::new()), true), "a reset");
}

#[test]
fn a_new_coordinator_notices_what_has_changed_at_the_source() {
    let restored = || {
        let (mut earlier, mut tracker) = (Tracker::default(), Tracker::default());
        copy(&mut earlier, &group(ReadOnly, Source, None, 100), 500, true);
        tracker.restore(earlier.handled_offsets());
        tracker
    };
    let returned = |source| group(ReadOnly, Returned, Some(150), source);
    assert_eq!(copy(&mut restored(), &returned(10), 500, false), Some(10));
    assert_eq!(copy(&mut restored(), &returned(100), 500, true), None);
    let step = |here, source| restored().observe(at(0), &group(ReadOnly, Here, Some(here), source));
    assert_eq!(step(150, 200), GroupStep::HandBack);
    assert_eq!(step(0, 100), GroupStep::Keep, "a reset here");
    let behind = group(ReadOnly, Source, Some(80), 100);
    assert_eq!(copy(&mut restored(), &behind, 500, false), Some(100));
}

#[test]
fn a_new_coordinator_notices_the_first_run_at_the_source() {
    let (mut earlier, mut facts) = (Tracker::default(), group(ReadOnly, Here, Some(50), 0));
    facts.source.offsets.clear();
    earlier.observe(at(0), &facts);
    let mut tracker = Tracker::default();
    tracker.restore(earlier.handled_offsets());
    assert_eq!(
        tracker.observe(at(1), &group(ReadOnly, Here, Some(50), 80)),
        GroupStep::HandBack
    );
}

#[test]
fn offsets_wait_only_for_the_records_from_before_them() {
    let cases = [
        // the source's end then and now, the copy's end → waits
        (Some(100), Some(900), 99, true),
        (Some(100), Some(900), 100, false),
        (Some(100), None, 100, false),
        (Some(100), Some(50), 50, false),
        (None, None, 100, true),
        (None, Some(100), 100, false),
    ];
    for case in cases {
        let (then, now, end, waits) = case;
        let [mut ends, current] = [then, now].map(|end| SourceEnds(BTreeMap::from([(9, end)])));
        let progress = CopyProgress {
            dependency: CopyDependency::Output,
            has_failed: false,
            end: Some(end),
            backlog_end: None,
        };
        ends.retain_uncopied(&current, |_| Some(progress));
        assert_eq!(!ends.0.is_empty(), waits, "{case:?}");
    }
    let is_valid = |here, start| group(Standby, Source, here, 90).here.has_valid_offset(&0, start);
    assert!(is_valid(Some(5), None) && is_valid(Some(5), Some(5)));
    assert!(!is_valid(None, None) && !is_valid(Some(5), Some(6)));
}
