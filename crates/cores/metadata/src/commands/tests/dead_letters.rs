//! Tests of the rules for dead-letter topics, and for the progress of their redrives.

use strom_types::ErrorCode;

use super::super::{Command, Reply};
use super::{code, configs};
use crate::features::TRASH_LEVEL;
use crate::testing::World;
use crate::topic_settings::CLEANUP_POLICY;
use crate::v1;
use crate::v1::config_op::Kind;

const LETTERS: &str = "dlq.jobs";
const PROGRESS: &str = "dlq.jobs.strom-redrive";
const ENABLE: &str = "errors.deadletterqueue.group.enable";

fn with_topics(policy: &str) -> World {
    let mut world = World::with_active(&[1, 2, 3]).at_level(TRASH_LEVEL);
    world.create(LETTERS, &[&[1, 2]], &[(ENABLE, "true"), (CLEANUP_POLICY, policy)]);
    world.create(PROGRESS, &[&[1, 2]], &[(CLEANUP_POLICY, "compact")]);
    world
}

fn set(world: &mut World, topic: &str, key: &str, value: &str) -> ErrorCode {
    configs::alter(
        world,
        v1::ConfigResourceType::Topic,
        topic,
        &[(key, Kind::Set, Some(value))],
    )
}

/// Returns the result of the first topic.
fn delete(world: &mut World, names: &[&str]) -> ErrorCode {
    let topics = Vec::from_iter(names.iter().map(|name| v1::TopicName {
        name: (*name).to_owned(),
        ..Default::default()
    }));
    match world.run(Command::DeleteTopics(v1::DeleteTopicsRequest { topics })) {
        Ok(Reply::DeleteTopics(reply)) => code(reply.results[0].error.as_ref()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_dead_letter_topic_cannot_become_compacted() {
    let mut world = with_topics("delete");
    assert_eq!(
        set(&mut world, LETTERS, CLEANUP_POLICY, "compact,delete"),
        ErrorCode::InvalidConfig
    );
    assert_eq!(set(&mut world, LETTERS, ENABLE, "false"), ErrorCode::None);
    assert_eq!(
        set(&mut world, LETTERS, CLEANUP_POLICY, "compact"),
        ErrorCode::None
    );
    let mut released = with_topics("compact");
    assert_eq!(
        set(&mut released, LETTERS, "max.message.bytes", "5000"),
        ErrorCode::None
    );
}

#[test]
fn the_progress_of_a_redrive_lasts_as_long_as_its_letters() {
    let mut world = with_topics("delete");
    assert_eq!(delete(&mut world, &[PROGRESS]), ErrorCode::PolicyViolation);
    assert_eq!(world.image.trashed_topics().count(), 0);
    assert_eq!(delete(&mut world, &[PROGRESS, LETTERS]), ErrorCode::None);

    let mut world = with_topics("delete");
    assert_eq!(delete(&mut world, &[LETTERS]), ErrorCode::None);
    assert_eq!(delete(&mut world, &[PROGRESS]), ErrorCode::None);

    let mut world = with_topics("delete");
    assert_eq!(
        set(&mut world, PROGRESS, CLEANUP_POLICY, "delete"),
        ErrorCode::None
    );
    assert_eq!(delete(&mut world, &[PROGRESS]), ErrorCode::None);
}
