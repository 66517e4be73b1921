//! Tests of trashed topics, purges, and restores from the trash.

use strom_proto::convert::topic_id_bytes;
use strom_types::{BrokerId, ErrorCode, TopicId, TopicIdPartition, WallMs};

use super::super::trash::RECORDS_MAX;
use super::super::{BrokerChange, Command, Reply};
use super::refusal;
use super::tiered_storage::{cluster, delete, restored, set_level};
use crate::testing::{TestBroker, World, topic_id};
use crate::v1::TrashReason;
use crate::v1::feature_update::UpgradeType::SafeDowngrade;
use crate::v1::metadata_record::Record;
use crate::{ConfigResource, TRASH_LEVEL, TRASH_RETENTION, restoring_broker, trash_retention_ms, v1};

const NOW_MS: i64 = 1_700_000_000_000;
const DAY_MS: i64 = 86_400_000;

type CommandResult = Result<Reply, v1::ServiceError>;

fn deleted(world: &mut World, configs: &[(&str, &str)]) -> TopicId {
    let id = world.create("t", &[&[1, 2]], configs);
    delete(world, id);
    id
}

/// Returns the number of topics that stay.
fn expire(world: &mut World, after_ms: i64, jump: Option<v1::ClockJump>) -> usize {
    let time = v1::ClusterTimeReading {
        time_ms: NOW_MS + after_ms,
        jump,
        ..Default::default()
    };
    world.run(Command::ExpireTrash(time)).unwrap();
    world.image.trashed_topics().count()
}

fn purge(world: &mut World, topic: Option<TopicId>, id: u64, ranges: &[v1::PurgedRange]) -> CommandResult {
    let purges = vec![v1::TrashPurgeRecord {
        topic_id: topic.map(topic_id_bytes).unwrap_or_default(),
        id,
        is_final: true,
        ranges: ranges.to_vec(),
        ..Default::default()
    }];
    world.run(Command::PurgeTrash(v1::PurgeTrashRequest { purges }))
}

/// The only partition of the restored topic.
fn copy() -> TopicIdPartition {
    TopicIdPartition::new(topic_id(77), 0)
}

fn restore(world: &mut World, source: TopicId, broker_id: i32, reason: TrashReason) -> CommandResult {
    world.run(Command::RestoreTopic(Box::new(v1::RestoreTopicRequest {
        topic: Some(v1::NewTopic {
            name: "t".into(),
            topic_id: topic_id_bytes(copy().topic_id),
            partitions: -1,
            replication_factor: -1,
            ..Default::default()
        }),
        source: Some(v1::BackupTopic {
            origin: Some(v1::RestoreOrigin {
                cluster_id: "cluster".into(),
                ..Default::default()
            }),
            topic_id: topic_id_bytes(source),
            name: "t".into(),
            replication_factor: 2,
            leader_epochs: vec![7],
            ..Default::default()
        }),
        trash: Some(v1::TrashRestore {
            reason: reason.into(),
            sources: [(
                0,
                v1::TrashSource {
                    broker_id,
                    ..Default::default()
                },
            )]
            .into(),
            ..Default::default()
        }),
        ..Default::default()
    })))
}

fn complete(world: &mut World, broker_id: i32) {
    let request = v1::CompleteRestoreRequest {
        broker_id,
        broker_epoch: world.epoch(broker_id).get(),
        partitions: vec![v1::RestoredPartition {
            topic_id: topic_id_bytes(copy().topic_id),
            ..Default::default()
        }],
        ..Default::default()
    };
    world.run(Command::CompleteRestore(request)).unwrap();
}

fn apply(world: &mut World, record: Record) {
    world
        .image
        .apply_one(&v1::MetadataRecord { record: Some(record) })
        .unwrap();
}

#[test]
fn only_a_topic_that_was_always_left_out_is_in_no_restore_point() {
    const KEY: &str = "strom.backup.disable";
    for (meanwhile, expected) in [("true", true), ("false", false)] {
        let mut world = cluster(TRASH_LEVEL);
        let id = world.create(
            "t",
            &[&[1, 2]],
            &[("remote.storage.enable", "true"), (KEY, "true")],
        );
        for value in [meanwhile, "true"] {
            let record = crate::image::config_record(&ConfigResource::Topic(id), KEY, Some(value.to_owned()));
            apply(&mut world, record);
        }
        delete(&mut world, id);
        assert_eq!(
            restored(&world.image)
                .safeguards()
                .witnesses
                .is_never_backed_up(id),
            expected
        );
        let safe_mode = Some(v1::SafeMode::default());
        apply(&mut world, Record::SafeMode(v1::SafeModeRecord { safe_mode }));
        assert!(!world.image.safeguards().witnesses.is_never_backed_up(id));
    }
}

#[test]
fn a_deleted_topic_and_its_objects_stay_for_a_day_of_held_time() {
    let mut world = cluster(TRASH_LEVEL);
    let id = deleted(&mut world, &[("remote.storage.enable", "true")]);
    assert_eq!(
        world.image.trashed_topic(id).unwrap().partitions[0].complete_replicas,
        [1, 2]
    );
    assert_eq!(restored(&world.image), world.image);
    let jump = v1::ClockJump {
        from_ms: NOW_MS,
        length_ms: 9 * DAY_MS,
        left_ms: 1,
    };
    assert_eq!(expire(&mut world, DAY_MS - 1, None), 1);
    assert_eq!(expire(&mut world, 9 * DAY_MS, Some(jump)), 1);
    world.image.safeguards.safe_mode = Some(v1::SafeMode::default());
    assert_eq!(expire(&mut world, DAY_MS, None), 1);
    world.image.safeguards.safe_mode = None;
    let deletes_objects = |world: &World| {
        (1..=3).any(|id| {
            world
                .image
                .topics_to_purge(BrokerId(id), WallMs(NOW_MS))
                .next()
                .is_some()
        })
    };
    assert!(!deletes_objects(&world));
    assert_eq!(expire(&mut world, DAY_MS, None), 0);
    assert!(deletes_objects(&world));
}

#[test]
fn the_retention_of_a_topic_applies_after_its_deletion_until_it_is_recovered() {
    for (own, expected) in [("0", 0), ("5", 5)] {
        let mut world = cluster(TRASH_LEVEL);
        let id = deleted(&mut world, &[(TRASH_RETENTION, own)]);
        assert_eq!(trash_retention_ms(&world.image, id, 9), expected);
        let topic = v1::TopicRecord {
            topic_id: topic_id_bytes(id),
            name: "t".into(),
            ..Default::default()
        };
        apply(&mut world, Record::Topic(topic));
        assert_eq!(trash_retention_ms(&world.image, id, 9), 9);
    }
}

#[test]
fn internal_topics_and_lower_levels_have_no_trash() {
    let mut world = cluster(TRASH_LEVEL);
    let id = world.create("__consumer_offsets", &[&[1]], &[]);
    assert_eq!(trash_retention_ms(&world.image, id, 9), 0);
    let own = world.create("own", &[&[1]], &[(TRASH_RETENTION, "0")]);
    assert!(set_level(&mut world, TRASH_LEVEL - 1, SafeDowngrade).is_err());
    delete(&mut world, own);
    set_level(&mut world, TRASH_LEVEL - 1, SafeDowngrade).unwrap();
    let id = deleted(&mut world, &[]);
    assert_eq!(trash_retention_ms(&world.image, id, 9), 0);
    assert_eq!(world.image.trash, Default::default());
}

#[test]
fn purges_of_a_live_topic_are_merged_and_never_final() {
    let mut world = cluster(TRASH_LEVEL);
    let id = world.create("t", &[&[1]], &[]);
    let range = |start_offset, end_offset| v1::PurgedRange {
        start_offset,
        end_offset,
        ..Default::default()
    };
    purge(&mut world, Some(id), 1, &[range(0, 5)]).unwrap();
    purge(&mut world, Some(id), 2, &[range(5, 9)]).unwrap();
    let last = world.image.trash_purges().next().unwrap();
    assert_eq!(
        (last.id, last.is_final, last.index),
        (2, false, world.image.index.get())
    );
    assert_eq!(last.ranges, [range(0, 9)]);
}

#[test]
fn a_purge_of_all_topics_is_final_and_can_be_repeated() {
    let mut world = cluster(TRASH_LEVEL);
    let later = world.create("later", &[&[1]], &[]);
    let id = deleted(&mut world, &[]);
    purge(&mut world, None, 1, &[]).unwrap();
    delete(&mut world, later);
    purge(&mut world, None, 1, &[]).unwrap();
    assert!(world.image.trashed_topic(id).is_none() && world.image.trashed_topic(later).is_some());
    assert_eq!(trash_retention_ms(&world.image, id, 9), 0);
    assert!(restore(&mut world, id, 1, TrashReason::TopicDeleted).is_err());
    assert_eq!(restored(&world.image), world.image);
}

#[test]
fn the_oldest_topics_and_purges_make_room() {
    let mut world = cluster(TRASH_LEVEL);
    let id = world.create("t", &[&[1]], &[]);
    for n in 0..=RECORDS_MAX as u128 {
        let topic = v1::TrashedTopicRecord {
            topic_id: topic_id_bytes(topic_id(10_000 + n)),
            ..Default::default()
        };
        let purge = v1::TrashPurgeRecord {
            topic_id: topic.topic_id.clone(),
            id: 1,
            ..Default::default()
        };
        apply(&mut world, Record::TrashedTopic(topic));
        apply(&mut world, Record::TrashPurge(purge));
    }
    delete(&mut world, id);
    assert!(world.image.trashed_topic(id).is_some());
    assert_eq!(world.image.trashed_topics().count(), RECORDS_MAX);
    assert_eq!(world.image.trash_purges().count(), RECORDS_MAX);
}

#[test]
fn only_the_source_restores_and_the_replicas_span_the_racks() {
    for source in 1..=4 {
        let brokers =
            [(1, "a"), (2, "b"), (3, "a"), (4, "b")].map(|(id, rack)| TestBroker::active(id).rack(rack));
        let mut world = World::new(&brokers).at_level(TRASH_LEVEL);
        let id = deleted(&mut world, &[]);
        restore(&mut world, id, source, TrashReason::TopicDeleted).unwrap();
        let state = world.partition(copy().topic_id, 0);
        assert!(state.replicas.len() == 2 && state.leader_epoch.get() > 7);
        let other = state
            .replicas
            .iter()
            .find(|id| id.get() % 2 != source % 2)
            .unwrap()
            .get();
        complete(&mut world, other);
        let partitions = vec![v1::PartitionReassignment {
            topic: "t".into(),
            replicas: vec![other],
            ..Default::default()
        }];
        let request = v1::AlterPartitionReassignmentsRequest {
            partitions,
            ..Default::default()
        };
        world.run(Command::AlterPartitionReassignments(request)).unwrap();
        assert_eq!(restoring_broker(&world.image, copy()), Some(BrokerId(source)));
        let fence = BrokerChange::fence(BrokerId(source), world.epoch(source));
        world.run(Command::ChangeBroker(fence)).unwrap();
        assert_eq!(restoring_broker(&world.image, copy()), None);
    }
}

#[test]
fn a_restore_delays_expiry_purges_and_a_downgrade() {
    let mut world = cluster(TRASH_LEVEL);
    let id = deleted(&mut world, &[]);
    restore(&mut world, id, 2, TrashReason::TopicDeleted).unwrap();
    assert_eq!(
        world.image.trashed_topic(id).unwrap().restored_topic_id,
        topic_id_bytes(copy().topic_id)
    );
    assert_eq!(restored(&world.image), world.image);
    assert_eq!(expire(&mut world, DAY_MS, None), 1);
    for topic in [Some(id), None] {
        assert_eq!(
            refusal(purge(&mut world, topic, 1, &[])),
            ErrorCode::InvalidRequest
        );
    }
    assert!(set_level(&mut world, TRASH_LEVEL - 1, SafeDowngrade).is_err());
    complete(&mut world, 2);
    set_level(&mut world, TRASH_LEVEL - 1, SafeDowngrade).unwrap();
    assert!(world.image.trashed_topic(id).is_none() && world.image.topic_restore(copy().topic_id).is_none());
}

#[test]
fn compacted_records_are_not_compacted_again_and_a_cancelled_restore_is_not_trashed() {
    let mut world = cluster(TRASH_LEVEL);
    let id = deleted(&mut world, &[]);
    restore(&mut world, id, 2, TrashReason::Compacted).unwrap();
    let configs = world.image.config_map(&ConfigResource::Topic(copy().topic_id));
    assert_eq!(configs["cleanup.policy"], "delete");
    delete(&mut world, copy().topic_id);
    assert_eq!(world.image.trashed_topics().count(), 1);
}
