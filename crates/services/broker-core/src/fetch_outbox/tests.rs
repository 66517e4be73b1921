//! Tests of the outbox, and of how it divides partitions among streams.

use strom_types::{LeaderEpoch, TopicId};

use super::leader_outbox::FORMER_PARTITIONS_MAX;
use super::*;

const LEADER: BrokerId = BrokerId(1);

fn key(partition: i32) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes([7; 16]), partition)
}

fn at(fetch_offset: i64) -> FetchPosition {
    FetchPosition {
        leader_epoch: LeaderEpoch(3),
        fetch_offset,
        last_fetched_epoch: LeaderEpoch(3),
        durable_offset: 0,
        log_start: 0,
    }
}

fn fetcher(leader: BrokerId, generation: u64, stream: usize) -> FetcherId {
    FetcherId {
        leader,
        generation,
        stream,
    }
}

fn following(streams_max: usize, partitions: &[i32]) -> FetchOutbox {
    let outbox = FetchOutbox::default();
    outbox.set_streams_max(streams_max);
    for partition in partitions {
        outbox.position(key(*partition), LEADER, at(5), true, false);
    }
    outbox
}

/// The partitions of each stream.
fn division(outbox: &FetchOutbox) -> Vec<Vec<i32>> {
    let (generation, wakes) = outbox.streams(LEADER);
    let of_stream = |stream| {
        let mut keys = outbox.restart_all(fetcher(LEADER, generation, stream));
        keys.sort_unstable();
        keys.iter().map(|key| key.partition).collect()
    };
    (0..wakes.len()).map(of_stream).collect()
}

#[test]
fn positions_coalesce_and_a_restart_is_not_lost() {
    let outbox = following(1, &[0]);
    outbox.position(key(0), LEADER, at(6), false, false);
    outbox.position(key(1), LEADER, at(1), false, false);
    let pending = outbox.take_updates(fetcher(LEADER, 0, 0));
    let expected = |restart, offset| FetchUpdate::Position {
        position: at(offset),
        restart,
    };
    assert_eq!(pending.updates[&key(0)], expected(true, 6));
    assert_eq!(pending.updates[&key(1)], expected(false, 1));
    assert!(outbox.take_updates(fetcher(LEADER, 0, 0)).updates.is_empty());
}

#[test]
fn a_partition_moves_to_another_leader() {
    let outbox = following(1, &[0]);
    outbox.stop(key(0));
    outbox.position(key(0), BrokerId(2), at(5), true, false);
    outbox.retry(key(0), ErrorCode::NotLeaderOrFollower);
    let (old, new) = (fetcher(LEADER, 0, 0), fetcher(BrokerId(2), 0, 0));
    assert!(!outbox.has_partitions(old));
    let old = outbox.take_updates(old);
    assert_eq!((old.updates[&key(0)], old.retries.len()), (FetchUpdate::Stop, 0));
    assert_eq!(outbox.take_updates(new).retries.len(), 1);
    assert_eq!(outbox.restart_all(new), [key(0)]);
}

#[tokio::test]
async fn leaders_are_announced_once_each() {
    let outbox = following(1, &[0]);
    outbox.position(key(1), BrokerId(2), at(5), true, false);
    let all = outbox.leaders_beyond(&HashSet::new()).await;
    assert_eq!(all.len(), 2);
    let new = outbox.leaders_beyond(&HashSet::from([LEADER])).await;
    assert_eq!(new[0].0, BrokerId(2));
}

#[test]
fn every_third_partition_of_a_topic_is_spread_over_three_streams() {
    assert_eq!(
        division(&following(3, &[0, 3, 6, 9, 12, 15])),
        [[0, 9], [3, 12], [6, 15]]
    );
}

#[test]
fn there_are_no_more_streams_than_partitions() {
    assert_eq!(division(&following(1_000_000, &[0, 1])), [[0], [1]]);
}

#[test]
fn a_partition_that_is_followed_again_returns_to_its_stream() {
    let outbox = following(2, &[0, 1, 2]);
    outbox.stop(key(0));
    outbox.position(key(0), LEADER, at(5), true, false);
    assert_eq!(division(&outbox), [vec![0, 2], vec![1]]);
}

#[test]
fn streams_of_an_earlier_generation_get_nothing() {
    let outbox = following(2, &[0, 1]);
    outbox.set_streams_max(2);
    let old = fetcher(LEADER, 0, 0);
    assert!(outbox.has_partitions(old), "the number has not changed");
    outbox.set_streams_max(1);
    outbox.position(key(1), LEADER, at(6), false, false);
    assert!(!outbox.has_partitions(old));
    assert!(outbox.take_updates(old).updates.is_empty() && outbox.restart_all(old).is_empty());
    assert_eq!(outbox.take_updates(fetcher(LEADER, 1, 0)).updates.len(), 1);
    assert_eq!(division(&outbox), [[0, 1]]);
}

#[test]
fn former_partitions_are_forgotten_with_a_new_generation() {
    let outbox = following(2, &[0]);
    for partition in (1..).take(FORMER_PARTITIONS_MAX + 100) {
        outbox.position(key(partition), LEADER, at(5), true, false);
        outbox.stop(key(partition));
    }
    assert_eq!(outbox.streams(LEADER).0, 1);
    assert_eq!(division(&outbox), [vec![0], vec![]]);
}

#[test]
fn a_healthy_stream_does_not_hide_the_lag_of_another() {
    let outbox = following(2, &[0, 1]);
    assert_eq!(outbox.record_lag(fetcher(LEADER, 0, 0), 500), 500);
    assert_eq!(outbox.record_lag(fetcher(LEADER, 0, 1), 0), 500);
    assert_eq!(outbox.record_lag(fetcher(LEADER, 0, 0), 7), 7);
}
