//! Tests of resets and deletions in this cluster.

use strom_types::ErrorCode;

use super::*;

#[test]
fn a_reset_holds_until_the_next_commit_at_the_source() {
    for (side, reset) in [(Source, 0), (Source, 200), (Returned, 0)] {
        let facts = |here, source| group(ReadOnly, side, Some(here), source);
        let (mut earlier, mut restored) = (Tracker::default(), Tracker::default());
        copy(&mut earlier, &facts(80, 80), 500, false);
        // The last commit at the source has not been copied yet.
        assert!(earlier.supersede(&0, Some(&facts(80, 90))));
        restored.restore(earlier.handled_offsets());
        for tracker in [&mut earlier, &mut restored] {
            assert_eq!(copy(tracker, &facts(reset, 90), 500, false), None);
            assert_eq!(copy(tracker, &facts(reset, 90), 500, true), None);
            assert_eq!(copy(tracker, &facts(reset, 95), 500, false), Some(95));
            assert_eq!(tracker.handled_offsets()[&0], (95, false));
        }
    }
}

#[test]
fn a_reset_at_the_source_is_copied_when_the_group_has_gone_back() {
    // the source's offset before the group goes back, the offset here after that → committed
    for (reset, here, committed) in [(10, 100, Some(20)), (10, 150, None), (15, 100, None)] {
        let mut tracker = Tracker::default();
        for source in [15, reset] {
            let step = tracker.observe(at(0), &group(ReadOnly, Here, Some(100), source));
            assert_eq!(step, GroupStep::Keep);
        }
        let returned = group(ReadOnly, Returned, Some(here), 20);
        assert_eq!(copy(&mut tracker, &returned, 500, true), committed);
    }
}

#[test]
fn a_change_that_would_not_hold_is_refused() {
    let (mut tracker, mut facts) = (Tracker::default(), group(ReadOnly, Source, Some(5), 5));
    assert_eq!(facts.check_deletion(&[0, 1]), Err(ErrorCode::NonEmptyGroup));
    assert_eq!(facts.check_deletion(&[1]), Ok(()));
    assert_eq!(facts.check_commit(GroupStep::Copy), Ok(()));
    tracker.supersede(&0, Some(&facts));
    assert!(tracker.is_superseded(&0));
    facts.source.members = 1;
    let step = tracker.observe(at(0), &facts);
    assert!(!tracker.is_superseded(&0));
    assert_eq!(facts.check_commit(step), Err(ErrorCode::NonEmptyGroup));
}

#[test]
fn there_is_time_to_delete_a_group_in_both_clusters() {
    for (second, has_members, is_sent) in [(599, false, false), (600, false, true), (1, true, true)] {
        let (mut tracker, mut facts) = (Tracker::default(), group(Forwarding, Here, Some(50), 0));
        send(&mut tracker, 50, 0, 100);
        facts.source.offsets.clear();
        tracker.observe(at(0), &facts);
        facts.here.has_members = has_members;
        tracker.observe(at(second), &facts);
        assert_eq!(send_for(&mut tracker, &facts, 100).is_some(), is_sent);
    }
}
