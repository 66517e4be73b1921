//! Tests of the rules for the topic of the schema registry.

use strom_config::{ConfigMap, SCHEMA_REGISTRY, is_schema_config, registry};
use strom_proto::convert::topic_id_bytes;
use strom_types::{ErrorCode, TopicId};

use super::super::{Command, Reply};
use super::{code, configs, features, mirrors};
use crate::features::SCHEMA_REGISTRY_LEVEL;
use crate::image::ConfigResource;
use crate::testing::{World, topic_id, uuid_bytes};
use crate::topic_settings::{BACKUP_DISABLE, CLEANUP_POLICY, ClusterConfigs, UNCLEAN_ELECTION};
use crate::v1;
use crate::v1::ConfigResourceType as Type;
use crate::v1::alter_mirror_request::Action;
use crate::v1::config_op::Kind;
use crate::v1::feature_update::UpgradeType;
use crate::v1::mirror_partition::State;

const NAME: &str = "_schemas";
const OWNED: (&str, &str) = (SCHEMA_REGISTRY, "true");
const COMPACT: (&str, &str) = (CLEANUP_POLICY, "compact");

fn cluster(level: i32) -> World {
    World::with_active(&[1, 2, 3]).at_level(level)
}

fn with_registry() -> (World, TopicId) {
    let mut world = cluster(SCHEMA_REGISTRY_LEVEL);
    let id = world.create(NAME, &[&[1, 2]], &[OWNED, COMPACT]);
    (world, id)
}

fn with_mirror(level: i32) -> World {
    let mut world = cluster(level);
    let settings = v1::MirrorRecord {
        topics: vec![NAME.into()],
        forwards_writes: true,
        ..Default::default()
    };
    let request = v1::AlterMirrorRequest {
        mirror: "old".into(),
        action: Action::Create.into(),
        settings: Some(settings),
        ..Default::default()
    };
    world.run(Command::AlterMirror(request)).unwrap();
    world
}

fn map(configs: &[(&str, &str)]) -> ConfigMap {
    let pairs = configs
        .iter()
        .map(|&(key, value)| (key.to_owned(), value.to_owned()));
    pairs.collect()
}

fn new_topic(name: &str, partitions: i32, configs: &[(&str, &str)]) -> v1::NewTopic {
    v1::NewTopic {
        name: name.into(),
        partitions,
        replication_factor: -1,
        topic_id: uuid_bytes(1),
        configs: map(configs),
        ..Default::default()
    }
}

fn validate_creation(world: &mut World, partitions: i32, configs: &[(&str, &str)]) -> ErrorCode {
    let request = v1::CreateTopicsRequest {
        topics: vec![new_topic("new", partitions, configs)],
        validate_only: true,
    };
    match world.run(Command::CreateTopics(request)) {
        Ok(Reply::CreateTopics(reply)) => code(reply.results[0].error.as_ref()),
        other => panic!("{other:?}"),
    }
}

fn set(world: &mut World, topic: &str, (key, value): (&str, &str)) -> ErrorCode {
    configs::alter(world, Type::Topic, topic, &[(key, Kind::Set, Some(value))])
}

fn unset(world: &mut World, key: &str) -> ErrorCode {
    configs::alter(world, Type::Topic, NAME, &[(key, Kind::Delete, None)])
}

/// By id if there is one.
fn delete(world: &mut World, id: Option<TopicId>) -> Option<v1::ServiceError> {
    let topic = v1::TopicName {
        name: id.map_or(NAME, |_| "").into(),
        topic_id: id.map(topic_id_bytes).unwrap_or_default(),
    };
    match world.run(Command::DeleteTopics(v1::DeleteTopicsRequest {
        topics: vec![topic],
    })) {
        Ok(Reply::DeleteTopics(mut reply)) => reply.results.remove(0).error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn configs_for_schemas_need_their_feature_level() {
    let keys = registry().topic_keys().filter(|key| is_schema_config(key.name));
    let defaults = Vec::from_iter(keys.map(|key| (key.name, key.default.unwrap())));
    assert_eq!(defaults.len(), 8);
    for (level, outcome) in [
        (SCHEMA_REGISTRY_LEVEL - 1, ErrorCode::InvalidConfig),
        (SCHEMA_REGISTRY_LEVEL, ErrorCode::None),
    ] {
        let mut world = cluster(level);
        world.create("t", &[&[1]], &[]);
        for &config in &defaults {
            assert_eq!(validate_creation(&mut world, 1, &[config]), outcome, "{config:?}");
            assert_eq!(set(&mut world, "t", config), outcome, "{config:?}");
        }
    }
}

#[test]
fn the_level_cannot_be_lowered_while_a_topic_has_a_config_for_schemas() {
    let (mut world, _) = with_registry();
    let lower =
        |world: &mut World| features::set(world, &[], SCHEMA_REGISTRY_LEVEL - 1, UpgradeType::SafeDowngrade);
    assert!(lower(&mut world).unwrap().contains(NAME));
    assert_eq!(unset(&mut world, SCHEMA_REGISTRY), ErrorCode::None);
    assert_eq!(lower(&mut world), None);
}

#[test]
fn the_image_shows_which_topics_are_validated() {
    let (mut world, of_registry) = with_registry();
    let id = world.create("t", &[&[1]], &[("confluent.value.schema.validation", "true")]);
    assert!(world.image.schema_validation(id).is_some() && !world.image.is_schema_registry(id));
    assert_eq!(world.image.schema_validation(of_registry), None);
}

#[test]
fn configs_that_could_lose_schemas_are_refused() {
    let (mut world, _) = with_registry();
    let refused = ErrorCode::InvalidConfig;
    for config in [
        (CLEANUP_POLICY, "delete"),
        (CLEANUP_POLICY, "compact,delete"),
        (UNCLEAN_ELECTION, "true"),
        (BACKUP_DISABLE, "true"),
    ] {
        assert_eq!(
            validate_creation(&mut world, 1, &[OWNED, COMPACT, config]),
            refused
        );
        assert_eq!(set(&mut world, NAME, config), refused, "{config:?}");
    }
    assert_eq!(validate_creation(&mut world, 1, &[OWNED]), refused);
    assert_eq!(unset(&mut world, CLEANUP_POLICY), refused);
    assert_eq!(validate_creation(&mut world, 2, &[OWNED, COMPACT]), refused);
    world.create("wide", &[&[1], &[2]], &[COMPACT]);
    assert_eq!(set(&mut world, "wide", OWNED), refused);
}

#[test]
fn a_default_never_enables_unclean_elections_for_the_registry() {
    let (mut world, id) = with_registry();
    let enable = [(UNCLEAN_ELECTION, Kind::Set, Some("true"))];
    assert_eq!(
        configs::alter(&mut world, Type::Broker, "", &enable),
        ErrorCode::None
    );
    assert_eq!(unset(&mut world, UNCLEAN_ELECTION), ErrorCode::None);
    let none = ConfigMap::new();
    let defaults = ClusterConfigs::of(&world.image, &none);
    assert!(defaults.topic_defaults().unclean_election);
    assert!(!defaults.topic(&world.image, id).unclean_election);
}

#[test]
fn the_topic_is_deleted_only_after_it_was_taken_from_the_registry() {
    let (mut world, id) = with_registry();
    for id in [None, Some(id)] {
        let error = delete(&mut world, id).unwrap();
        assert_eq!(code(Some(&error)), ErrorCode::PolicyViolation);
        assert!(error.message.contains(SCHEMA_REGISTRY), "{error:?}");
    }
    assert_eq!(unset(&mut world, SCHEMA_REGISTRY), ErrorCode::None);
    assert_eq!(delete(&mut world, None), None);
}

#[test]
fn no_single_request_lets_schemas_expire() {
    let (mut world, id) = with_registry();
    let replace_all = configs::resource(
        Type::Topic,
        NAME,
        &[("segment.ms", Kind::Set, Some("60000"))],
        true,
    );
    assert_eq!(
        configs::run(&mut world, vec![replace_all], false),
        [ErrorCode::None]
    );
    let remove_both = [SCHEMA_REGISTRY, CLEANUP_POLICY].map(|key| (key, Kind::Delete, None));
    assert_eq!(
        configs::alter(&mut world, Type::Topic, NAME, &remove_both),
        ErrorCode::InvalidConfig
    );
    let own = world.image.config_map(&ConfigResource::Topic(id));
    assert_eq!([&own[SCHEMA_REGISTRY], &own[CLEANUP_POLICY]], ["true", "compact"]);
}

#[test]
fn the_topic_gets_no_more_partitions() {
    let (mut world, _) = with_registry();
    let request = v1::CreatePartitionsRequest {
        topics: vec![v1::NewPartitions {
            name: NAME.into(),
            count: 2,
            assignments: Vec::new(),
        }],
        validate_only: false,
    };
    let Ok(Reply::CreatePartitions(reply)) = world.run(Command::CreatePartitions(request)) else {
        panic!("no results");
    };
    assert_eq!(code(reply.results[0].error.as_ref()), ErrorCode::PolicyViolation);
}

#[test]
fn a_restored_topic_belongs_to_the_registry_only_under_its_own_name() {
    for (name, is_owned) in [(NAME, true), ("old-schemas", false)] {
        let mut world = cluster(SCHEMA_REGISTRY_LEVEL);
        let source = v1::BackupTopic {
            origin: Some(v1::RestoreOrigin {
                cluster_id: "cluster".into(),
                ..Default::default()
            }),
            topic_id: uuid_bytes(50),
            name: NAME.into(),
            replication_factor: 2,
            leader_epochs: vec![7],
            configs: map(&[OWNED, COMPACT]),
            ..Default::default()
        };
        let request = v1::RestoreTopicRequest {
            topic: Some(new_topic(name, -1, &[])),
            source: Some(source),
            ..Default::default()
        };
        world.run(Command::RestoreTopic(Box::new(request))).unwrap();
        let id = world.image.topic_by_name(name).unwrap().id;
        assert_eq!(world.image.is_schema_registry(id), is_owned, "{name}");
    }
}

#[test]
fn a_copy_of_the_topic_can_be_deleted_only_before_its_promotion() {
    let mut world = with_mirror(SCHEMA_REGISTRY_LEVEL);
    let follow = |world: &mut World, id| mirrors::follow(world, NAME, [id, 91], 1, &[OWNED, COMPACT]);
    assert_eq!(follow(&mut world, 1), ErrorCode::None);
    assert!(world.image.is_schema_registry(topic_id(1)));
    assert_eq!(delete(&mut world, None), None);

    assert_eq!(follow(&mut world, 2), ErrorCode::None);
    assert_eq!(mirrors::alter(&mut world, Action::Promote, &[]), ErrorCode::None);
    assert_eq!(
        mirrors::report(&mut world, 2, 0, State::Promoted),
        ErrorCode::None
    );
    assert_eq!(
        code(delete(&mut world, None).as_ref()),
        ErrorCode::PolicyViolation
    );
}

#[test]
fn the_topic_is_reverted_only_after_it_was_taken_from_the_registry() {
    let mut world = with_mirror(SCHEMA_REGISTRY_LEVEL);
    mirrors::follow(&mut world, NAME, [1, 91], 1, &[COMPACT]);
    mirrors::alter(&mut world, Action::Promote, &[]);
    mirrors::report(&mut world, 1, 0, State::Promoted);
    assert_eq!(set(&mut world, NAME, OWNED), ErrorCode::None);
    assert_eq!(
        mirrors::alter(&mut world, Action::Revert, &[]),
        ErrorCode::PolicyViolation
    );
    assert_eq!(unset(&mut world, SCHEMA_REGISTRY), ErrorCode::None);
    assert_eq!(mirrors::alter(&mut world, Action::Revert, &[]), ErrorCode::None);
}

#[test]
fn a_topic_is_copied_even_if_it_cannot_belong_to_the_registry_yet() {
    let mut world = with_mirror(SCHEMA_REGISTRY_LEVEL - 1);
    let follow = |world: &mut World| mirrors::follow(world, NAME, [1, 91], 1, &[OWNED, COMPACT]);
    assert_eq!(follow(&mut world), ErrorCode::InvalidConfig);
    assert_eq!(
        world.image.config_map(&ConfigResource::Topic(topic_id(1))),
        map(&[COMPACT])
    );
    let mut world = world.at_level(SCHEMA_REGISTRY_LEVEL);
    assert_eq!(follow(&mut world), ErrorCode::None);
    assert!(world.image.is_schema_registry(topic_id(1)));
}
