//! Tests of what the metadata knows about schema ids.

use strom_proto::convert::topic_id_bytes;
use strom_types::{ErrorCode, TopicId};

use super::super::Command;
use super::{mirrors, refusal};
use crate::foreign_records::has_foreign_records;
use crate::image::{Image, SCHEMA_IDS_LEVEL, SchemaIds};
use crate::testing::{World, topic_id, uuid_bytes};
use crate::v1;
use crate::v1::alter_mirror_request::Action;

fn cluster(level: i32) -> (World, TopicId) {
    let mut world = World::with_active(&[1]).at_level(level);
    let id = world.create("_schemas", &[&[1]], &[]);
    (world, id)
}

fn report(topic: TopicId, leader_epoch: i32, ids: &[(&str, i32)]) -> Command {
    Command::RecordSchemaIds(v1::RecordSchemaIdsRequest {
        topic_id: topic_id_bytes(topic),
        leader_epoch,
        highest_ids: ids
            .iter()
            .map(|&(context, id)| (context.to_owned(), id))
            .collect(),
        floor: 0,
    })
}

fn delete(world: &mut World, name: &str) {
    let topic = v1::TopicName {
        name: name.into(),
        ..Default::default()
    };
    let request = v1::DeleteTopicsRequest { topics: vec![topic] };
    world.run(Command::DeleteTopics(request)).unwrap();
    assert!(world.image.topic_by_name(name).is_none());
}

fn after_snapshot(world: &World) -> Image {
    Image::from_records(world.image.index, world.image.to_records()).unwrap()
}

#[test]
fn ids_only_rise_and_outlast_the_topic() {
    let (mut world, id) = cluster(SCHEMA_IDS_LEVEL);
    world.run(report(id, 0, &[(".", 7), (".x", 2)])).unwrap();
    assert!(world.evaluate(report(id, 0, &[(".", 7)])).records.is_empty());
    world.run(report(id, 0, &[(".", 5), (".x", 3)])).unwrap();
    delete(&mut world, "_schemas");
    let image = after_snapshot(&world);
    let highest = &image.schema_ids.record().highest_ids;
    assert_eq!([highest["."], highest[".x"]], [7, 3]);
    assert!(!has_foreign_records(&image));
    let lowered = world.at_level(SCHEMA_IDS_LEVEL - 1);
    assert_eq!(lowered.image.schema_ids, SchemaIds::default());
}

#[test]
fn ids_count_only_in_the_current_leader_epoch() {
    let (mut world, id) = cluster(SCHEMA_IDS_LEVEL);
    for (topic, epoch) in [(id, 1), (topic_id(999), 0)] {
        let reply = world.run(report(topic, epoch, &[(".", 1)]));
        assert_eq!(refusal(reply), ErrorCode::FencedLeaderEpoch);
    }
    let reply = world
        .at_level(SCHEMA_IDS_LEVEL - 1)
        .run(report(id, 0, &[(".", 1)]));
    assert_eq!(refusal(reply), ErrorCode::UnsupportedVersion);
}

#[test]
fn the_floor_covers_contexts_beyond_the_limits() {
    let (mut world, id) = cluster(SCHEMA_IDS_LEVEL);
    world.run(report(id, 0, &[(&".".repeat(1001), 4)])).unwrap();
    assert_eq!(world.image.schema_ids.record().floor, 4);
    let names = Vec::from_iter((0..1001).map(|number| format!(".c{number}")));
    let ids = Vec::from_iter(names.iter().map(|name| (name.as_str(), 9)));
    world.run(report(id, 0, &ids)).unwrap();
    let record = world.image.schema_ids.record();
    assert_eq!((record.highest_ids.len(), record.floor), (1000, 9));
}

#[test]
fn a_mirror_is_remembered_even_if_it_is_older_than_the_level() {
    for level in [SCHEMA_IDS_LEVEL - 1, SCHEMA_IDS_LEVEL] {
        let (mut world, _) = cluster(level);
        let request = v1::AlterMirrorRequest {
            mirror: "old".into(),
            action: Action::Create.into(),
            settings: Some(v1::MirrorRecord {
                topics: vec!["orders".into()],
                ..Default::default()
            }),
            ..Default::default()
        };
        world.run(Command::AlterMirror(request)).unwrap();
        assert!(has_foreign_records(&world.image));
        let mut world = world.at_level(SCHEMA_IDS_LEVEL);
        assert_eq!(mirrors::alter(&mut world, Action::Delete, &[]), ErrorCode::None);
        assert!(has_foreign_records(&after_snapshot(&world)), "{level}");
    }
}

#[test]
fn a_topic_from_the_backup_of_another_cluster_is_remembered() {
    for is_foreign in [false, true] {
        let (mut world, _) = cluster(SCHEMA_IDS_LEVEL);
        let cluster_id = if is_foreign {
            "other"
        } else {
            world.image.cluster_id()
        };
        let source = v1::BackupTopic {
            origin: Some(v1::RestoreOrigin {
                cluster_id: cluster_id.to_owned(),
                ..Default::default()
            }),
            topic_id: uuid_bytes(50),
            name: "orders".into(),
            replication_factor: 1,
            leader_epochs: vec![7],
            ..Default::default()
        };
        let request = v1::RestoreTopicRequest {
            topic: Some(v1::NewTopic {
                name: "orders".into(),
                partitions: -1,
                replication_factor: -1,
                topic_id: uuid_bytes(51),
                ..Default::default()
            }),
            source: Some(source),
            ..Default::default()
        };
        world.run(Command::RestoreTopic(Box::new(request))).unwrap();
        assert!(world.image.topic_restore(topic_id(51)).is_some());
        delete(&mut world, "orders");
        assert_eq!(has_foreign_records(&world.image), is_foreign);
    }
}

#[test]
fn a_restored_cluster_gets_the_ids_of_its_backup() {
    let (mut original, id) = cluster(SCHEMA_IDS_LEVEL);
    original.run(report(id, 0, &[(".", 7)])).unwrap();
    delete(&mut original, "_schemas");
    let mut world = World::with_active(&[1]).at_level(SCHEMA_IDS_LEVEL);
    let request = v1::RestoreClusterRequest {
        broker_id: 1,
        broker_epoch: world.epoch(1).get(),
        origin: Some(v1::RestoreOrigin {
            cluster_id: "other".into(),
            ..Default::default()
        }),
        records: original.image.to_records().collect(),
        last: true,
        ..Default::default()
    };
    world.run(Command::RestoreCluster(request)).unwrap();
    let record = world.image.schema_ids.record();
    assert_eq!((record.highest_ids["."], record.has_foreign_records), (7, true));
}
