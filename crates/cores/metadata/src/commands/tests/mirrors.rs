//! Tests of mirrors: their topics follow the source, are promoted, and can then be written.

mod checks;

use std::collections::BTreeMap;

use strom_proto::convert::topic_id_bytes;
use strom_types::{ErrorCode, TopicIdPartition};

use super::super::{Command, Reply};
use super::{code, refusal};
use crate::features::MIRRORS_LEVEL;
use crate::image::{Image, MirrorPartitionState};
use crate::testing::{World, topic_id, uuid_bytes};
use crate::v1;
use crate::v1::alter_mirror_request::Action;
use crate::v1::mirror_partition::State;

fn cluster() -> World {
    let mut world = World::with_active(&[1, 2, 3]).at_level(MIRRORS_LEVEL);
    assert_eq!(create(&mut world, "old", &["orders.*"]), ErrorCode::None);
    world
}

/// A cluster that forwards writes, and whose topic `orders` has two promoted partitions.
fn promoted_cluster() -> World {
    let mut world = World::with_active(&[1, 2, 3]).at_level(MIRRORS_LEVEL);
    let settings = v1::MirrorRecord {
        topics: vec!["orders".into()],
        forwards_writes: true,
        ..Default::default()
    };
    let request = v1::AlterMirrorRequest {
        mirror: "old".into(),
        action: Action::Create.into(),
        settings: Some(settings),
        ..Default::default()
    };
    assert_eq!(result(world.run(Command::AlterMirror(request))), ErrorCode::None);
    follow(&mut world, "orders", [1, 91], 2, &[]);
    alter(&mut world, Action::Promote, &[]);
    for partition in 0..2 {
        assert_eq!(report(&mut world, 1, partition, State::Promoted), ErrorCode::None);
    }
    world
}

fn result(reply: Result<Reply, v1::ServiceError>) -> ErrorCode {
    code(reply.err().as_ref())
}

fn create(world: &mut World, mirror: &str, topics: &[&str]) -> ErrorCode {
    let settings = v1::MirrorRecord {
        topics: topics.iter().map(|&topic| topic.to_owned()).collect(),
        groups: vec![".*".into()],
        ..Default::default()
    };
    result(world.run(Command::AlterMirror(v1::AlterMirrorRequest {
        mirror: mirror.into(),
        action: Action::Create.into(),
        settings: Some(settings),
        ..Default::default()
    })))
}

pub(super) fn alter(world: &mut World, action: Action, topics: &[&str]) -> ErrorCode {
    result(world.run(Command::AlterMirror(v1::AlterMirrorRequest {
        mirror: "old".into(),
        action: action.into(),
        topics: topics.iter().map(|&topic| topic.to_owned()).collect(),
        ..Default::default()
    })))
}

/// Reports a topic of the source cluster. `ids` are its ids here and there.
pub(super) fn follow(
    world: &mut World,
    name: &str,
    ids: [u128; 2],
    partitions: i32,
    configs: &[(&str, &str)],
) -> ErrorCode {
    let epoch = world.epoch(1).get();
    let configs = configs
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let topic = v1::SourceTopic {
        name: name.into(),
        topic_id: uuid_bytes(ids[0]),
        source_topic_id: uuid_bytes(ids[1]),
        partitions,
        configs: configs.collect::<BTreeMap<String, String>>(),
    };
    let request = v1::FollowMirrorRequest {
        broker_id: 1,
        broker_epoch: epoch,
        mirror: "old".into(),
        topics: vec![topic],
        ..Default::default()
    };
    match world.run(Command::FollowMirror(request)) {
        Ok(Reply::FollowMirror(reply)) => code(reply.errors.first()),
        other => panic!("{other:?}"),
    }
}

pub(super) fn report(world: &mut World, topic: u128, partition: i32, state: State) -> ErrorCode {
    let known = world.image.mirrors().topic(topic_id(topic));
    let topic_epoch = known.map_or(0, |topic| topic.epoch);
    report_in(world, topic_epoch, topic, partition, state)
}

fn report_in(world: &mut World, topic_epoch: i32, topic: u128, partition: i32, state: State) -> ErrorCode {
    let key = TopicIdPartition::new(topic_id(topic), partition);
    let leader = world.partition(key.topic_id, partition).leader.unwrap();
    let leader_epoch = world.partition(key.topic_id, partition).leader_epoch.get();
    let request = v1::ReportMirrorPartitionsRequest {
        broker_id: leader.get(),
        broker_epoch: world.epoch(leader.get()).get(),
        partitions: vec![v1::MirrorPartitionReport {
            topic_id: topic_id_bytes(key.topic_id),
            partition,
            leader_epoch,
            topic_epoch,
            complete_ms: 0,
            state: Some(v1::MirrorPartition {
                state: state.into(),
                promoted_offset: 70,
                reason: "the end".into(),
            }),
        }],
    };
    match world.run(Command::ReportMirrorPartitions(request)) {
        Ok(Reply::ReportMirrorPartitions(reply)) => ErrorCode::try_from(reply.errors[0]).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn state(image: &Image, topic: u128, partition: i32) -> Option<MirrorPartitionState> {
    let key = TopicIdPartition::new(topic_id(topic), partition);
    image.mirrors().partition(key).cloned()
}

fn assert_snapshot_is_complete(image: &Image) {
    let restored = Image::from_records(image.index, image.to_records()).expect("rebuilds");
    assert_eq!(&restored, image);
}

#[test]
fn topics_follow_the_source() {
    let mut world = cluster();
    assert_eq!(
        follow(&mut world, "orders", [1, 91], 2, &[("retention.ms", "5000")]),
        ErrorCode::None
    );
    assert_eq!(state(&world.image, 1, 1), Some(MirrorPartitionState::Copying));
    // The id for a new topic is ignored, because the topic exists.
    assert_eq!(
        follow(&mut world, "orders", [2, 91], 4, &[("retention.ms", "")]),
        ErrorCode::None
    );
    let topic = world.image.topic_by_name("orders").unwrap();
    assert_eq!((topic.id, topic.partitions.len()), (topic_id(1), 4));
    assert_eq!(world.image.configs().count(), 0);
    assert_snapshot_is_complete(&world.image);

    assert_eq!(grow(&mut world, 6), ErrorCode::InvalidRequest);
}

#[test]
fn a_promotion_can_be_reverted() {
    let mut world = promoted_cluster();
    let refused = ErrorCode::InvalidUpdateVersion;
    assert_eq!(report(&mut world, 1, 0, State::Copying), refused);
    assert_eq!(alter(&mut world, Action::Revert, &[]), ErrorCode::None);
    assert_eq!(
        state(&world.image, 1, 0),
        Some(MirrorPartitionState::Reverting(70))
    );
    assert_snapshot_is_complete(&world.image);
    assert_eq!(alter(&mut world, Action::Delete, &[]), ErrorCode::InvalidRequest);

    // The leader may have appended records since the revert was cancelled.
    let first = world.image.mirrors().topic(topic_id(1)).unwrap().epoch;
    alter(&mut world, Action::Cancel, &[]);
    alter(&mut world, Action::Revert, &[]);
    assert_eq!(report_in(&mut world, first, 1, 0, State::Copying), refused);

    for _ in 0..2 {
        assert_eq!(report(&mut world, 1, 0, State::Copying), ErrorCode::None);
    }
    assert_eq!(state(&world.image, 1, 0), Some(MirrorPartitionState::Copying));
}

#[test]
fn only_topics_that_are_copied_back_can_be_reverted() {
    let changes: [fn(&mut World) -> ErrorCode; 2] = [
        |world| report(world, 1, 1, State::Diverged),
        |world| alter(world, Action::FailOver, &[]),
    ];
    for change in changes {
        let mut world = promoted_cluster();
        assert_eq!(change(&mut world), ErrorCode::None);
        assert_snapshot_is_complete(&world.image);
        assert_eq!(alter(&mut world, Action::Revert, &[]), ErrorCode::InvalidRequest);
        assert_eq!(alter(&mut world, Action::Delete, &[]), ErrorCode::None);
    }
    let mut world = cluster();
    follow(&mut world, "orders", [1, 91], 1, &[]);
    assert_eq!(alter(&mut world, Action::Revert, &[]), ErrorCode::InvalidRequest);
}

#[test]
fn partitions_are_added_only_after_the_reverse_copy_has_ended() {
    let mut world = promoted_cluster();
    assert_eq!(grow(&mut world, 3), ErrorCode::InvalidRequest);
    assert_eq!(alter(&mut world, Action::FailOver, &[]), ErrorCode::None);
    assert_eq!(grow(&mut world, 3), ErrorCode::None);
    assert_eq!(state(&world.image, 1, 2), Some(MirrorPartitionState::Promoted(0)));

    let mut world = promoted_cluster();
    report(&mut world, 1, 0, State::Diverged);
    assert_eq!(grow(&mut world, 3), ErrorCode::InvalidRequest);
    report(&mut world, 1, 1, State::Diverged);
    assert_eq!(grow(&mut world, 3), ErrorCode::None);
    assert_snapshot_is_complete(&world.image);
    assert_eq!(alter(&mut world, Action::Revert, &[]), ErrorCode::InvalidRequest);
    assert_eq!(alter(&mut world, Action::Delete, &[]), ErrorCode::None);
}

/// An operator adds partitions to `orders`.
fn grow(world: &mut World, count: i32) -> ErrorCode {
    let request = v1::CreatePartitionsRequest {
        topics: vec![v1::NewPartitions {
            name: "orders".into(),
            count,
            ..Default::default()
        }],
        validate_only: false,
    };
    match world.run(Command::CreatePartitions(request)) {
        Ok(Reply::CreatePartitions(reply)) => code(reply.results[0].error.as_ref()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn partitions_that_are_added_after_the_promotion_are_ordinary() {
    let mut world = cluster();
    follow(&mut world, "orders", [1, 91], 1, &[]);
    assert_eq!(alter(&mut world, Action::Promote, &[]), ErrorCode::None);
    assert_eq!(report(&mut world, 1, 0, State::Promoted), ErrorCode::None);
    assert_eq!(grow(&mut world, 3), ErrorCode::None);
    for partition in 1..3 {
        assert_eq!(
            state(&world.image, 1, partition),
            Some(MirrorPartitionState::Promoted(0))
        );
    }
    assert_snapshot_is_complete(&world.image);
    let configs = [("retention.ms", "5000")];
    assert_eq!(
        follow(&mut world, "orders", [1, 91], 4, &configs),
        ErrorCode::None
    );
    assert_eq!(
        world.image.configs().count(),
        0,
        "the topic no longer follows the source"
    );
    assert_eq!(alter(&mut world, Action::Delete, &[]), ErrorCode::None);
}

#[test]
fn an_existing_topic_is_not_overwritten() {
    let mut world = cluster();
    world.create("orders", &[&[1]], &[]);
    let refused = follow(&mut world, "orders", [1, 91], 1, &[]);
    assert_eq!(refused, ErrorCode::TopicAlreadyExists);
    assert_eq!(
        follow(&mut world, "orders-2", [2, 92], 1, &[("retention.ms", "x")]),
        ErrorCode::InvalidConfig
    );
    assert!(world.image.topic_by_name("orders-2").is_none());
}

#[test]
fn a_recreated_source_topic_fails_the_copy() {
    let mut world = cluster();
    follow(&mut world, "orders", [1, 91], 1, &[]);
    assert_eq!(follow(&mut world, "orders", [2, 92], 1, &[]), ErrorCode::None);
    assert!(matches!(
        state(&world.image, 1, 0),
        Some(MirrorPartitionState::Failed(_))
    ));
    assert_eq!(alter(&mut world, Action::Promote, &[]), ErrorCode::InvalidRequest);
    // Deleting the topic here copies the new one.
    world.run(delete("orders")).unwrap();
    assert_eq!(follow(&mut world, "orders", [2, 92], 1, &[]), ErrorCode::None);
    assert_eq!(state(&world.image, 2, 0), Some(MirrorPartitionState::Copying));
}

fn delete(topic: &str) -> Command {
    Command::DeleteTopics(v1::DeleteTopicsRequest {
        topics: vec![v1::TopicName {
            name: topic.into(),
            ..Default::default()
        }],
    })
}

#[test]
fn partitions_are_promoted_by_their_leaders() {
    let mut world = cluster();
    follow(&mut world, "orders", [1, 91], 2, &[]);
    assert_eq!(
        report(&mut world, 1, 0, State::Promoted),
        ErrorCode::InvalidUpdateVersion,
        "nobody has asked for a promotion"
    );
    assert_eq!(alter(&mut world, Action::Delete, &[]), ErrorCode::InvalidRequest);
    assert_eq!(
        alter(&mut world, Action::Promote, &["clicks"]),
        ErrorCode::UnknownTopicOrPartition
    );
    assert_eq!(alter(&mut world, Action::Promote, &["orders"]), ErrorCode::None);
    assert_eq!(report(&mut world, 1, 0, State::Promoted), ErrorCode::None);
    assert_eq!(
        report(&mut world, 1, 0, State::Promoted),
        ErrorCode::None,
        "a repeated report"
    );
    assert_eq!(
        report(&mut world, 1, 0, State::Failed),
        ErrorCode::InvalidUpdateVersion
    );
    assert_eq!(alter(&mut world, Action::Cancel, &[]), ErrorCode::None);
    let states = [state(&world.image, 1, 0), state(&world.image, 1, 1)].map(Option::unwrap);
    assert_eq!(
        states,
        [MirrorPartitionState::Promoted(70), MirrorPartitionState::Copying]
    );

    assert_eq!(report(&mut world, 1, 1, State::Failed), ErrorCode::None);
    assert_eq!(alter(&mut world, Action::FailOver, &[]), ErrorCode::None);
    assert!(world.image.mirrors().topic(topic_id(1)).unwrap().is_failed_over);
    assert_eq!(report(&mut world, 1, 1, State::Promoted), ErrorCode::None);
    assert_snapshot_is_complete(&world.image);
    // The source still has the topic, but it was promoted.
    world.run(delete("orders")).unwrap();
    assert_eq!(follow(&mut world, "orders", [2, 91], 2, &[]), ErrorCode::None);
    assert!(world.image.topic_by_name("orders").is_none());
    assert_snapshot_is_complete(&world.image);

    assert_eq!(alter(&mut world, Action::Delete, &[]), ErrorCode::None);
    assert_eq!(state(&world.image, 1, 0), None);
    assert_eq!(
        alter(&mut world, Action::Delete, &[]),
        ErrorCode::ResourceNotFound
    );
}

#[test]
fn only_the_leader_may_report() {
    let mut world = cluster();
    follow(&mut world, "orders", [1, 91], 1, &[]);
    alter(&mut world, Action::Promote, &[]);
    let key = topic_id(1);
    let leader = world.partition(key, 0).leader.unwrap();
    let other = [1, 2, 3].into_iter().find(|id| *id != leader.get()).unwrap();
    for (broker, epoch_ahead) in [(other, 0), (leader.get(), 1)] {
        let leader_epoch = world.partition(key, 0).leader_epoch.get() + epoch_ahead;
        let request = v1::ReportMirrorPartitionsRequest {
            broker_id: broker,
            broker_epoch: world.epoch(broker).get(),
            partitions: vec![v1::MirrorPartitionReport {
                topic_epoch: 0,
                complete_ms: 0,
                topic_id: topic_id_bytes(key),
                partition: 0,
                leader_epoch,
                state: Some(MirrorPartitionState::Promoted(1).to_proto()),
            }],
        };
        match world.run(Command::ReportMirrorPartitions(request)) {
            Ok(Reply::ReportMirrorPartitions(reply)) => {
                assert_eq!(reply.errors, [ErrorCode::FencedLeaderEpoch as i32]);
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn invalid_mirrors_are_refused() {
    let mut world = cluster();
    assert_eq!(
        create(&mut world, "old", &["orders.*"]),
        ErrorCode::None,
        "a repeated request"
    );
    assert_eq!(
        create(&mut world, "old", &["clicks"]),
        ErrorCode::DuplicateResource
    );
    for (name, topics) in [
        ("", ".*"),
        ("../old", ".*"),
        (".old", ".*"),
        ("new", "a["),
        ("a/b", ".*"),
    ] {
        assert_eq!(
            create(&mut world, name, &[topics]),
            ErrorCode::InvalidRequest,
            "{name} {topics}"
        );
    }
    assert_eq!(create(&mut world, "new", &[]), ErrorCode::InvalidRequest);
    let mut earlier = World::with_active(&[1]).at_level(MIRRORS_LEVEL - 1);
    assert_eq!(
        create(&mut earlier, "old", &[".*"]),
        ErrorCode::UnsupportedVersion
    );
}

#[test]
fn producer_ids_do_not_collide_with_those_of_other_clusters() {
    let mut world = World::with_active(&[1]).at_level(MIRRORS_LEVEL - 1);
    let allocate = |world: &mut World| {
        let request = v1::AllocateProducerIdsRequest {
            broker_id: 1,
            broker_epoch: world.epoch(1).get(),
        };
        match world.run(Command::AllocateProducerIds(request)) {
            Ok(Reply::AllocateProducerIds(reply)) => reply.first,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(allocate(&mut world), 0);
    world = world.at_level(MIRRORS_LEVEL);
    let first = allocate(&mut world);
    assert!(first >= 1 << 40 && first % (1 << 40) == 0, "{first}");
    assert_eq!(allocate(&mut world), first + 1000);
    let stale = v1::AllocateProducerIdsRequest {
        broker_id: 1,
        broker_epoch: 0,
    };
    assert_eq!(
        refusal(world.run(Command::AllocateProducerIds(stale))),
        ErrorCode::StaleBrokerEpoch
    );
}
