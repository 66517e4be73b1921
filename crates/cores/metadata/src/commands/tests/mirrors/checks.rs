//! Tests of feature level 10: reserved names, promotions that wait, and the times at which copies were complete.

use strom_config::FORMER_TOPIC_IDS;
use strom_proto::v1::feature_update::UpgradeType;
use strom_proto::v1::metadata_record::Record;
use strom_types::WallMs;

use super::*;
use crate::commands::tests::features::set;
use crate::features::{MIRROR_CHECKS_LEVEL, SUPPORTED};
use crate::image::{ConfigResource, MirrorTopicImage};

/// The controller's clock in these tests.
const NOW: WallMs = WallMs(1_700_000_000_000);
const RESERVED: ErrorCode = ErrorCode::LeaderNotAvailable;

fn cluster_at(level: i32) -> World {
    let mut world = World::with_active(&[1, 2, 3]).at_level(level);
    assert_eq!(create(&mut world, "old", &["orders.*"]), ErrorCode::None);
    world
}

/// A client creates a topic.
fn create_topic(world: &mut World, name: &str, id: u128) -> ErrorCode {
    let request = v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: name.into(),
            partitions: 1,
            replication_factor: 1,
            topic_id: uuid_bytes(id),
            ..Default::default()
        }],
        validate_only: false,
    };
    match world.run(Command::CreateTopics(request)) {
        Ok(Reply::CreateTopics(reply)) => code(reply.results[0].error.as_ref()),
        other => panic!("{other:?}"),
    }
}

fn report_absent(world: &mut World, mirror: &str, topic: &str) {
    let request = v1::FollowMirrorRequest {
        broker_id: 1,
        broker_epoch: world.epoch(1).get(),
        mirror: mirror.into(),
        absent_topics: vec![topic.into()],
        ..Default::default()
    };
    world.run(Command::FollowMirror(request)).unwrap();
}

fn orders(world: &World) -> &MirrorTopicImage {
    world.image.mirrors().topic(topic_id(1)).unwrap()
}

#[test]
fn a_selected_name_is_free_once_each_source_lacks_it() {
    let mut world = cluster_at(MIRROR_CHECKS_LEVEL);
    create(&mut world, "other", &["orders-new"]);
    assert_eq!(create_topic(&mut world, "clicks", 7), ErrorCode::None);
    report_absent(&mut world, "old", "orders-new");
    assert_eq!(create_topic(&mut world, "orders-new", 8), RESERVED);
    assert_snapshot_is_complete(&world.image);
    let index = world.image.index;
    assert_eq!(create_topic(&mut world, "orders-new", 8), RESERVED);
    assert_eq!(world.image.index, index, "a retry writes nothing");
    report_absent(&mut world, "other", "orders-new");
    assert_eq!(
        create_topic(&mut world, "orders-new", 8),
        RESERVED,
        "the first answer came before the question"
    );
    report_absent(&mut world, "old", "orders-new");
    assert_eq!(create_topic(&mut world, "orders-new", 8), ErrorCode::None);
}

#[test]
fn an_old_answer_does_not_count() {
    let mut world = cluster_at(MIRROR_CHECKS_LEVEL);
    let mut mirror = world.image.mirrors().get("old").unwrap().to_record();
    let answer = v1::NameCheck {
        time_ms: NOW.0 - 30_000,
        is_absent: true,
    };
    mirror.name_checks.insert("orders".into(), answer);
    let record = Some(Record::Mirror(mirror));
    world.image.apply_one(&v1::MetadataRecord { record }).unwrap();
    assert_eq!(create_topic(&mut world, "orders", 8), RESERVED);
}

#[test]
fn a_deleted_copy_comes_back_as_a_copy() {
    let mut world = cluster_at(MIRROR_CHECKS_LEVEL);
    follow(&mut world, "orders", [1, 91], 1, &[]);
    world.run(delete("orders")).unwrap();
    assert_eq!(create_topic(&mut world, "orders", 8), RESERVED);
    assert_eq!(follow(&mut world, "orders", [2, 92], 1, &[]), ErrorCode::None);
    assert_eq!(
        create_topic(&mut world, "orders", 8),
        ErrorCode::TopicAlreadyExists
    );
}

#[test]
fn only_a_failover_of_all_topics_ends_the_reservation() {
    let mut world = cluster_at(MIRROR_CHECKS_LEVEL);
    follow(&mut world, "orders", [1, 91], 1, &[]);
    follow(&mut world, "orders-2", [2, 92], 1, &[]);
    alter(&mut world, Action::FailOver, &["orders"]);
    assert_eq!(create_topic(&mut world, "orders-new", 8), RESERVED);
    alter(&mut world, Action::FailOver, &[]);
    assert_eq!(create_topic(&mut world, "orders-new", 8), ErrorCode::None);
}

#[test]
fn another_action_ends_the_wait_for_a_quiet_source() {
    let mut older = cluster_at(MIRROR_CHECKS_LEVEL - 1);
    assert_eq!(
        alter(&mut older, Action::PromoteWhenQuiet, &[]),
        ErrorCode::UnsupportedVersion
    );
    for action in [Action::Promote, Action::Cancel, Action::FailOver] {
        let mut world = cluster_at(MIRROR_CHECKS_LEVEL);
        follow(&mut world, "orders", [1, 91], 1, &[]);
        assert_eq!(alter(&mut world, Action::PromoteWhenQuiet, &[]), ErrorCode::None);
        assert_eq!(state(&world.image, 1, 0), Some(MirrorPartitionState::Promoting));
        assert!(orders(&world).awaits_quiet_source);
        assert_snapshot_is_complete(&world.image);
        assert_eq!(alter(&mut world, action, &[]), ErrorCode::None);
        assert_eq!(
            (orders(&world).awaits_quiet_source, orders(&world).epoch),
            (false, 2)
        );
    }
}

#[test]
fn the_time_of_a_complete_copy_only_rises() {
    let mut world = cluster_at(MIRROR_CHECKS_LEVEL);
    follow(&mut world, "orders", [1, 91], 1, &[]);
    follow(&mut world, "orders", [1, 91], 2, &[]);
    let partition = world.partition(topic_id(1), 0);
    let (leader, leader_epoch) = (partition.leader.unwrap().get(), partition.leader_epoch.get());
    for later_ms in [9, 5] {
        let request = v1::ReportMirrorPartitionsRequest {
            broker_id: leader,
            broker_epoch: world.epoch(leader).get(),
            partitions: vec![v1::MirrorPartitionReport {
                topic_id: uuid_bytes(1),
                leader_epoch,
                state: Some(MirrorPartitionState::Failed("ignored".into()).to_proto()),
                complete_ms: NOW.0 + later_ms,
                ..Default::default()
            }],
        };
        world.run(Command::ReportMirrorPartitions(request)).unwrap();
    }
    let times = [0, 1, 2].map(|partition| orders(&world).complete_at(partition));
    assert_eq!(times, [Some(WallMs(NOW.0 + 9)), Some(NOW), None]);
    assert_eq!(state(&world.image, 1, 0), Some(MirrorPartitionState::Copying));
    assert_snapshot_is_complete(&world.image);
}

#[test]
fn a_downgrade_removes_what_the_upgrade_has_allowed() {
    let mut world = cluster_at(MIRROR_CHECKS_LEVEL - 1);
    follow(&mut world, "orders", [1, 91], 1, &[]);
    let before = MirrorTopicImage::clone(orders(&world));
    let former_ids = |world: &World| {
        let mut own = world.image.config_map(&ConfigResource::Topic(topic_id(1)));
        own.remove(FORMER_TOPIC_IDS)
    };
    let controllers = [Some(SUPPORTED)];
    assert_eq!(
        set(
            &mut world,
            &controllers,
            MIRROR_CHECKS_LEVEL,
            UpgradeType::Upgrade
        ),
        None
    );
    assert_eq!(former_ids(&world), Some(topic_id(91).to_string()));
    follow(&mut world, "orders", [1, 91], 2, &[]);
    alter(&mut world, Action::PromoteWhenQuiet, &[]);
    assert_eq!(create_topic(&mut world, "orders-new", 8), RESERVED);

    let level = MIRROR_CHECKS_LEVEL - 1;
    assert_eq!(
        set(&mut world, &controllers, level, UpgradeType::SafeDowngrade),
        None
    );
    assert_eq!(former_ids(&world), None);
    let expected = v1::MirrorTopicRecord {
        epoch: 2,
        partitions: vec![MirrorPartitionState::Copying.to_proto(); 2],
        ..before.to_record()
    };
    assert_eq!(orders(&world).to_record(), expected);
    assert!(world.image.mirrors().get("old").unwrap().name_checks.is_empty());
    assert_eq!(create_topic(&mut world, "orders-new", 8), ErrorCode::None);
}
