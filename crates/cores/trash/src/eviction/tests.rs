//! Tests what leaves the trash, and in which order.

use super::*;

/// Entries with the ids from 1 on, by partition, reason, start and end. Ten offsets are a segment of ten bytes.
fn contents(entries: &[(i32, Reason, Offset, Offset)]) -> TrashContents {
    let mut contents = TrashContents::default();
    for (&(partition, reason, start, end), id) in entries.iter().zip(1..) {
        contents.insert(TrashEntry::example(id, partition, reason, start..end));
        contents.get_mut(EntryId(id)).unwrap().segments =
            (start..end).step_by(10).map(|base| (base, 10)).collect();
    }
    contents
}

fn evicted(contents: &TrashContents, change: impl FnOnce(&mut EvictionGoal)) -> Vec<u64> {
    let mut goal = EvictionGoal::default();
    change(&mut goal);
    contents
        .evictions(&goal)
        .iter()
        .map(|step| step.entry.0)
        .collect()
}

#[test]
fn the_trash_uses_spare_space_and_a_small_allowance() {
    let excess = |available, trash| {
        SpareSpace {
            capacity: 100_000,
            available,
            reserve: 1_000,
        }
        .excess(trash)
    };
    assert_eq!([excess(20_000, 50_000), excess(19_000, 50_000)], [0, 1_000]);
    assert_eq!(
        [excess(10_000, 80), excess(10_000, 2_000), excess(1_000, 80)],
        [0, 1_900, 80]
    );
}

#[test]
fn a_cut_is_routine_once_it_and_all_older_cuts_are_replaced() {
    let mut contents = contents(&[(0, Reason::StartAdvanced, 0, 20), (0, Reason::Compacted, 20, 30)]);
    let partition = contents.partitions()[0];
    let paused = |goal: &mut EvictionGoal| (goal.uptime_ms, goal.is_paused) = (Some(u64::MAX), true);
    contents.set_log_end(partition, 119);
    assert!(evicted(&contents, paused).is_empty());
    contents.set_log_end(partition, 120);
    assert_eq!(evicted(&contents, paused), [1, 1, 2]);
    assert_eq!(contents.ranked(..)[0].deadline_ms(), ROUTINE_MS);
    contents.get_mut(EntryId(1)).unwrap().entry.follows_config_change = true;
    assert!(evicted(&contents, paused).is_empty());
}

#[test]
fn routine_entries_go_first_and_pinned_segments_stay() {
    let mut contents = contents(&[
        (0, Reason::TopicDeleted, 0, 30),
        (1, Reason::Stray, 0, 10),
        (2, Reason::Moved, 0, 10),
    ]);
    assert_eq!(evicted(&contents, |goal| goal.bytes = 21), [3, 1, 1]);
    contents.pin(contents.partitions()[0], 1, 15);
    assert_eq!(evicted(&contents, |goal| goal.bytes = 99), [3, 1, 2]);
    assert_eq!(contents.pinned_bytes(), 20);
}

#[test]
fn many_cuts_do_not_push_out_a_deleted_topic() {
    let contents = contents(&[
        (0, Reason::TopicDeleted, 0, 9),
        (1, Reason::StartAdvanced, 0, 1),
        (1, Reason::StartAdvanced, 1, 2),
    ]);
    assert_eq!(evicted(&contents, |goal| goal.entries = 1), [2]);
}

#[test]
fn a_lack_of_inodes_evicts_entries_with_a_margin() {
    let contents = contents(&[(0, Reason::Stray, 0, 10); 100]);
    // Some file systems report no inodes.
    for (capacity, available, surplus) in [(0, 0, 0), (10_000, 2_000, 0), (10_000, 1_995, 7), (10_000, 0, 99)]
    {
        let inodes = SpareSpace {
            capacity,
            available,
            reserve: 0,
        };
        assert_eq!(contents.surplus_entries(Some(inodes), false), surplus);
    }
}

#[test]
fn a_full_disk_keeps_only_a_few_entries_without_segments() {
    let contents = contents(&[(0, Reason::TopicDeleted, 0, 0); 100]);
    for (available, surplus) in [(2_000, 0), (1_999, 100 - ENTRIES_ON_FULL_DISK_MAX)] {
        let space = SpareSpace {
            capacity: 100_000,
            available,
            reserve: 1_000,
        };
        assert_eq!(contents.surplus_entries(None, space.is_full(0)), surplus);
    }
}

#[test]
fn a_moved_log_keeps_the_full_retention() {
    let contents = contents(&[(0, Reason::Moved, 0, 10)]);
    assert!(evicted(&contents, |goal| goal.uptime_ms = Some(ROUTINE_MS)).is_empty());
}

#[test]
fn copied_segments_go_before_other_deletions() {
    for reason in [Reason::TopicDeleted, Reason::Compacted] {
        let mut contents = contents(&[(0, Reason::TopicDeleted, 0, 10), (1, reason, 0, 30)]);
        for from in [0, 15] {
            contents.pin(contents.partitions()[1], 1, from);
        }
        assert_eq!(evicted(&contents, |goal| goal.bytes = 99), [2, 1]);
    }
}

#[test]
fn an_early_eviction_leaves_the_rest_of_the_cuts_incomplete() {
    let contents = contents(&[
        (0, Reason::StartAdvanced, 0, 20),
        (0, Reason::StartAdvanced, 20, 30),
    ]);
    let steps = contents.evictions(&EvictionGoal {
        bytes: 99,
        ..EvictionGoal::default()
    });
    let marked = Vec::from_iter(steps.iter().map(|step| contents.left_incomplete_by(step)));
    assert_eq!(marked, [Some(EntryId(1)), Some(EntryId(2)), None]);
}

#[test]
fn a_restore_needs_room_for_its_part_of_the_largest_segment() {
    let mut contents = contents(&[(0, Reason::TopicDeleted, 0, 30)]);
    contents.get_mut(EntryId(1)).unwrap().segments.insert(10, 500);
    let partition = contents.partitions()[0];
    let needed =
        [0..30, 18..30, 20..30, 40..50].map(|offsets| contents.restore_step_bytes(partition, &offsets));
    assert_eq!(needed, [500, 100, 10, 0]);
}
