//! Tests of reassignments: replicas and leaders after each step.

use strom_types::{LeaderEpoch, PartitionEpoch};

use super::*;
use crate::partition_change::{ChangedPartition, PartitionChange, change_partition};
use crate::testing::ids;

/// A partition whose leader is the first of `isr`. The min ISR is 2, or 1 with a single replica.
fn partition(replicas: &[i32], isr: &[i32]) -> PartitionState {
    PartitionState {
        replicas: ids(replicas),
        adding: vec![],
        removing: vec![],
        directories: vec![],
        leader: isr.first().copied().map(BrokerId),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(9),
        isr: ids(isr),
        elr: vec![],
        last_known_elr: vec![],
        started_empty: vec![],
        recovering: false,
        restoring: false,
        awaits_replicas: false,
        unclean_epoch: None,
        min_isr: if replicas.len() > 1 { 2 } else { 1 },
    }
}

/// Applies a change while the brokers `dead` are down.
fn changed(state: &PartitionState, change: &PartitionChange, dead: &[i32]) -> ChangedPartition {
    let live = |id: BrokerId| !dead.contains(&id.get());
    let mut changed = change_partition(state, change, live).expect("a change");
    // The batch builder does the same.
    let places = changed.state.directories.iter_mut();
    places
        .filter(|index| **index == DirectoryIndex::UNPLACED)
        .for_each(|index| *index = DirectoryIndex::FIRST);
    changed.state.shorten_directories();
    assert_eq!(changed.state.check(), Ok(()), "{changed:?}");
    changed
}

/// Begins a reassignment of a topic with `min.insync.replicas=2`.
fn reassign(state: &PartitionState, assignment: Assignment) -> PartitionState {
    let change = PartitionChange {
        min_isr: Some(if assignment.replicas.len() > 1 { 2 } else { 1 }),
        assignment: Some(assignment),
        ..Default::default()
    };
    changed(state, &change, &[]).state
}

fn to(state: &PartitionState, target: &[i32]) -> PartitionState {
    reassign(state, Assignment::towards(state, &ids(target)))
}

fn in_sync(state: &PartitionState, isr: &[i32]) -> PartitionState {
    let change = PartitionChange {
        isr: Some(ids(isr)),
        ..Default::default()
    };
    changed(state, &change, &[]).state
}

type Lists<'a> = (&'a [i32], &'a [i32], &'a [i32], &'a [i32]);

/// Checks the replicas, added replicas, removed replicas and ISR.
#[track_caller]
fn expect(state: &PartitionState, (replicas, adding, removing, isr): Lists<'_>) {
    let got = (&state.replicas, &state.adding, &state.removing, &state.isr);
    assert_eq!(got, (&ids(replicas), &ids(adding), &ids(removing), &ids(isr)));
}

#[test]
fn old_replicas_are_removed_once_the_new_ones_are_in_sync() {
    let start = partition(&[1, 2, 3], &[1, 2, 3]);
    let moving = to(&start, &[4, 5, 3]);
    expect(&moving, (&[4, 5, 3, 1, 2], &[4, 5], &[1, 2], &[1, 2, 3]));
    assert_eq!(moving.started_empty, ids(&[4, 5]), "they have nothing yet");
    assert_eq!(
        (moving.leader, moving.leader_epoch),
        (Some(BrokerId(1)), LeaderEpoch(5))
    );
    let half = in_sync(&moving, &[1, 2, 3, 4]);
    expect(&half, (&[4, 5, 3, 1, 2], &[4, 5], &[1, 2], &[1, 2, 3, 4]));
    let done = in_sync(&half, &[1, 2, 3, 4, 5]);
    expect(&done, (&[4, 5, 3], &[], &[], &[3, 4, 5]));
    assert_eq!(
        (done.leader, done.leader_epoch),
        (Some(BrokerId(4)), LeaderEpoch(6))
    );
}

#[test]
fn removing_replicas_begins_a_new_leader_epoch() {
    let moving = to(&partition(&[1, 2], &[1, 2]), &[1, 3]);
    let done = in_sync(&moving, &[1, 2, 3]);
    expect(&done, (&[1, 3], &[], &[], &[1, 3]));
    assert_eq!(
        (done.leader, done.leader_epoch),
        (Some(BrokerId(1)), LeaderEpoch(6))
    );
}

#[test]
fn a_new_order_of_replicas_applies_at_once() {
    let start = partition(&[1, 2, 3], &[1, 2, 3]);
    let turned = to(&start, &[3, 1, 2]);
    expect(&turned, (&[3, 1, 2], &[], &[], &[1, 2, 3]));
    assert_eq!(
        (turned.leader, turned.leader_epoch),
        (Some(BrokerId(1)), LeaderEpoch(5))
    );
}

#[test]
fn increasing_the_replication_factor_does_not_block_producers() {
    let start = partition(&[1], &[1]);
    let growing = to(&start, &[1, 2, 3]);
    expect(&growing, (&[1, 2, 3], &[2, 3], &[], &[1]));
    assert_eq!((growing.min_isr, growing.min_isr_in_force()), (2, 1));
    let two = in_sync(&growing, &[1, 2]);
    assert_eq!(two.min_isr_in_force(), 1);
    let grown = in_sync(&two, &[1, 2, 3]);
    expect(&grown, (&[1, 2, 3], &[], &[], &[1, 2, 3]));
    assert_eq!(grown.min_isr_in_force(), 2);
    let shrunk = to(&grown, &[3]);
    expect(&shrunk, (&[3], &[], &[], &[3]));
    assert_eq!((shrunk.leader, shrunk.min_isr), (Some(BrokerId(3)), 1));
}

#[test]
fn no_replica_is_removed_while_too_few_others_are_in_sync() {
    // An example from Kafka: without the old replicas the ISR would be only broker 5.
    let fewer = to(&partition(&[0, 1, 2, 3, 4], &[0, 1]), &[2, 3, 4, 5]);
    expect(
        &in_sync(&fewer, &[0, 1, 5]),
        (&[2, 3, 4, 5, 0, 1], &[5], &[0, 1], &[0, 1, 5]),
    );
    // Without broker 1 the ISR would fall below its minimum. Kafka allows that.
    let moving = to(&partition(&[1, 2, 3], &[1]), &[4, 2, 3]);
    let waiting = in_sync(&moving, &[1, 4]);
    expect(&waiting, (&[4, 2, 3, 1], &[4], &[1], &[1, 4]));
    expect(&in_sync(&waiting, &[1, 4, 2]), (&[4, 2, 3], &[], &[], &[4, 2]));
}

#[test]
fn cancelling_restores_the_old_replicas() {
    let start = partition(&[1, 2, 3], &[1, 2, 3]);
    let begun = to(&start, &[4, 5, 3]);
    for moving in [&begun, &in_sync(&begun, &[1, 2, 3, 4])] {
        let back = reassign(moving, Assignment::reverted(moving));
        expect(&back, (&[3, 1, 2], &[], &[], &[1, 2, 3]));
        assert_eq!(
            (back.leader, back.leader_epoch),
            (Some(BrokerId(1)), LeaderEpoch(6))
        );
    }
}

#[test]
fn cancelling_keeps_records_that_only_new_replicas_have() {
    let moving = to(&partition(&[1, 2], &[1, 2]), &[3, 4]);
    let led_by_a_new_one = in_sync(&moving, &[3]);
    assert_eq!(led_by_a_new_one.leader, Some(BrokerId(3)));
    let back = reassign(&led_by_a_new_one, Assignment::reverted(&led_by_a_new_one));
    expect(&back, (&[1, 2, 3], &[3], &[3], &[3]));
    expect(&in_sync(&back, &[3, 1]), (&[1, 2, 3], &[3], &[3], &[3, 1]));
    expect(&in_sync(&back, &[3, 1, 2]), (&[1, 2], &[], &[], &[1, 2]));
    // The same holds if all replicas are down and only the new one has the last committed records.
    let down = PartitionState {
        leader: None,
        isr: vec![],
        elr: ids(&[3]),
        ..led_by_a_new_one
    };
    let back = reassign(&down, Assignment::reverted(&down));
    assert!(back.replicas.contains(&BrokerId(3)), "{back:?}");
}

#[test]
fn a_new_target_replaces_the_old_one() {
    let start = partition(&[1, 2], &[1, 2]);
    let moving = in_sync(&to(&start, &[3, 4]), &[1, 2, 3]);
    let other = to(&moving, &[4, 5]);
    expect(&other, (&[4, 5, 1, 2, 3], &[4, 5, 3], &[1, 2, 3], &[1, 2, 3]));
    expect(&in_sync(&other, &[1, 2, 3, 4, 5]), (&[4, 5], &[], &[], &[4, 5]));
    let back = reassign(&other, Assignment::reverted(&other));
    expect(&back, (&[1, 2], &[], &[], &[1, 2]));
    let same = Assignment::towards(&moving, &ids(&[3, 4]));
    assert_eq!((same.replicas, same.adding), (moving.replicas, moving.adding));
}

#[test]
fn an_election_from_the_elr_can_complete_a_reassignment() {
    let down = PartitionState {
        leader: None,
        elr: ids(&[1, 2]),
        ..partition(&[1, 2], &[])
    };
    let moving = to_while_down(&down, &[1]);
    expect(&moving, (&[1, 2], &[], &[2], &[]));
    let up = changed(&moving, &PartitionChange::default(), &[2]).state;
    expect(&up, (&[1], &[], &[], &[1]));
    assert_eq!(up.leader, Some(BrokerId(1)));
}

fn to_while_down(state: &PartitionState, target: &[i32]) -> PartitionState {
    let change = PartitionChange {
        assignment: Some(Assignment::towards(state, &ids(target))),
        ..Default::default()
    };
    changed(state, &change, &[1, 2]).state
}

#[test]
fn an_incomplete_replica_is_elected_only_on_request() {
    let moving = to(&partition(&[1], &[1]), &[2]);
    let unclean = |allow_incomplete| PartitionChange {
        isr: Some(vec![]),
        unclean: ids(&[1]),
        allow_unclean: true,
        allow_incomplete,
        ..Default::default()
    };
    assert_eq!(changed(&moving, &unclean(false), &[1]).state.leader, None);
    let elected = changed(&moving, &unclean(true), &[1]);
    assert!(elected.unclean);
    expect(&elected.state, (&[2], &[], &[], &[2]));
}

#[test]
fn directories_follow_their_replicas() {
    let start = PartitionState {
        directories: vec![DirectoryIndex(1), DirectoryIndex(2)],
        ..partition(&[1, 2], &[1, 2])
    };
    let moving = to(&start, &[3, 2]);
    let of = |state: &PartitionState, id| state.directory_of(BrokerId(id)).get();
    assert_eq!([1, 2, 3].map(|id| of(&moving, id)), [1, 2, 0]);
    let done = in_sync(&moving, &[1, 2, 3]);
    expect(&done, (&[3, 2], &[], &[], &[2, 3]));
    assert_eq!([2, 3].map(|id| of(&done, id)), [2, 0]);
}
