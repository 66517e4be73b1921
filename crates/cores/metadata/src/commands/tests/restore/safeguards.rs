//! Tests of what keeps an incomplete restore from looking complete.

use strom_types::{TRANSACTION_STATE_TOPIC, TopicIdPartition};

use super::*;
use crate::features::SAFE_MODE_LEVEL;
use crate::partition_change::{PartitionChange, change_partition};

fn restored(level: i32, min_isr: &str) -> (World, TopicId) {
    let mut old = cluster(&[1, 2, 3]);
    let topic = old.create("t", &[&[1, 2, 3]], &[("min.insync.replicas", min_isr)]);
    let records: Vec<_> = old.image.to_records().collect();
    let mut new = World::with_active(&[4, 5, 6]).at_level(level);
    new.run(part(&new, &records, true)).expect("restored");
    (new, topic)
}

fn report(world: &mut World, topic: TopicId, detail: &str) {
    let request = v1::CompleteRestoreRequest {
        broker_id: 4,
        broker_epoch: world.epoch(4).get(),
        partitions: Vec::new(),
        losses: vec![v1::RestoreLoss {
            topic_id: topic_id_bytes(topic),
            partition: Some(0),
            detail: detail.into(),
            ..Default::default()
        }],
    };
    world.run(Command::CompleteRestore(request)).expect("accepted");
}

#[test]
fn losses_are_kept_once_and_up_to_a_limit() {
    let (mut world, topic) = restored(SAFE_MODE_LEVEL, "1");
    let much_later = WallMs(i64::MAX);
    for detail in ["a", "a", "b"] {
        report(&mut world, topic, detail);
    }
    assert_eq!(world.image.recent_restore_losses(much_later).len(), 2);
    for n in 0..200 {
        report(&mut world, topic, &n.to_string());
    }
    let losses = world.image.recent_restore_losses(much_later);
    assert!(losses.len() == 100 && losses[99].detail.contains("more losses"));
    let from_snapshot = Image::from_records(world.image.index, world.image.to_records()).expect("valid");
    assert_eq!(from_snapshot, world.image);
    let off = v1::AlterSafeModeRequest { is_on: false };
    world.run(Command::AlterSafeMode(off)).expect("ends");
    assert_eq!(world.image.recent_restore_losses(much_later), []);
    assert_eq!(
        world.image.recent_restore_losses(WallMs(losses[0].reported_ms)),
        losses
    );

    let (mut older, topic) = restored(BACKUP_LEVEL, "1");
    report(&mut older, topic, "a");
    assert_eq!(older.image.recent_restore_losses(WallMs(0)), []);
}

#[test]
fn the_manifest_of_a_restored_partition_is_recorded_before_it_has_a_leader() {
    let (mut world, topic) = restored(SAFE_MODE_LEVEL, "1");
    let manifest = v1::ManifestWitness {
        leader_epoch: world.partition(topic, 0).leader_epoch.get(),
        ..Default::default()
    };
    world.choose_store(1);
    let request = v1::RecordManifestsRequest {
        store_id: uuid_bytes(1),
        broker_id: 4,
        broker_epoch: world.epoch(4).get(),
        topics: vec![v1::TopicManifests {
            topic_id: topic_id_bytes(topic),
            partitions: vec![manifest],
        }],
    };
    world.run(Command::RecordManifests(request)).expect("accepted");
    complete(&mut world, 4, topic, &[0]).expect("complete");
    let witnesses = &world.image.safeguards().witnesses;
    assert_eq!(
        witnesses.manifest(TopicIdPartition::new(topic, 0)),
        Some(manifest)
    );
}

#[test]
fn the_key_pauses_deletion_only_without_safe_mode() {
    let (new, _) = restored(SAFE_MODE_LEVEL, "1");
    assert!(new.image.safeguards().is_safe_mode() && !new.image.is_paused_by_restore_key());
    let (older, _) = restored(BACKUP_LEVEL, "1");
    assert!(older.image.is_paused_by_restore_key());
    assert!(older.at_level(SAFE_MODE_LEVEL).image.is_paused_by_restore_key());
}

#[test]
fn a_partition_counts_as_restored_only_at_its_minimum_isr() {
    let (mut world, topic) = restored(SAFE_MODE_LEVEL, "1");
    complete(&mut world, 4, topic, &[0]).expect("complete");
    assert!(!world.image.has_unfinished_restores());

    let (mut world, topic) = restored(SAFE_MODE_LEVEL, "2");
    complete(&mut world, 4, topic, &[0]).expect("complete");
    assert!(world.image.has_unfinished_restores());
    let state = world
        .image
        .partition(TopicIdPartition::new(topic, 0))
        .expect("exists");
    let after = |change: &PartitionChange| change_partition(state, change, |_| true).expect("changes").state;
    let joined = PartitionChange {
        isr: Some(ids(&[4, 5])),
        ..Default::default()
    };
    assert!(!after(&joined).awaits_replicas);
    let mut disk_lost = PartitionChange {
        unclean: ids(&[4]),
        started_empty: ids(&[4]),
        allow_unclean: true,
        ..Default::default()
    };
    assert_eq!(after(&disk_lost).leader, None, "no replica has all records");
    disk_lost.allow_incomplete = true;
    assert!(after(&disk_lost).leader.is_some(), "an operator may insist");
}

#[test]
fn a_partition_is_restored_again_if_its_only_complete_replica_is_lost() {
    let (mut world, topic) = restored(SAFE_MODE_LEVEL, "2");
    let key = TopicIdPartition::new(topic, 0);
    complete(&mut world, 4, topic, &[0]).expect("complete");
    assert!(
        world.image.topic_restore(topic).is_some(),
        "it may be needed again"
    );
    let state = world.partition(topic, 0).clone();
    let after = |change: &PartitionChange| {
        change_partition(&state, change, |id| id.get() != 4)
            .expect("changes")
            .state
    };
    let mut left = PartitionChange {
        isr: Some(Vec::new()),
        ..Default::default()
    };
    assert!(!after(&left).restoring, "the broker may return with its disk");
    (left.unclean, left.started_empty) = (ids(&[4]), ids(&[4]));
    let lost = after(&left);
    assert!(lost.restoring && lost.check().is_ok());

    world.image.put_partition(key, lost).expect("exists");
    complete(&mut world, 5, topic, &[0]).expect("complete");
    let state = world.partition(topic, 0);
    assert!(state.leader == Some(BrokerId(5)) && state.awaits_replicas && !state.restoring);

    let member = |broker_id| v1::IsrMember {
        broker_id,
        broker_epoch: world.epoch(broker_id).get(),
    };
    let request = v1::AlterPartitionRequest {
        broker_id: 5,
        broker_epoch: world.epoch(5).get(),
        partitions: vec![v1::AlterPartition {
            topic_id: topic_id_bytes(topic),
            partition: 0,
            leader_epoch: state.leader_epoch.get(),
            partition_epoch: state.partition_epoch.get(),
            new_isr: vec![member(5), member(6)],
            recovery_state: 0,
        }],
    };
    world.run(Command::AlterPartition(request)).expect("accepted");
    assert_eq!(world.image.topic_restore(topic), None);
}

#[test]
fn a_copy_accepts_writes_once_all_partitions_are_restored() {
    let mut world = World::with_active(&[1, 2]).at_level(SAFE_MODE_LEVEL);
    let id = copy(&mut world, |_| {}, false).1.expect("created");
    for (partition, waits) in [(0, true), (1, false)] {
        complete(&mut world, 1, id, &[partition]).expect("complete");
        assert_eq!(world.image.awaits_whole_copy(id), waits);
    }
}

#[test]
fn the_placement_of_the_brokers_is_used() {
    let mut old = cluster(&[5, 6]);
    let topic = old.create("t", &[&[6], &[6]], &[]);
    let mut new = cluster(&[4, 5, 6]);
    let cluster = v1::RestoreClusterRequest {
        broker_id: 4,
        broker_epoch: new.epoch(4).get(),
        origin: Some(origin()),
        records: old.image.to_records().collect(),
        last: true,
        is_placed: true,
        losses: Vec::new(),
    };
    new.run(Command::RestoreCluster(cluster)).expect("restored");
    let copy = v1::RestoreTopicRequest {
        topic: Some(v1::NewTopic {
            name: "copy".into(),
            partitions: -1,
            replication_factor: 1,
            topic_id: uuid_bytes(60),
            ..Default::default()
        }),
        source: Some(v1::BackupTopic {
            placement: vec![v1::RestoredReplicas { brokers: vec![6] }; 2],
            ..backup_topic()
        }),
        ..Default::default()
    };
    new.run(Command::RestoreTopic(Box::new(copy))).expect("answered");
    for id in [topic, topic_id(60)] {
        assert!((0..2).all(|partition| new.partition(id, partition).replicas == ids(&[6])));
    }
}

#[test]
fn the_states_of_transactions_cannot_be_left_out_of_the_backup() {
    let mut world = cluster(&[1]);
    for (name, expected) in [
        (TRANSACTION_STATE_TOPIC, ErrorCode::InvalidConfig),
        ("t", ErrorCode::None),
    ] {
        world.create(name, &[&[1]], &[]);
        let request = v1::AlterConfigsRequest {
            resources: vec![v1::AlterConfigsResource {
                resource_type: Type::Topic.into(),
                resource_name: name.into(),
                ops: vec![v1::ConfigOp {
                    key: "strom.backup.disable".into(),
                    kind: 0,
                    value: Some("true".into()),
                }],
                replace_all: false,
            }],
            validate_only: false,
        };
        let Ok(Reply::AlterConfigs(reply)) = world.run(Command::AlterConfigs(request)) else {
            panic!("no reply");
        };
        assert_eq!(code(reply.results[0].error.as_ref()), expected);
    }
}
