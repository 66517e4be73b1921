//! Tests of the votes on cluster settings in the metadata.

use strom_config::ConfigMap;
use strom_types::{BrokerId, ErrorCode, NodeId, Role};
use uuid::Uuid;

use super::super::{Command, ControllerChange, SettingVote};
use super::brokers::registration;
use super::configs::alter;
use crate::features::{CLUSTER_SETTINGS_LEVEL, STROM_VERSION};
use crate::image::{ConfigResource, ControllerId, ControllerImage, Delta, Image};
use crate::testing::{TestBroker, World};
use crate::v1;

const MIN_ISR: &str = "min.insync.replicas";
const RETENTION: &str = "log.retention.ms";
const UNCLEAN: &str = "unclean.leader.election.enable";

fn map(pairs: &[(&str, &str)]) -> ConfigMap {
    let pairs = pairs.iter();
    pairs
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

fn vote(world: &mut World, role: Role, node_id: i32, values: &[(&str, &str)]) {
    let values = map(values);
    let vote = SettingVote {
        role,
        node_id,
        values,
    };
    world.run(Command::VoteOnSettings(vote)).expect("counted");
}

fn in_force<'a>(world: &'a World, name: &str) -> Option<&'a str> {
    world.image.voted_settings()?.get(name).map(String::as_str)
}

fn set_level(world: &mut World, level: i32) -> Result<(), String> {
    let upgrade_type = match level < world.image.feature_level() {
        true => v1::feature_update::UpgradeType::SafeDowngrade,
        false => v1::feature_update::UpgradeType::Upgrade,
    };
    let request = v1::UpdateFeaturesRequest {
        updates: vec![v1::FeatureUpdate {
            name: STROM_VERSION.to_owned(),
            level,
            upgrade_type: upgrade_type.into(),
        }],
        validate_only: false,
    };
    let controllers = Vec::new();
    let reply = world.run(Command::UpdateFeatures { request, controllers });
    reply.map(drop).map_err(|error| error.message)
}

#[test]
fn the_minimum_isr_of_the_brokers_applies_to_old_and_new_topics_after_the_upgrade() {
    let mut world = World::with_active(&[1, 2]).at_level(9);
    let old = world.create("old", &[&[1, 2]], &[]);
    vote(&mut world, Role::Broker, 1, &[(MIN_ISR, "2")]);
    assert_eq!(world.image.voted_settings(), None);
    assert_eq!(world.image.topic(old).unwrap().other_min_isr(2), Some(1));
    set_level(&mut world, CLUSTER_SETTINGS_LEVEL).unwrap();
    let before = world.image.clone();
    assert!(before.lacks_vote(Role::Broker, 1, &ConfigMap::new()));
    vote(
        &mut world,
        Role::Broker,
        1,
        &[(MIN_ISR, "2"), ("num.partitions", "7")],
    );
    assert!(!world.image.lacks_vote(Role::Broker, 1, &map(&[(MIN_ISR, "2")])));
    assert_eq!(world.image.voted_settings_of(BrokerId(2)), None);
    assert_eq!(
        Delta::between(&before, &world.image).configs,
        [ConfigResource::BrokerDefault]
    );
    let new = world.create("new", &[&[1, 2], &[2, 1]], &[]);
    assert_eq!([old, new].map(|topic| world.partition(topic, 0).min_isr), [2, 2]);
    assert_eq!(world.image.topic(old).unwrap().other_min_isr(2), None);
    let snapshot = Image::from_records(world.image.index, world.image.to_records());
    assert_eq!(snapshot.as_ref(), Ok(&world.image));
}

#[test]
fn the_first_vote_of_a_broker_does_not_suspend_the_values_of_the_controller() {
    let mut world = World::with_active(&[1, 2]).at_level(CLUSTER_SETTINGS_LEVEL);
    world.settings.static_configs = map(&[(MIN_ISR, "2")]);
    let topic = world.create("orders", &[&[1, 2]], &[]);
    vote(&mut world, Role::Broker, 1, &[]);
    assert_eq!(
        (in_force(&world, MIN_ISR), world.partition(topic, 0).min_isr),
        (Some("2"), 2)
    );
    let index = world.image.index;
    vote(&mut world, Role::Broker, 1, &[]);
    assert_eq!(world.image.index, index, "a repeated vote writes nothing");
}

#[test]
fn a_single_broker_registers_together_with_its_edit() {
    let mut world = World::with_active(&[1]).at_level(CLUSTER_SETTINGS_LEVEL);
    world.create("orders", &[&[1]], &[]);
    for (incarnation, value) in [(1, "5"), (2, "900"), (3, "5")] {
        let values = map(&[(RETENTION, value)]);
        let request = v1::RegisterBrokerRequest {
            setting_vote: Some(v1::SettingVote { values }),
            ..registration(1, incarnation)
        };
        world.run(Command::RegisterBroker(request)).expect("registers");
        assert_eq!(in_force(&world, RETENTION), Some(value));
    }
}

#[test]
fn a_stopped_broker_keeps_its_vote_until_it_is_unregistered() {
    let brokers = [TestBroker::active(1), TestBroker::fenced(2)];
    let mut world = World::new(&brokers).at_level(CLUSTER_SETTINGS_LEVEL);
    world.create("orders", &[&[1]], &[]);
    for (id, value) in [(1, "5"), (2, "5"), (1, "900")] {
        vote(&mut world, Role::Broker, id, &[(RETENTION, value)]);
    }
    assert_eq!(
        (in_force(&world, RETENTION), world.image.setting_disputes().len()),
        (Some("5"), 1)
    );
    let refusal = set_level(&mut world, 9).unwrap_err();
    assert!(refusal.contains(RETENTION), "{refusal}");
    let request = v1::UnregisterBrokerRequest { broker_id: 2 };
    world.run(Command::UnregisterBroker(request)).expect("is gone");
    assert_eq!(in_force(&world, RETENTION), Some("900"));
    set_level(&mut world, 9).unwrap();
    assert_eq!(world.image.voted_settings(), None);
}

#[test]
fn the_first_brokers_of_a_new_cluster_do_not_outvote_a_later_one() {
    let mut world = World::with_active(&[1, 2]).at_level(CLUSTER_SETTINGS_LEVEL);
    for id in [1, 2] {
        vote(&mut world, Role::Broker, id, &[(RETENTION, "5")]);
    }
    let request = v1::RegisterBrokerRequest {
        setting_vote: Some(v1::SettingVote::default()),
        ..registration(3, 3)
    };
    world.run(Command::RegisterBroker(request)).expect("registers");
    world.create("orders", &[&[1]], &[]);
    vote(&mut world, Role::Broker, 1, &[(RETENTION, "6")]);
    assert_eq!(in_force(&world, RETENTION), None, "the default is the longest");
}

#[test]
fn a_controller_votes_until_it_leaves_the_quorum() {
    let mut world = World::with_active(&[1]).at_level(CLUSTER_SETTINGS_LEVEL);
    let id = |node| ControllerId {
        node: NodeId(node),
        generation: 0,
    };
    let members = [0, 7].map(|node| ControllerImage {
        id: id(node),
        storage: Uuid::from_u128(1),
        endpoint: format!("controller-{node}:9190"),
        voter: true,
    });
    let publish = ControllerChange::Publish(members.into());
    world.run(Command::ChangeControllers(publish)).expect("published");
    world.settings.static_configs = map(&[(UNCLEAN, "true")]);
    vote(&mut world, Role::Controller, 7, &[]);
    assert_eq!(in_force(&world, UNCLEAN), None);
    let forget = ControllerChange::Forget(id(7));
    world.run(Command::ChangeControllers(forget)).expect("removed");
    assert_eq!(in_force(&world, UNCLEAN), Some("true"));
}

#[test]
fn compaction_ends_with_the_vote_that_changes_the_policy_of_a_replica() {
    let (compact, delete) = ("compact", "delete");
    // In the second case, broker 2 has compacted by its own file until its first vote.
    for votes in [
        &[(1, compact), (2, compact), (1, delete), (2, delete)][..],
        &[(1, delete), (2, compact)][..],
    ] {
        let mut world = World::with_active(&[1, 2]).at_level(CLUSTER_SETTINGS_LEVEL);
        let topic = world.create("orders", &[&[1, 2]], &[]);
        for (broker, policy) in votes {
            assert_eq!(world.image.safeguards.witnesses, Default::default());
            vote(
                &mut world,
                Role::Broker,
                *broker,
                &[("log.cleanup.policy", *policy)],
            );
        }
        let history = world.image.safeguards.witnesses.history(topic);
        assert_eq!(history.compaction_ended_at, world.image.index, "{votes:?}");
    }
}

fn alter_retention(world: &mut World, broker: &str, value: Option<&str>) {
    let kind = match value {
        Some(_) => v1::config_op::Kind::Set,
        None => v1::config_op::Kind::Delete,
    };
    let code = alter(
        world,
        v1::ConfigResourceType::Broker,
        broker,
        &[(RETENTION, kind, value)],
    );
    assert_eq!(code, ErrorCode::None);
}

#[track_caller]
fn assert_dynamic_retention(world: &World, wanted: Option<&str>, disputes: usize) {
    for broker in world.image.brokers() {
        let layer = world.image.dynamic_layer_of(broker.id);
        assert_eq!(layer.get(RETENTION).map(String::as_str), wanted);
    }
    assert_eq!(world.image.setting_disputes().len(), disputes);
}

#[test]
fn a_dynamic_value_for_one_broker_is_its_vote() {
    let mut world = World::with_active(&[1, 2]).at_level(CLUSTER_SETTINGS_LEVEL);
    for id in [1, 2] {
        vote(&mut world, Role::Broker, id, &[]);
    }
    for (broker, value, wanted, disputes) in [
        ("1", Some("5"), None, 1),
        ("", Some("900"), None, 1),
        ("2", Some("5"), Some("5"), 0),
        ("1", None, Some("5"), 1),
        ("2", None, None, 0),
    ] {
        alter_retention(&mut world, broker, value);
        assert_dynamic_retention(&world, wanted, disputes);
    }
}

#[test]
fn a_dynamic_value_for_the_only_broker_applies_at_once_and_stays_when_another_joins() {
    let mut world = World::with_active(&[1]).at_level(CLUSTER_SETTINGS_LEVEL);
    vote(&mut world, Role::Broker, 1, &[]);
    alter_retention(&mut world, "", Some("900"));
    alter_retention(&mut world, "1", Some("5"));
    assert_dynamic_retention(&world, Some("5"), 0);
    let request = v1::RegisterBrokerRequest {
        setting_vote: Some(v1::SettingVote::default()),
        ..registration(3, 3)
    };
    world.run(Command::RegisterBroker(request)).expect("registers");
    assert_dynamic_retention(&world, Some("5"), 1);
}

#[test]
fn the_safest_dynamic_value_applies_after_the_upgrade() {
    for (own, wanted) in [("900", Some("900")), ("5", None)] {
        let mut world = World::with_active(&[1, 2]).at_level(9);
        alter_retention(&mut world, "2", Some(own));
        set_level(&mut world, CLUSTER_SETTINGS_LEVEL).unwrap();
        for id in [1, 2] {
            vote(&mut world, Role::Broker, id, &[(RETENTION, "60")]);
        }
        assert_dynamic_retention(&world, wanted, 1);
    }
}
