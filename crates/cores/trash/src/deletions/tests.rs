//! Which deletions a user sees, and where their records come from.

use std::ops::Range;

use super::*;
use crate::Reason::{Moved, StartAdvanced, Stray, TopicDeleted, Truncated};

fn id(topic: u8) -> TopicId {
    TopicId::from_bytes([topic; 16])
}

/// Copies with a higher end were deleted later.
fn copy(topic: u8, reason: Reason, partition: i32, broker_id: i32, offsets: Range<Offset>) -> TrashCopy {
    TrashCopy {
        topic_id: topic_id_bytes(id(topic)),
        topic: "orders".to_owned(),
        partition,
        reason: reason.into(),
        source: Some(v1::TrashSource {
            broker_id,
            entry_id: offsets.end.unsigned_abs() + 1,
            start_offset: offsets.start,
            end_offset: offsets.end,
            ..Default::default()
        }),
        deleted_end_offset: offsets.end,
        original_start_offset: offsets.start,
        deleted_ms: offsets.end,
        ..Default::default()
    }
}

/// Topics 1 and 2 were deleted in this order, and topic 3 exists. Broker 3 is not in sync.
fn inventory(partitions: usize, copies: Vec<TrashCopy>) -> TrashInventory {
    let partition = v1::TrashedPartition {
        leader_epoch: 0,
        replicas: vec![1, 2, 3],
        complete_replicas: vec![1, 2],
    };
    let topics = [(1, Some(1)), (2, Some(2)), (3, None)].map(|(topic, deleted_ms)| {
        let layout = TopicLayout {
            name: "orders".to_owned(),
            deleted_ms,
            partitions: vec![partition.clone(); partitions],
            ..Default::default()
        };
        (id(topic), layout)
    });
    TrashInventory {
        copies,
        topics: topics.into(),
        ..Default::default()
    }
}

fn brokers(deletion: &Deletion<'_>) -> Vec<i32> {
    let copies = deletion.sources.deleted.iter();
    copies.map(|copy| source_of(copy).broker_id).collect()
}

#[test]
fn the_default_is_the_likeliest_mistake() {
    let copies = vec![
        copy(1, TopicDeleted, 0, 1, 0..10),
        copy(3, StartAdvanced, 0, 1, 0..20),
        copy(2, TopicDeleted, 0, 1, 0..0),
        copy(3, Truncated, 0, 1, 25..30),
        copy(3, Moved, 0, 1, 0..40),
    ];
    let mut trash = inventory(1, copies);
    let records: Vec<i64> = trash.deletions().iter().map(Deletion::records).collect();
    assert_eq!(records, [10, 20, 0, 5, 40]);
    trash.topics.get_mut(&id(1)).unwrap().is_restored = true;
    assert_eq!(trash.deletions()[0].reason, StartAdvanced);
}

#[test]
fn complete_replicas_share_the_work() {
    let copies = (0..3).flat_map(|partition| {
        [
            copy(1, TopicDeleted, partition, 1, 5..10),
            copy(
                1,
                TopicDeleted,
                partition,
                2,
                if partition == 2 { 4..10 } else { 5..10 },
            ),
            copy(1, TopicDeleted, partition, 3, 0..12),
            copy(1, Stray, partition, 1, 0..3),
        ]
    });
    let trash = inventory(3, copies.collect());
    let deletions = trash.deletions();
    assert_eq!((deletions.len(), brokers(&deletions[0])), (1, vec![1, 2, 2]));
    assert!(deletions[0].sources.losses.is_empty());
}

#[test]
fn a_second_restore_tries_another_complete_copy() {
    let copies = (1..=3).map(|broker| copy(1, TopicDeleted, 0, broker, 0..10));
    let mut trash = inventory(1, copies.collect());
    for broker in [1, 2, 1] {
        assert_eq!(brokers(&trash.deletions()[0]), [broker]);
        trash
            .topics
            .get_mut(&id(1))
            .unwrap()
            .tried_sources
            .insert((0, broker));
    }
}

#[test]
fn everything_that_may_be_missing_is_a_loss() {
    let mut copies: Vec<TrashCopy> = (0..3).map(|at| copy(1, TopicDeleted, at, 1, 5..10)).collect();
    (copies[1].has_gaps, copies[2].original_start_offset) = (true, 0);
    copies.push(copy(1, TopicDeleted, 3, 3, 0..7));
    let mut trash = inventory(5, copies);
    let expected = [
        "partition 1 lacks records between the offsets 5 and 10",
        "partition 2 lacks the offsets 0 to 4",
        "partition 3 may lack records from offset 7 on",
        "partition 4 is not in the trash",
    ];
    assert_eq!(trash.deletions()[0].sources.losses, expected);
    assert_eq!(trash.deletions()[0].sources.outdated, [3, 4]);
    trash.silent_brokers.insert(2);
    let deletions = trash.deletions();
    assert_eq!(deletions[0].topic_id, id(2), "the silent broker may have it");
    assert_eq!(deletions[1].sources.losses.len(), 4);
    assert!(deletions[1].sources.losses[3].contains("broker 2 may have more"));
}

#[test]
fn a_forgotten_topic_is_restored_from_its_longest_log() {
    let trash = inventory(1, vec![copy(9, Stray, 0, 1, 0..5), copy(9, Stray, 0, 2, 3..9)]);
    let deletions = trash.deletions();
    assert_eq!(
        (deletions[0].reason, brokers(&deletions[0])),
        (TopicDeleted, vec![2])
    );
    assert!(deletions[0].sources.losses[0].contains("unknown"));
}

#[test]
fn partitions_that_have_lost_nothing_are_copied_too() {
    let trash = inventory(2, vec![copy(3, StartAdvanced, 0, 1, 0..5)]);
    assert_eq!(trash.deletions()[0].sources.live, [1]);
    let trash = inventory(
        2,
        vec![
            copy(1, StartAdvanced, 0, 1, 0..5),
            copy(1, TopicDeleted, 1, 1, 0..5),
        ],
    );
    assert_eq!(trash.deletions()[1].sources.unchanged, [&trash.copies[1]]);
}

#[test]
fn a_broker_with_a_problem_may_lack_the_live_log() {
    let mut trash = inventory(1, vec![copy(3, StartAdvanced, 0, 1, 0..5)]);
    trash.silent_brokers.insert(1);
    assert!(trash.deletions()[2].sources.losses[0].contains("from offset 5 on"));
}

#[test]
fn each_truncation_of_a_partition_has_its_own_id() {
    let mut trash = inventory(
        2,
        vec![copy(3, Truncated, 0, 1, 3..5), copy(3, Truncated, 0, 2, 3..5)],
    );
    let first = trash.deletions()[0].id.clone();
    trash
        .copies
        .extend([copy(3, Truncated, 1, 1, 3..6), copy(3, Truncated, 0, 1, 7..9)]);
    let is_first: Vec<bool> = trash.deletions().iter().map(|row| row.id == first).collect();
    assert_eq!(is_first, [false, true]);
}

#[test]
fn a_purge_covers_topics_and_records_that_no_broker_lists() {
    let trash = inventory(1, vec![copy(9, Stray, 0, 1, 0..5), copy(3, Moved, 0, 1, 0..50)]);
    let purges = trash.purges(&[((id(3), 0), 7)].into());
    let found: Vec<_> = purges
        .iter()
        .map(|purge| (purge.is_final, purge.ranges.len()))
        .collect();
    assert_eq!(found, [(true, 0), (true, 0), (false, 1), (true, 0)]);
    assert_eq!(purges[2].ranges[0].end_offset, 7);
}

#[test]
fn a_deleted_topic_gets_its_last_records_rather_than_expired_ones() {
    let copies = vec![
        copy(1, TopicDeleted, 0, 1, 0..10),
        copy(1, TopicDeleted, 0, 2, 5..12),
    ];
    assert_eq!(brokers(&inventory(1, copies).deletions()[0]), [2]);
}

#[test]
fn expired_records_return_from_the_object_store_rather_than_from_an_equal_disk() {
    let mut copies = [1, 2].map(|broker| copy(3, StartAdvanced, 0, broker, 0..10));
    copies[1].source.as_mut().unwrap().remote_end_offset = 8;
    assert_eq!(brokers(&inventory(1, copies.into()).deletions()[0]), [2]);
}

#[test]
fn a_tiered_partition_with_an_unknown_log_start_may_have_deleted_records() {
    let mut trash = inventory(2, vec![copy(3, StartAdvanced, 0, 1, 0..10)]);
    assert!(trash.deletions()[0].sources.losses.is_empty());
    trash.unknown_starts = [0, 1].map(|number| TopicIdPartition::new(id(3), number)).into();
    assert_eq!(
        trash.deletions()[0].sources.losses,
        [0, 1].map(|number| format!("partition {number} may lack its deleted records"))
    );
}

#[test]
fn an_evicted_partition_is_a_loss_unless_another_replica_has_it() {
    let mut trash = inventory(2, vec![copy(3, StartAdvanced, 0, 1, 5..5)]);
    trash.copies[0].has_gaps = true;
    assert!(trash.deletions().is_empty());
    trash.copies.push(copy(3, StartAdvanced, 1, 1, 0..5));
    assert_eq!(
        trash.deletions()[0].sources.losses,
        ["partition 0 lacks some records before offset 5"]
    );
    for broker in [3, 2] {
        trash.copies.push(copy(3, StartAdvanced, 0, broker, 0..5));
        assert_eq!(brokers(&trash.deletions()[0]), [broker, 1]);
    }
    assert!(trash.deletions()[0].sources.losses.is_empty());
}

#[test]
fn compaction_is_undone_from_the_replica_with_the_most_originals() {
    for fuller in [1, 2] {
        let copies = [1, 2].map(|broker| TrashCopy {
            restored_bytes: if broker == fuller { 900 } else { 300 },
            ..copy(3, Reason::Compacted, 0, broker, 0..20)
        });
        assert_eq!(brokers(&inventory(1, copies.into()).deletions()[0]), [fuller]);
    }
}
