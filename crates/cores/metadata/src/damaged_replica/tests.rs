//! Tests of the steps that replace a damaged log.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;

use super::*;
use crate::commands::{BrokerChange, Command};
use crate::testing::{World, ids};

fn partition(replicas: &[i32], configs: &[(&str, &str)]) -> (World, TopicIdPartition) {
    let mut world = World::with_active(&[1, 2, 3]).at_level(SAFE_MODE_LEVEL);
    let key = TopicIdPartition::new(world.create("t", &[replicas], configs), 0);
    (world, key)
}

fn damaged(key: TopicIdPartition, last_epoch: i32, is_usable: bool) -> DamagedReplica {
    DamagedReplica {
        key,
        last_epoch: LeaderEpoch(last_epoch),
        is_usable,
    }
}

/// Returns what the broker does once the controller has handled its report.
fn report(world: &mut World, id: i32, replica: DamagedReplica) -> DamageAction {
    let (broker, epoch, replicas) = (BrokerId(id), world.epoch(id), vec![replica]);
    world
        .run(Command::DropDamaged {
            broker,
            epoch,
            replicas,
        })
        .unwrap();
    let state = world.image.partition(replica.key).unwrap();
    assert_eq!(
        replica.change(state, broker),
        None,
        "a repeated report changes nothing"
    );
    replica.action(&world.image, broker)
}

fn set_up(world: &mut World, id: i32, is_up: bool) {
    let change = BrokerChange {
        fenced: !is_up,
        ..BrokerChange::fence(BrokerId(id), world.epoch(id))
    };
    world.run(Command::ChangeBroker(change)).unwrap();
}

fn set_isr(world: &mut World, key: TopicIdPartition, isr: &[i32]) {
    let state = world.partition(key.topic_id, 0);
    let leader = state.leader.unwrap().get();
    let member = |id: &i32| v1::IsrMember {
        broker_id: *id,
        broker_epoch: world.epoch(*id).get(),
    };
    let request = v1::AlterPartitionRequest {
        broker_id: leader,
        broker_epoch: world.epoch(leader).get(),
        partitions: vec![v1::AlterPartition {
            topic_id: topic_id_bytes(key.topic_id),
            leader_epoch: state.leader_epoch.get(),
            partition_epoch: state.partition_epoch.get(),
            new_isr: isr.iter().map(member).collect(),
            ..Default::default()
        }],
    };
    world.run(Command::AlterPartition(request)).unwrap();
}

#[test]
fn a_log_that_recovery_found_damaged_is_recorded_as_partial_before_it_begins_again() {
    let (mut world, key) = partition(&[1, 2], &[]);
    set_isr(&mut world, key, &[1]);
    let replica = damaged(key, -1, false);
    assert_eq!(replica.action(&world.image, BrokerId(2)), DamageAction::Wait);
    assert_eq!(report(&mut world, 2, replica), DamageAction::RestartEmpty);
    assert_eq!(world.partition(key.topic_id, 0).started_empty, ids(&[2]));
    assert_eq!(report(&mut world, 3, replica), DamageAction::Forget);
}

#[test]
fn older_controllers_need_not_record_a_partial_log() {
    let mut world = World::with_active(&[1, 2]).at_level(SAFE_MODE_LEVEL - 1);
    let key = TopicIdPartition::new(world.create("t", &[&[1, 2]], &[]), 0);
    let action = |world: &World| damaged(key, -1, false).action(&world.image, BrokerId(2));
    assert_eq!(action(&world), DamageAction::Wait);
    set_isr(&mut world, key, &[1]);
    assert_eq!(action(&world), DamageAction::RestartEmpty);
}

#[test]
fn an_unclean_election_takes_a_partial_log_last() {
    let (mut world, key) = partition(&[1, 2, 3], &[("unclean.leader.election.enable", "true")]);
    set_isr(&mut world, key, &[1, 2]);
    report(&mut world, 2, damaged(key, 0, true));
    set_up(&mut world, 1, false);
    world.compare_logs(key.topic_id, &[(2, 5), (3, 5)]);
    assert_eq!(world.partition(key.topic_id, 0).leader, Some(BrokerId(3)));
}

#[test]
fn of_two_replicas_that_give_up_at_once_one_keeps_serving() {
    let (mut world, key) = partition(&[1, 2], &[]);
    let replica = damaged(key, 0, true);
    assert_eq!(report(&mut world, 1, replica), DamageAction::RestartEmpty);
    assert_eq!(report(&mut world, 2, replica), DamageAction::Resume);
    assert_eq!(world.state(key.topic_id, 0), (2, vec![2], vec![]));
}

#[test]
fn the_last_replica_resumes_in_a_new_epoch_unless_it_is_unusable() {
    for (is_usable, action, leader) in [(true, DamageAction::Resume, 1), (false, DamageAction::Wait, -1)] {
        let (mut world, key) = partition(&[1, 2], &[]);
        set_up(&mut world, 2, false);
        let replica = damaged(
            key,
            world.partition(key.topic_id, 0).leader_epoch.get(),
            is_usable,
        );
        assert_eq!(replica.action(&world.image, BrokerId(1)), DamageAction::Wait);
        assert_eq!(report(&mut world, 1, replica), action);
        assert_eq!(world.state(key.topic_id, 0).0, leader);
    }
}

#[test]
fn the_old_log_is_needed_until_the_new_one_is_in_sync() {
    let (mut world, key) = partition(&[1, 2], &[]);
    let replacement = |world: &World| LogReplacement::of(&world.image, key, BrokerId(1), LeaderEpoch(1));
    assert_eq!(replacement(&world), LogReplacement::Copying, "older metadata");
    report(&mut world, 1, damaged(key, 0, true));
    assert_eq!(replacement(&world), LogReplacement::Copying);
    set_isr(&mut world, key, &[2, 1]);
    assert_eq!(replacement(&world), LogReplacement::Finished);
}

#[test]
fn the_old_log_stays_if_the_partial_one_is_elected() {
    let (mut world, key) = partition(&[1, 2], &[("unclean.leader.election.enable", "true")]);
    report(&mut world, 1, damaged(key, 0, true));
    set_up(&mut world, 2, false);
    world.compare_logs(key.topic_id, &[(1, 5)]);
    assert_eq!(world.partition(key.topic_id, 0).isr, ids(&[1]));
    let replacement = LogReplacement::of(&world.image, key, BrokerId(1), LeaderEpoch(1));
    assert_eq!(replacement, LogReplacement::Uncertain);
}

#[test]
fn the_old_log_stays_if_an_unclean_election_has_replaced_its_leader() {
    let (mut world, key) = partition(&[1, 2], &[("unclean.leader.election.enable", "true")]);
    set_isr(&mut world, key, &[1]);
    set_up(&mut world, 2, false);
    let replica = damaged(key, world.partition(key.topic_id, 0).leader_epoch.get(), false);
    assert_eq!(report(&mut world, 1, replica), DamageAction::Wait);
    set_up(&mut world, 2, true);
    world.compare_logs(key.topic_id, &[(1, 0), (2, 5)]);
    assert_eq!(
        replica.action(&world.image, BrokerId(1)),
        DamageAction::RestartEmpty
    );
    let epoch = world.partition(key.topic_id, 0).leader_epoch;
    let replacement = LogReplacement::of(&world.image, key, BrokerId(1), epoch);
    assert_eq!(replacement, LogReplacement::Uncertain);
}

#[test]
fn an_epoch_after_that_of_the_metadata_is_damage_only_where_old_metadata_would_be_noticed() {
    let (world, key) = partition(&[1, 2, 3], &[]);
    let is_damaged = |world: &World, ahead: i32| {
        let state = world.image.partition(key).unwrap();
        DamagedReplica::has_impossible_epoch(
            &world.image,
            state,
            LeaderEpoch(state.leader_epoch.get() + ahead),
        )
    };
    assert!(is_damaged(&world, 1) && !is_damaged(&world, 0));
    assert!(!is_damaged(&world.at_level(SAFE_MODE_LEVEL - 1), 1));
}
