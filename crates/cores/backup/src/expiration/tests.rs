//! Tests of the cleanup's decisions.

use strom_types::{BrokerId, TopicId};
use uuid::Uuid;

use super::*;
use crate::{FullLogUpload, IncrementsId, KeptIncrements};

const TERMS: ExpiryTerms = ExpiryTerms {
    retention: Duration::from_millis(35),
    delay: Duration::from_millis(10),
    now: WallMs(100),
    pinned: None,
};

/// Its index is also its time.
fn id(index: u64, previous: u64) -> RestorePointId {
    let [time, previous] = [index, previous].map(|time| WallMs(i64::try_from(time).unwrap()));
    RestorePointId {
        index: MetadataOffset(index),
        time,
        previous_until: Some(previous),
    }
}

/// The restore points 10, 20, … 100.
fn listed() -> Vec<(RestorePointId, WallMs)> {
    let ids = (1..=10).map(|number| id(number * 10, number * 10 - 10));
    ids.map(|id| (id, id.time)).collect()
}

fn expiry(listed: Vec<(RestorePointId, WallMs)>, terms: ExpiryTerms) -> Expiry {
    Expiry::new(listed, id(100, 90), terms).unwrap()
}

fn oldest(listed: Vec<(RestorePointId, WallMs)>, terms: ExpiryTerms) -> Option<u64> {
    let expiry = expiry(listed, terms);
    let first = expiry.oldest_candidates().next();
    first.map(|id| id.index.get())
}

fn key(partition: i32) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes([1; 16]), partition)
}

/// It has a segmented and a compacted partition, with these first increments.
fn point(index: u64, first: [u64; 2], copy: Option<FullLogUploadId>) -> RestorePoint {
    let partition = |(number, first): (i32, u64)| {
        let end = PartitionEnd {
            first_increment: (first > 0).then_some(MetadataOffset(first)),
            is_compacted: number == 1,
            copy: copy.filter(|_| number == 1).map(|id| FullLogUpload {
                id,
                bytes: 1,
                made_at: WallMs(0),
            }),
            ..PartitionEnd::empty(900)
        };
        (key(number), end)
    };
    RestorePoint {
        position: None,
        id: id(index, index - 10),
        metadata: MetadataOffset(index - 1),
        interval: Duration::from_secs(1),
        partitions: (0..).zip(first).map(partition).collect(),
        kept_increments: Vec::new(),
        incomplete_times: crate::IncompleteTimes::default(),
        earlier_intervals: crate::EarlierIntervals::default(),
        previous: None,
    }
}

fn needed_increments(needed: &NeededObjects<'_>, compacted: bool) -> Vec<u64> {
    let is_needed = |index: &u64| {
        needed.contain(&BackupObjectId::Increments(IncrementsId {
            index: MetadataOffset(*index),
            broker: BrokerId(1),
            uuid: Uuid::nil(),
            compacted,
        }))
    };
    (10..=110).step_by(10).filter(is_needed).collect()
}

#[test]
fn restore_points_expire_after_the_retention_and_the_delay() {
    let expiry = expiry(listed(), TERMS);
    let candidates: Vec<u64> = expiry.oldest_candidates().map(|id| id.index.get()).collect();
    assert_eq!(
        candidates,
        [60, 50, 40, 30, 20, 10],
        "in case that some are damaged"
    );
    let expired: Vec<_> = expiry.before(id(30, 20)).collect();
    assert_eq!(expired, [id(10, 0), id(20, 10)]);
}

#[test]
fn a_wrong_clock_does_not_expire_unlisted_restore_points() {
    let mut listed = listed();
    listed.retain(|(id, _)| ![60, 70].contains(&id.index.get()));
    let now = WallMs(9_000);
    assert_eq!(oldest(listed, ExpiryTerms { now, ..TERMS }), Some(50));
}

#[test]
fn one_wrong_clock_deletes_nothing_early_and_keeps_nothing_forever() {
    let now = WallMs(9_000);
    assert_eq!(
        oldest(listed(), ExpiryTerms { now, ..TERMS }),
        Some(60),
        "the broker's"
    );
    let with = |change: fn(&mut Vec<(RestorePointId, WallMs)>)| {
        let mut listed = listed();
        change(&mut listed);
        oldest(listed, TERMS)
    };
    assert_eq!(
        with(|listed| listed[9].1 = WallMs(9_000)),
        Some(60),
        "the store's"
    );
    assert_eq!(
        with(|listed| listed[1].1 = WallMs(9_000)),
        Some(60),
        "written again"
    );
    assert_eq!(
        with(|listed| listed[7].0.time = WallMs(1)),
        Some(60),
        "the controller's"
    );
    assert_eq!(with(|listed| listed[1].0.time = WallMs(9_000)), Some(60));
}

#[test]
fn a_listing_without_the_newest_restore_point_deletes_nothing() {
    assert!(Expiry::new(listed(), id(110, 100), TERMS).is_none());
}

#[test]
fn a_running_restore_keeps_its_restore_point() {
    let pinned = Some(MetadataOffset(20));
    assert_eq!(oldest(listed(), ExpiryTerms { pinned, ..TERMS }), Some(20));
}

#[test]
fn a_dead_end_keeps_its_predecessor_and_its_increments() {
    let mut listed = listed();
    listed[6].0 = id(70, 50);
    assert_eq!(oldest(listed.clone(), TERMS), Some(50));
    let (oldest, newest) = (point(50, [0, 0], None), point(100, [100, 0], None));
    let needed = expiry(listed, TERMS).needed(Some(&oldest), &newest);
    assert_eq!(needed_increments(&needed, false), [60, 90, 100, 110]);
}

#[test]
fn a_later_dead_end_keeps_the_restore_point_that_it_continues() {
    let mut listed = listed();
    (listed[6].0, listed[7].0) = (id(70, 50), id(80, 60));
    assert_eq!(oldest(listed, TERMS), Some(50));
}

#[test]
fn restore_points_that_a_recovery_of_the_controllers_has_lost_are_dead_ends() {
    let mut listed = listed();
    listed[7].0 = id(80, 50);
    assert_eq!(oldest(listed, TERMS), Some(50));
}

#[test]
fn the_last_restore_point_before_an_outage_stays_until_the_next_ones_have_settled() {
    let ids = [id(10, 0), id(20, 10), id(95, 20), id(100, 95)];
    let expiry = Expiry::new(ids.map(|id| (id, id.time)).to_vec(), ids[3], TERMS).unwrap();
    assert_eq!(expiry.oldest_candidates().next(), Some(ids[1]));
}

#[test]
fn increments_go_once_segments_or_later_copies_have_their_records() {
    let (oldest, mut newest) = (point(60, [40, 20], None), point(100, [80, 100], None));
    newest.kept_increments = vec![KeptIncrements {
        first: MetadataOffset(10),
        last: MetadataOffset(50),
        until: WallMs(0),
    }];
    let expiry = expiry(listed(), TERMS);
    let needed = expiry.needed(Some(&oldest), &newest);
    assert_eq!(needed_increments(&needed, false), [40, 50, 80, 90, 100, 110]);
    assert_eq!(needed_increments(&needed, true)[0], 20);
    let metadata = |index| needed.contain(&BackupObjectId::Metadata(MetadataOffset(index)));
    assert!(!metadata(58) && metadata(59));
    let without_oldest = expiry.needed(None, &newest);
    assert_eq!(
        needed_increments(&without_oldest, false),
        [10, 20, 30, 40, 50, 80, 90, 100, 110]
    );
}

#[test]
fn a_partition_without_a_leader_does_not_keep_later_increments() {
    let (oldest, mut newest) = (point(60, [20, 0], None), point(100, [20, 0], None));
    newest.partitions.get_mut(&key(0)).unwrap().outdated_since = Some(WallMs(30));
    newest.kept_increments = vec![KeptIncrements {
        first: MetadataOffset(20),
        last: MetadataOffset(30),
        until: WallMs(0),
    }];
    let needed = expiry(listed(), TERMS).needed(Some(&oldest), &newest);
    assert_eq!(needed_increments(&needed, false), [20, 30, 90, 100, 110]);
}

#[test]
fn copies_go_once_no_restore_point_can_name_them() {
    let copy = |end, index| FullLogUploadId::new(end, MetadataOffset(index), Uuid::nil());
    let released = |end_offset| FullLogUploadId {
        end_offset,
        uuid: Uuid::from_u128(7),
    };
    let (oldest, newest) = (
        point(60, [0, 41], Some(copy(500, 40))),
        point(100, [0, 0], Some(released(9))),
    );
    let needed = expiry(listed(), TERMS).needed(Some(&oldest), &newest);
    let is_needed = |copy| needed.contain_copy(key(1), copy);
    assert!(is_needed(copy(500, 40)) && is_needed(released(9)));
    assert!(is_needed(copy(5, 50)), "a shorter log after an unclean election");
    assert!(!is_needed(copy(400, 30)) && !is_needed(copy(600, 40)));
    assert!(!is_needed(released(499)) && is_needed(released(500)));
    assert_eq!(
        needed.with_unneeded_copies(Some(&point(10, [10, 10], None)), 7),
        [key(1)]
    );
    assert_eq!(needed.with_unneeded_copies(Some(&oldest), 7), []);
    assert_eq!(needed.with_unneeded_copies(None, 25), [key(1)], "a sample");
}

#[test]
fn copies_of_feature_level_8_stay_until_the_oldest_restore_point_names_a_newer_kind() {
    let released = |end_offset| FullLogUploadId {
        end_offset,
        uuid: Uuid::from_u128(7),
    };
    let keeps_shorter_copy = |named: Option<FullLogUploadId>| {
        let (oldest, newest) = (point(60, [0, 41], named), point(100, [0, 41], named));
        let needed = expiry(listed(), TERMS).needed(Some(&oldest), &newest);
        needed.contain_copy(key(1), released(499))
    };
    assert!(keeps_shorter_copy(None));
    assert!(
        keeps_shorter_copy(Some(released(500))),
        "an older broker may still name it after an unclean election"
    );
    let newer_kind = FullLogUploadId::new(500, MetadataOffset(40), Uuid::nil());
    assert!(!keeps_shorter_copy(Some(newer_kind)));
}

#[test]
fn a_copy_stays_while_its_partition_is_postponed() {
    let (mut oldest, newest) = (point(60, [0, 0], None), point(100, [0, 0], None));
    let slow = FullLogUploadId::new(500, MetadataOffset(20), Uuid::nil());
    for is_outdated in [false, true] {
        oldest.partitions.get_mut(&key(1)).unwrap().is_outdated = is_outdated;
        let needed = expiry(listed(), TERMS).needed(Some(&oldest), &newest);
        assert_eq!(needed.contain_copy(key(1), slow), is_outdated);
    }
}

#[test]
fn no_listing_with_holes_gives_up_a_restore_point_that_has_not_expired() {
    for holes in 0..1_u32 << 9 {
        let present = listed()
            .into_iter()
            .zip(0..)
            .filter(|(_, bit)| holes & (1 << bit) == 0);
        let oldest = oldest(present.map(|(point, _)| point).collect(), TERMS);
        assert!(oldest <= Some(60), "{holes:b}: {oldest:?}");
    }
}

#[test]
fn a_dead_end_counts_if_one_of_two_listings_has_it() {
    let mut complete = listed();
    (complete[6].0, complete[7].0) = (id(70, 50), id(80, 60));
    let mut partial = complete.clone();
    partial.remove(6);
    assert_eq!(oldest(partial.clone(), TERMS), Some(60));
    assert_eq!(oldest([partial, complete].concat(), TERMS), Some(50));
}

#[test]
fn a_pin_of_another_cluster_keeps_its_restore_point_for_a_day() {
    let mut expiry = expiry(listed(), TERMS);
    assert!(!expiry.pin(MetadataOffset(10), WallMs(-86_400_000)));
    assert!(expiry.pin(MetadataOffset(30), WallMs(-86_000_000)));
    assert!(expiry.pin(MetadataOffset(40), WallMs(9_000)));
    assert_eq!(expiry.oldest_candidates().next(), Some(id(30, 20)));
}

#[test]
fn a_backlog_is_spread_over_several_cleanups() {
    // One restore point per second, for three hours. The last case has returned to second 10 at second 9,000.
    for (previous, deleted) in [(8_999, 3_601 + BACKLOG_MAX), (10, 8_999)] {
        let previous = |second| if second == 9_000 { previous } else { second - 1 };
        let ids = Vec::from_iter((1..=10_800).map(|second| id(second * 1_000, previous(second) * 1_000)));
        let newest = *ids.last().unwrap();
        let terms = ExpiryTerms {
            now: newest.time,
            ..TERMS
        };
        let expiry = Expiry::new(ids.iter().map(|id| (*id, id.time)).collect(), newest, terms).unwrap();
        let oldest = expiry.oldest_candidates().next().unwrap();
        assert_eq!(expiry.before(oldest).count(), deleted);
    }
}

#[test]
fn unreadable_restore_points_are_skipped_in_steps() {
    let ids = Vec::from_iter((1..=20_000).map(|second| id(second * 1_000, (second - 1) * 1_000)));
    let newest = *ids.last().unwrap();
    let terms = ExpiryTerms {
        now: newest.time,
        ..TERMS
    };
    let mut expiry = Expiry::new(ids.iter().map(|id| (*id, id.time)).collect(), newest, terms).unwrap();
    let mut deleted = Vec::new();
    while expiry.skip_unreadable() {
        deleted.push(expiry.before(expiry.oldest_candidates().next().unwrap()).count());
    }
    assert_eq!(deleted, [13_601, 18_601, 19_998]);
}
