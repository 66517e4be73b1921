//! Tests of restoring a cluster and a topic from a backup.

mod safeguards;

use strom_proto::convert::topic_id_bytes;
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, MetadataOffset, TopicId, WallMs};

use super::super::{BrokerChange, Command, Reply};
use super::{code, refusal};
use crate::features::{BACKUP_LEVEL, TRANSACTIONS_LEVEL};
use crate::image::{ConfigResource, Image};
use crate::liveness::restoring_broker;
use crate::testing::{World, ids, topic_id, uuid_bytes};
use crate::v1;
use crate::v1::ConfigResourceType as Type;
use crate::v1::metadata_record::Record;

fn cluster(brokers: &[i32]) -> World {
    World::with_active(brokers).at_level(BACKUP_LEVEL)
}

fn origin() -> v1::RestoreOrigin {
    v1::RestoreOrigin {
        cluster_id: "lost".into(),
        index: 900,
        time_ms: 1_700_000_000_000,
    }
}

fn config(kind: Type, name: &str, key: &str, value: &str) -> Record {
    Record::Config(v1::ConfigRecord {
        resource_type: kind.into(),
        resource_name: name.into(),
        key: key.into(),
        value: Some(value.into()),
    })
}

/// A cluster with two topics, and the records of its metadata.
fn backup() -> (World, Vec<v1::MetadataRecord>) {
    let mut world = cluster(&[1, 2, 3]);
    let tiered = ("remote.log.storage.system.enable".to_owned(), "true".to_owned());
    world.settings.static_configs.extend([tiered]);
    world.create("orders", &[&[1, 2, 3], &[2, 3, 1]], &[("retention.ms", "1000")]);
    world.create("events", &[&[3]], &[("remote.storage.enable", "true")]);
    let others = [
        config(Type::Broker, "", "log.retention.ms", "5000"),
        config(Type::Broker, "2", "log.retention.ms", "6000"),
        Record::ProducerIds(v1::ProducerIdsRecord {
            next_producer_id: 4_000,
            broker_id: 1,
        }),
        Record::ScramCredential(v1::ScramCredentialRecord {
            user: "alice".into(),
            mechanism: v1::ScramMechanism::Sha256.into(),
            salt: vec![1; 16].into(),
            stored_key: vec![2; 32].into(),
            server_key: vec![3; 32].into(),
            iterations: 4096,
        }),
    ];
    let mut records: Vec<v1::MetadataRecord> = world.image.to_records().collect();
    records.extend(others.map(|record| v1::MetadataRecord { record: Some(record) }));
    (world, records)
}

fn part(world: &World, records: &[v1::MetadataRecord], last: bool) -> Command {
    Command::RestoreCluster(v1::RestoreClusterRequest {
        broker_id: 4,
        broker_epoch: world.epoch(4).get(),
        origin: Some(origin()),
        records: records.to_vec(),
        last,
        ..Default::default()
    })
}

fn complete(
    world: &mut World,
    broker: i32,
    topic: TopicId,
    partitions: &[i32],
) -> Result<Reply, v1::ServiceError> {
    let partitions = partitions.iter().map(|partition| v1::RestoredPartition {
        topic_id: topic_id_bytes(topic),
        partition: *partition,
    });
    world.run(Command::CompleteRestore(v1::CompleteRestoreRequest {
        broker_id: broker,
        broker_epoch: world.epoch(broker).get(),
        partitions: partitions.collect(),
        losses: Vec::new(),
    }))
}

#[test]
fn a_cluster_gets_the_topics_and_settings_of_a_restore_point() {
    let (old, records) = backup();
    let mut new = cluster(&[4, 5, 6]);
    let last = records.len() - 1;
    for (n, record) in records.iter().enumerate() {
        let request = part(&new, std::slice::from_ref(record), n == last);
        new.run(request.clone()).expect("restored");
        let before = new.image.clone();
        new.run(request).expect("a retry changes nothing");
        assert_eq!(new.image.topic_count(), before.topic_count());
        assert_eq!(new.image.next_producer_id(), before.next_producer_id());
    }
    let image = &new.image;
    assert!(image.restored_cluster().expect("marked").is_complete);
    assert!(image.is_being_restored(), "the records are missing");
    for topic in old.image.topics() {
        let restored = image.topic(topic.id).expect("the same id");
        assert_eq!(restored.name, topic.name);
        let restore = image.topic_restore(topic.id).expect("waits for its records");
        assert_eq!(
            (restore.topic, restore.origin.index),
            (topic.id, MetadataOffset(900))
        );
        for (partition, before) in &topic.partitions {
            let after = &restored.partitions[partition];
            assert!(after.restoring && after.leader.is_none() && after.isr.is_empty());
            assert_eq!(after.replicas.len(), before.replicas.len());
            assert!(after.replicas.iter().all(|id| id.get() >= 4), "{after:?}");
            assert_eq!(
                after.leader_epoch,
                LeaderEpoch(before.leader_epoch.get() + 65_536)
            );
        }
    }
    let orders = image.topic_by_name("orders").expect("exists").id;
    let events = image.topic_by_name("events").expect("exists").id;
    let value = |resource, key: &str| {
        image
            .config(&resource)
            .and_then(|configs| configs.get(key).cloned())
    };
    let retention = value(ConfigResource::Topic(orders), "retention.ms");
    assert_eq!(retention.as_deref(), Some("1000"));
    let default = value(ConfigResource::BrokerDefault, "log.retention.ms");
    assert_eq!(default.as_deref(), Some("5000"));
    assert_eq!(image.config(&ConfigResource::Broker(BrokerId(2))), None);
    let tiered = value(ConfigResource::Topic(events), "remote.storage.enable");
    assert_eq!(tiered, None, "no object store");
    assert!(image.next_producer_id() >= 4_000 + (1 << 40));
    let from_snapshot = Image::from_records(image.index, image.to_records()).expect("valid");
    assert_eq!(&from_snapshot, image);
}

#[test]
fn a_topic_that_loses_its_tiered_storage_keeps_its_cleanup_policy() {
    for (default, kept) in [
        ("delete", "delete"),
        ("compact,delete", "delete"),
        ("compact", ""),
        ("", ""),
    ] {
        let (_, mut records) = backup();
        let record = Some(config(Type::Broker, "", "log.cleanup.policy", default));
        records.insert(0, v1::MetadataRecord { record });
        let mut new = cluster(&[4, 5, 6]);
        new.run(part(&new, &records, true)).expect("restored");
        let policies = ["events", "orders"].map(|name| own_cleanup_policy(&new, name));
        assert_eq!(policies, [Some(kept.to_owned()), None], "{default}");
    }
}

fn own_cleanup_policy(world: &World, name: &str) -> Option<String> {
    let id = world.image.topic_by_name(name).expect("exists").id;
    let mut own = world.image.config_map(&ConfigResource::Topic(id));
    own.remove("cleanup.policy")
}

#[test]
fn passwords_of_the_new_cluster_stay() {
    let (_, records) = backup();
    let mut new = cluster(&[4, 5, 6]);
    let credential = |user: &str| {
        let record = records.iter().find_map(|record| match &record.record {
            Some(Record::ScramCredential(credential)) => Some(credential.clone()),
            _ => None,
        });
        v1::ScramCredentialRecord {
            user: user.into(),
            stored_key: vec![9; 32].into(),
            ..record.expect("alice")
        }
    };
    let own = v1::MetadataRecord {
        record: Some(Record::ScramCredential(credential("alice"))),
    };
    new.image.apply_one(&own).expect("valid");
    new.run(part(&new, &records, true)).expect("restored");
    let restored = new.image.to_records().filter_map(|record| match record.record {
        Some(Record::ScramCredential(credential)) => Some(credential),
        _ => None,
    });
    assert_eq!(restored.collect::<Vec<_>>(), [credential("alice")]);
}

#[test]
fn a_cluster_is_restored_only_once_and_only_if_it_is_empty() {
    let (_, records) = backup();
    let mut new = cluster(&[4, 5, 6]);
    new.create("mine", &[&[4]], &[]);
    let error = new.run(part(&new, &records, true)).expect_err("refused");
    assert!(
        error.message.ends_with("This one has 1: mine."),
        "{}",
        error.message
    );

    let mut own = v1::RestoreClusterRequest {
        broker_id: 4,
        origin: Some(origin()),
        records,
        last: true,
        ..Default::default()
    };
    let mut new = cluster(&[4, 5, 6]);
    assert_eq!(
        refusal(new.run(Command::RestoreCluster(own.clone()))),
        ErrorCode::StaleBrokerEpoch
    );
    own.broker_epoch = new.epoch(4).get();
    let mut same_id = own.clone();
    same_id.origin = Some(v1::RestoreOrigin {
        cluster_id: "cluster".into(),
        ..origin()
    });
    let error = new.run(Command::RestoreCluster(same_id)).expect_err("refused");
    assert!(error.message.contains("strom.cluster.id"), "{}", error.message);

    new.run(Command::RestoreCluster(own.clone())).expect("restored");
    own.origin = Some(v1::RestoreOrigin {
        index: 901,
        ..origin()
    });
    assert_eq!(
        refusal(new.run(Command::RestoreCluster(own.clone()))),
        ErrorCode::InvalidRequest
    );

    let mut older = World::with_active(&[4, 5, 6]).at_level(TRANSACTIONS_LEVEL);
    own.broker_epoch = older.epoch(4).get();
    assert_eq!(
        refusal(older.run(Command::RestoreCluster(own))),
        ErrorCode::UnsupportedVersion
    );
}

#[test]
fn topics_and_producers_wait_for_the_backup() {
    let (_, records) = backup();
    let mut new = cluster(&[4, 5, 6]);
    let from = ("strom.restore.from".into(), "file:///backups/lost".into());
    new.settings.static_configs.extend([from]);
    let create = Command::CreateTopics(v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: "early".into(),
            partitions: 1,
            replication_factor: 1,
            topic_id: uuid_bytes(1),
            ..Default::default()
        }],
        validate_only: false,
    });
    let allocate = Command::AllocateProducerIds(v1::AllocateProducerIdsRequest {
        broker_id: 4,
        broker_epoch: new.epoch(4).get(),
    });
    let (first, rest) = records.split_at(4);
    for request in [create.clone(), allocate.clone()] {
        assert_eq!(refusal(new.run(request)), ErrorCode::PolicyViolation);
    }
    new.run(part(&new, first, false)).expect("restored");
    assert_eq!(refusal(new.run(create.clone())), ErrorCode::PolicyViolation);
    new.run(part(&new, rest, true)).expect("restored");
    for request in [create, allocate] {
        new.run(request).expect("accepted");
    }
}

#[test]
fn only_a_replica_with_all_records_becomes_leader() {
    let (_, records) = backup();
    let mut new = cluster(&[4, 5, 6]);
    new.run(part(&new, &records, true)).expect("restored");
    let topic = new.image.topic_by_name("orders").expect("exists").id;
    let elect = v1::ElectLeadersRequest {
        unclean: true,
        partitions: Vec::new(),
        all: true,
    };
    new.run(Command::ElectLeaders(elect)).expect("runs");
    assert_eq!(new.state(topic, 0).0, -1, "not even in an unclean election");

    let replicas = new.partition(topic, 0).replicas.clone();
    assert_eq!(
        restoring_broker(&new.image, strom_types::TopicIdPartition::new(topic, 0)),
        Some(replicas[0])
    );
    let epoch = new.epoch(replicas[0].get());
    new.run(Command::ChangeBroker(BrokerChange::fence(replicas[0], epoch)))
        .expect("fenced");
    assert_eq!(
        restoring_broker(&new.image, strom_types::TopicIdPartition::new(topic, 0)),
        Some(replicas[1])
    );
    complete(&mut new, replicas[0].get(), topic, &[0]).expect("ignored");
    assert!(new.partition(topic, 0).restoring, "a fenced broker cannot lead");

    let before = new.partition(topic, 0).leader_epoch;
    complete(&mut new, replicas[1].get(), topic, &[0, 9]).expect("complete");
    let state = new.partition(topic, 0);
    assert!(!state.restoring);
    assert_eq!(
        (state.leader, &state.isr),
        (Some(replicas[1]), &vec![replicas[1]])
    );
    assert_eq!(state.started_empty, ids(&[replicas[0].get(), replicas[2].get()]));
    assert!(state.leader_epoch > before);
    assert!(
        new.image.topic_restore(topic).is_some(),
        "another partition is left"
    );
    complete(&mut new, replicas[2].get(), topic, &[0, 1]).expect("complete");
    assert_eq!(
        new.partition(topic, 0).leader,
        Some(replicas[1]),
        "the first one stays"
    );
    assert_eq!(new.image.topic_restore(topic), None);
}

#[test]
fn replicas_that_are_out_of_service_during_a_restore_are_not_eligible() {
    let mut old = cluster(&[1, 2, 3]);
    let topic = old.create("t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    let records: Vec<_> = old.image.to_records().collect();
    let mut new = cluster(&[4, 5, 6]);
    for id in [5, 6] {
        let fence = BrokerChange::fence(BrokerId(id), new.epoch(id));
        new.run(Command::ChangeBroker(fence)).expect("fences");
    }
    new.run(part(&new, &records, true)).expect("restored");
    assert_eq!(new.state(topic, 0), (-1, vec![], vec![]));
    complete(&mut new, 4, topic, &[0]).expect("complete");
    assert_eq!(new.state(topic, 0), (4, vec![4], vec![]));
}

fn backup_topic() -> v1::BackupTopic {
    v1::BackupTopic {
        origin: Some(origin()),
        topic_id: uuid_bytes(50),
        name: "orders".into(),
        replication_factor: 2,
        leader_epochs: vec![7, 9],
        configs: [("cleanup.policy", "compact"), ("retention.ms", "1000")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..Default::default()
    }
}

fn copy(
    world: &mut World,
    change: impl Fn(&mut v1::NewTopic),
    validate_only: bool,
) -> (ErrorCode, Option<TopicId>) {
    let mut topic = v1::NewTopic {
        name: "orders-1403".into(),
        partitions: -1,
        replication_factor: -1,
        topic_id: uuid_bytes(60),
        configs: [(
            "strom.restore.topic".to_owned(),
            "orders@2026-12-22T14:03:00Z".to_owned(),
        )]
        .into(),
        ..Default::default()
    };
    change(&mut topic);
    let request = v1::RestoreTopicRequest {
        topic: Some(topic),
        source: Some(backup_topic()),
        validate_only,
        allow_missing: true,
        allow_outdated: false,
        trash: None,
    };
    let created = match world.run(Command::RestoreTopic(Box::new(request))) {
        Ok(Reply::CreateTopics(reply)) => code(reply.results[0].error.as_ref()),
        Ok(other) => panic!("{other:?}"),
        Err(error) => code(Some(&error)),
    };
    (
        created,
        world.image.topic_by_name("orders-1403").map(|topic| topic.id),
    )
}

#[test]
fn a_topic_is_restored_beside_the_others() {
    let mut world = cluster(&[1, 2, 3]);
    world.create("orders", &[&[1]], &[]);
    assert_eq!(
        copy(&mut world, |_| {}, true),
        (ErrorCode::None, None),
        "only validated"
    );
    assert_eq!(
        copy(&mut world, |topic| topic.partitions = 3, false),
        (ErrorCode::InvalidPartitions, None)
    );
    assert_eq!(
        copy(&mut world, |topic| topic.name = "orders".into(), false),
        (ErrorCode::TopicAlreadyExists, None)
    );
    let retention = |topic: &mut v1::NewTopic| {
        topic.configs.insert("retention.bytes".into(), "5000000".into());
    };
    let id = topic_id(60);
    assert_eq!(copy(&mut world, retention, false), (ErrorCode::None, Some(id)));
    let before = world.image.clone();
    assert_eq!(
        copy(&mut world, retention, false),
        (ErrorCode::None, Some(id)),
        "a retry"
    );
    assert_eq!(world.image, before);

    let restore = world.image.topic_restore(id).expect("waits for its records");
    assert_eq!((restore.topic, restore.allow_missing), (topic_id(50), true));
    assert_eq!(restore.origin.time, WallMs(1_700_000_000_000));
    for (partition, epoch) in [(0, 7), (1, 9)] {
        let state = world.partition(id, partition);
        assert!(state.restoring && state.replicas.len() == 2);
        assert!(
            state.leader_epoch > LeaderEpoch(epoch),
            "no record has a newer epoch"
        );
    }
    let configs = world.image.config_map(&ConfigResource::Topic(id));
    let expected = [
        ("cleanup.policy", "compact"),
        ("retention.bytes", "5000000"),
        ("retention.ms", "-1"),
        ("strom.restore.topic", "orders@2026-12-22T14:03:00Z"),
    ];
    assert_eq!(
        configs,
        expected
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into()
    );
}

#[test]
fn the_copy_of_a_tiered_topic_does_not_inherit_compact() {
    for (default, own) in [
        ("delete", None),
        ("compact,delete", Some("delete")),
        ("compact", Some("")),
    ] {
        let mut world = cluster(&[1, 2, 3]);
        let defaults = [
            ("remote.log.storage.system.enable", "true"),
            ("log.cleanup.policy", default),
        ];
        let defaults = defaults.map(|(key, value)| (key.to_owned(), value.to_owned()));
        world.settings.static_configs.extend(defaults);
        let request = v1::RestoreTopicRequest {
            topic: Some(v1::NewTopic {
                name: "copy".into(),
                partitions: -1,
                replication_factor: -1,
                topic_id: uuid_bytes(60),
                ..Default::default()
            }),
            source: Some(v1::BackupTopic {
                configs: [("remote.storage.enable".to_owned(), "true".to_owned())].into(),
                ..backup_topic()
            }),
            ..Default::default()
        };
        world
            .run(Command::RestoreTopic(Box::new(request)))
            .expect("answered");
        assert_eq!(own_cleanup_policy(&world, "copy").as_deref(), own, "{default}");
    }
}

#[test]
fn an_existing_topic_cannot_become_a_copy() {
    let mut world = cluster(&[1]);
    world.create("orders", &[&[1]], &[]);
    let request = v1::AlterConfigsRequest {
        resources: vec![v1::AlterConfigsResource {
            resource_type: Type::Topic.into(),
            resource_name: "orders".into(),
            ops: vec![v1::ConfigOp {
                key: "strom.restore.topic".into(),
                kind: 0,
                value: Some("orders@2026-12-22T14:03:00Z".into()),
            }],
            replace_all: false,
        }],
        validate_only: false,
    };
    match world.run(Command::AlterConfigs(request)) {
        Ok(Reply::AlterConfigs(reply)) => {
            assert_eq!(code(reply.results[0].error.as_ref()), ErrorCode::InvalidConfig);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_topic_whose_deletion_was_pending_is_restored_as_an_ordinary_one() {
    let (old, mut records) = backup();
    let id = old.image.topic_by_name("orders").expect("exists").id;
    let record = Some(crate::image::pending_deletion_record(id));
    records.push(v1::MetadataRecord { record });
    let mut new = cluster(&[4, 5, 6]);
    new.run(part(&new, &records, true)).expect("restored");
    assert!(new.image.topic(id).is_some() && !new.image.is_deletion_pending(id));
}
