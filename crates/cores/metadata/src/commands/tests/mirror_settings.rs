//! Tests of the settings that change while a mirror runs: whether it is a standby, and the id of its source cluster.

use strom_types::{ErrorCode, NodeId};

use super::super::Command;
use super::code;
use crate::features::{JAVA_PATTERNS_LEVEL, MIRRORS_LEVEL, STANDBY_MIRRORS_LEVEL, STROM_VERSION, SUPPORTED};
use crate::image::{Image, MirrorImage};
use crate::testing::{World, uuid_bytes};
use crate::v1;
use crate::v1::alter_mirror_request::Action;
use crate::v1::feature_update::UpgradeType;
use crate::v1::metadata_record::Record;

fn cluster(level: i32) -> World {
    World::with_active(&[1, 2, 3]).at_level(level)
}

fn run(world: &mut World, command: Command) -> ErrorCode {
    let reply = world.run(command);
    let restored = Image::from_records(world.image.index, world.image.to_records()).expect("rebuilds");
    assert_eq!(restored.mirrors(), world.image.mirrors());
    code(reply.err().as_ref())
}

fn alter(world: &mut World, action: Action) -> ErrorCode {
    alter_with(world, action, v1::MirrorRecord::default())
}

fn alter_with(world: &mut World, action: Action, mut settings: v1::MirrorRecord) -> ErrorCode {
    settings.topics = vec![".*".into()];
    let request = v1::AlterMirrorRequest {
        mirror: "dr".into(),
        action: action.into(),
        settings: Some(settings),
        ..Default::default()
    };
    run(world, Command::AlterMirror(request))
}

/// Reports the cluster `source`. If it has the topic `orders`, `orders_id` is the topic's id there.
fn follow(world: &World, source: &str, orders_id: Option<u128>) -> Command {
    let orders = orders_id.map(|id| v1::SourceTopic {
        name: "orders".into(),
        topic_id: uuid_bytes(1),
        source_topic_id: uuid_bytes(id),
        partitions: 1,
        ..Default::default()
    });
    Command::FollowMirror(v1::FollowMirrorRequest {
        broker_id: 1,
        broker_epoch: world.epoch(1).get(),
        mirror: "dr".into(),
        topics: Vec::from_iter(orders),
        source_cluster_id: source.into(),
        absent_topics: Vec::new(),
    })
}

fn reach(world: &mut World, source: &str, orders_id: Option<u128>) -> ErrorCode {
    let command = follow(world, source, orders_id);
    run(world, command)
}

fn lower(world: &mut World) -> ErrorCode {
    let update = v1::FeatureUpdate {
        name: STROM_VERSION.into(),
        level: MIRRORS_LEVEL,
        upgrade_type: UpgradeType::SafeDowngrade.into(),
    };
    let request = v1::UpdateFeaturesRequest {
        updates: vec![update],
        validate_only: false,
    };
    let controllers = vec![(NodeId(1), Some(SUPPORTED))];
    run(world, Command::UpdateFeatures { request, controllers })
}

fn mirror(world: &World) -> &MirrorImage {
    world.image.mirrors().get("dr").unwrap()
}

#[test]
fn a_mirror_becomes_a_standby_and_an_ordinary_mirror_again() {
    let mut world = cluster(STANDBY_MIRRORS_LEVEL);
    assert_eq!(alter(&mut world, Action::SetStandby), ErrorCode::ResourceNotFound);
    for (action, is_standby) in [
        (Action::CreateStandby, true),
        (Action::ClearStandby, false),
        (Action::SetStandby, true),
    ] {
        for _ in 0..2 {
            assert_eq!(alter(&mut world, action), ErrorCode::None);
            assert_eq!(mirror(&world).is_standby, is_standby);
        }
    }
    assert_eq!(alter(&mut world, Action::Create), ErrorCode::DuplicateResource);
}

#[test]
fn a_standby_does_not_forward_writes() {
    let mut world = cluster(STANDBY_MIRRORS_LEVEL);
    let forwarding = v1::MirrorRecord {
        forwards_writes: true,
        ..Default::default()
    };
    let refused = alter_with(&mut world, Action::CreateStandby, forwarding.clone());
    assert_eq!(refused, ErrorCode::InvalidRequest);
    assert_eq!(
        alter_with(&mut world, Action::Create, forwarding),
        ErrorCode::None
    );
    assert_eq!(alter(&mut world, Action::SetStandby), ErrorCode::InvalidRequest);
}

#[test]
fn both_settings_wait_for_the_feature_level() {
    let mut world = cluster(MIRRORS_LEVEL);
    assert_eq!(
        alter(&mut world, Action::CreateStandby),
        ErrorCode::UnsupportedVersion
    );
    assert_eq!(alter(&mut world, Action::Create), ErrorCode::None);
    assert_eq!(
        alter(&mut world, Action::SetStandby),
        ErrorCode::UnsupportedVersion
    );
    assert_eq!(reach(&mut world, "kafka", Some(91)), ErrorCode::None);
    assert_eq!(mirror(&world).source_cluster_id, None);

    world = world.at_level(STANDBY_MIRRORS_LEVEL);
    assert_eq!(reach(&mut world, "kafka", None), ErrorCode::None);
    assert_eq!(mirror(&world).source_cluster_id.as_deref(), Some("kafka"));
}

#[test]
fn a_mirror_follows_only_its_first_source_cluster() {
    let mut world = cluster(STANDBY_MIRRORS_LEVEL);
    alter(&mut world, Action::Create);
    for invalid in [world.image.cluster_id().to_owned(), "x".repeat(256)] {
        assert_eq!(reach(&mut world, &invalid, Some(91)), ErrorCode::InvalidRequest);
    }
    let records = world.evaluate(follow(&world, "kafka", Some(91))).records;
    assert!(matches!(records[0].record, Some(Record::Mirror(_))));
    assert_eq!(reach(&mut world, "kafka", Some(91)), ErrorCode::None);
    assert!(world.image.topic_by_name("orders").is_some());

    let before = world.image.clone();
    assert_eq!(reach(&mut world, "other", Some(92)), ErrorCode::InvalidRequest);
    assert_eq!(reach(&mut world, "kafka", None), ErrorCode::None);
    assert_eq!(reach(&mut world, "", None), ErrorCode::None);
    assert_eq!(alter(&mut world, Action::Create), ErrorCode::None);
    assert_eq!(world.image, before);
}

#[test]
fn the_settings_of_a_request_set_neither_field() {
    let mut world = cluster(MIRRORS_LEVEL);
    let settings = v1::MirrorRecord {
        is_standby: true,
        source_cluster_id: "kafka".into(),
        ..Default::default()
    };
    assert_eq!(alter_with(&mut world, Action::Create, settings), ErrorCode::None);
    assert!(!mirror(&world).is_standby);
    assert_eq!(mirror(&world).source_cluster_id, None);
}

#[test]
fn a_downgrade_is_refused_for_a_standby_and_removes_the_source_cluster_id() {
    let mut world = cluster(STANDBY_MIRRORS_LEVEL);
    alter(&mut world, Action::CreateStandby);
    reach(&mut world, "kafka", None);
    assert_eq!(lower(&mut world), ErrorCode::InvalidUpdateVersion);
    alter(&mut world, Action::ClearStandby);
    assert_eq!(mirror(&world).source_cluster_id.as_deref(), Some("kafka"));
    assert_eq!(lower(&mut world), ErrorCode::None);
    assert_eq!(mirror(&world).source_cluster_id, None);
}

#[test]
fn patterns_in_javas_own_syntax_need_the_feature_level() {
    let settings = v1::MirrorRecord {
        excluded_groups: vec!["(?!shop).*".into()],
        ..Default::default()
    };
    let refused = alter_with(&mut cluster(MIRRORS_LEVEL), Action::Create, settings.clone());
    assert_eq!(refused, ErrorCode::UnsupportedVersion);
    let mut world = cluster(JAVA_PATTERNS_LEVEL);
    assert_eq!(alter_with(&mut world, Action::Create, settings), ErrorCode::None);
    assert_eq!(lower(&mut world), ErrorCode::InvalidUpdateVersion);
}
