//! Tests of the metadata of tiered topics, also after their deletion.

use std::collections::BTreeSet;

use strom_proto::convert::topic_id_bytes;
use strom_types::{BrokerId, ErrorCode, NodeId, TopicHistory, TopicId, TopicIdPartition, WallMs};

use super::super::{BrokerChange, Command, Reply};
use super::{code, refusal};
use crate::features::{SAFE_MODE_LEVEL, SUPPORTED, TIERED_STORAGE_LEVEL};
use crate::image::{Delta, Image};
use crate::testing::{World, topic_id, uuid_bytes};
use crate::v1;
use crate::v1::ConfigResourceType as Type;
use crate::v1::feature_update::UpgradeType;

const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const DELETE_ON_DISABLE: (&str, &str) = ("remote.log.delete.on.disable", "true");
const HOUR_MS: i64 = 3_600_000;

/// A cluster whose controllers have tiered storage enabled.
pub(super) fn cluster(level: i32) -> World {
    let mut world = World::with_active(&[1, 2, 3]).at_level(level);
    let enabled = ("remote.log.storage.system.enable".into(), "true".into());
    world.settings.static_configs.extend([enabled]);
    world
}

/// Sets the configs of a topic or broker, and removes all others.
fn replace(world: &mut World, kind: Type, name: &str, configs: &[(&str, &str)]) -> (ErrorCode, String) {
    let ops = configs.iter().map(|(key, value)| v1::ConfigOp {
        key: (*key).into(),
        kind: 0,
        value: Some((*value).into()),
    });
    let resource = v1::AlterConfigsResource {
        resource_type: kind.into(),
        resource_name: name.into(),
        ops: ops.collect(),
        replace_all: true,
    };
    let request = v1::AlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    };
    match world.run(Command::AlterConfigs(request)) {
        Ok(Reply::AlterConfigs(reply)) => {
            let error = reply.results[0].error.as_ref();
            (
                code(error),
                error.map_or_else(String::new, |error| error.message.clone()),
            )
        }
        other => panic!("{other:?}"),
    }
}

pub(super) fn delete(world: &mut World, id: TopicId) {
    let request = v1::DeleteTopicsRequest {
        topics: vec![v1::TopicName {
            topic_id: topic_id_bytes(id),
            ..Default::default()
        }],
    };
    match world.run(Command::DeleteTopics(request)) {
        Ok(Reply::DeleteTopics(reply)) => assert_eq!(reply.results[0].error, None),
        other => panic!("{other:?}"),
    }
}

fn forget(world: &mut World, epoch: i64, ids: &[TopicId]) -> Result<Reply, v1::ServiceError> {
    world.run(Command::ForgetRemovedTopics(v1::ForgetRemovedTopicsRequest {
        broker_id: 1,
        broker_epoch: epoch,
        topic_ids: ids.iter().copied().map(topic_id_bytes).collect(),
    }))
}

pub(super) fn set_level(
    world: &mut World,
    level: i32,
    upgrade_type: UpgradeType,
) -> Result<Reply, v1::ServiceError> {
    world.run(Command::UpdateFeatures {
        request: v1::UpdateFeaturesRequest {
            updates: vec![v1::FeatureUpdate {
                name: "strom.version".into(),
                level,
                upgrade_type: upgrade_type.into(),
            }],
            validate_only: false,
        },
        controllers: vec![(NodeId(1), Some(SUPPORTED))],
    })
}

fn removed(image: &Image) -> Vec<(String, i32, i64)> {
    let topics = image.removed_topics();
    topics
        .map(|topic| (topic.name.to_string(), topic.partitions, topic.removed_at.0))
        .collect()
}

/// The image that a snapshot restores.
pub(super) fn restored(image: &Image) -> Image {
    Image::from_records(image.index, image.to_records()).expect("rebuilds")
}

#[test]
fn a_deleted_topic_is_remembered_until_its_objects_are_deleted() {
    let mut world = cluster(TIERED_STORAGE_LEVEL);
    let tiered = world.create("tiered", &[&[1], &[2]], &[TIERED]);
    let once = world.create("once", &[&[1]], &[TIERED]);
    let plain = world.create("plain", &[&[1]], &[]);
    let disabled = replace(&mut world, Type::Topic, "once", &[DELETE_ON_DISABLE]);
    assert_eq!(disabled, (ErrorCode::None, String::new()));
    for id in [tiered, once, plain] {
        delete(&mut world, id);
    }
    let at = 1_700_000_000_000;
    let both = [("tiered".to_owned(), 2, at), ("once".to_owned(), 1, at)];
    assert_eq!(removed(&world.image), both);
    assert_eq!(restored(&world.image), world.image);

    let epoch = world.epoch(1).get();
    let stale = refusal(forget(&mut world, epoch - 1, &[tiered]));
    assert_eq!(stale, ErrorCode::StaleBrokerEpoch);
    for _ in 0..2 {
        forget(&mut world, epoch, &[tiered, plain, tiered]).expect("can be repeated");
        assert_eq!(removed(&world.image), both[1..]);
    }
    assert_eq!(restored(&world.image), world.image);
}

#[test]
fn a_deletion_before_the_first_restore_point_excludes_older_versions() {
    let mut world = cluster(TIERED_STORAGE_LEVEL);
    let enabled = ("strom.backup.enable".into(), "true".into());
    world.settings.static_configs.extend([enabled]);
    let plain = world.create("plain", &[&[1]], &[]);
    assert!(world.image.level_in_use() < TIERED_STORAGE_LEVEL);
    delete(&mut world, plain);
    assert_eq!(world.image.removed_topics().count(), 1);
    assert_eq!(world.image.level_in_use(), TIERED_STORAGE_LEVEL);
    assert_eq!(restored(&world.image), world.image);
}

#[test]
fn a_removed_topic_cannot_be_created_again_with_its_id() {
    let mut world = cluster(TIERED_STORAGE_LEVEL);
    let id = world.create("t", &[&[1]], &[TIERED]);
    delete(&mut world, id);
    let retry = v1::NewTopic {
        name: "t".into(),
        partitions: 1,
        replication_factor: 1,
        topic_id: topic_id_bytes(id),
        ..Default::default()
    };
    let request = v1::CreateTopicsRequest {
        topics: vec![retry],
        validate_only: false,
    };
    match world.run(Command::CreateTopics(request)) {
        Ok(Reply::CreateTopics(reply)) => {
            assert_eq!(code(reply.results[0].error.as_ref()), ErrorCode::InvalidRequest);
        }
        other => panic!("{other:?}"),
    }
    assert!(world.image.removed_topic(id).is_some());
}

#[test]
fn each_removed_topic_belongs_to_one_active_broker() {
    let mut world = cluster(TIERED_STORAGE_LEVEL);
    for n in 0..20 {
        world.create(&format!("t{n}"), &[&[1]], &[TIERED]);
    }
    for n in 0..20 {
        delete(&mut world, topic_id(5000 + n));
    }
    let owners = |world: &World, now: i64| -> Vec<(TopicId, i32)> {
        let of = |id: i32| {
            let own = world.image.topics_to_purge(BrokerId(id), WallMs(now));
            own.map(move |topic| (topic.id, id)).collect::<Vec<_>>()
        };
        let mut all: Vec<_> = (1..=4).flat_map(of).collect();
        all.sort_unstable();
        all
    };
    let now = 1_700_000_000_000;
    let topics = |owners: &[(TopicId, i32)]| owners.iter().map(|(id, _)| *id).collect::<BTreeSet<_>>();
    let brokers = |owners: &[(TopicId, i32)]| owners.iter().map(|(_, id)| *id).collect::<BTreeSet<_>>();
    let first = owners(&world, now);
    assert_eq!((first.len(), topics(&first).len()), (20, 20));
    assert_eq!(brokers(&first), BTreeSet::from([1, 2, 3]));
    assert_eq!(owners(&world, now + HOUR_MS - 1), first);
    let next = owners(&world, now + HOUR_MS);
    assert!(
        first.iter().zip(&next).all(|(a, b)| a.0 == b.0 && a.1 != b.1),
        "{next:?}"
    );
    assert_eq!(
        owners(&world, now - 5 * HOUR_MS).len(),
        20,
        "a clock may be wrong"
    );

    for id in 1..=3 {
        let fence = BrokerChange::fence(BrokerId(id), world.epoch(id));
        world.run(Command::ChangeBroker(fence)).expect("fences");
        let left = owners(&world, now);
        assert_eq!(left.len(), if id < 3 { 20 } else { 0 });
        assert!(!brokers(&left).contains(&id));
    }
}

#[test]
fn tiered_storage_needs_its_level() {
    let mut world = cluster(TIERED_STORAGE_LEVEL - 1);
    let id = world.create("t", &[&[1]], &[]);
    let (refused, message) = replace(&mut world, Type::Topic, "t", &[TIERED]);
    assert_eq!(refused, ErrorCode::InvalidConfig);
    assert!(
        message.starts_with("Tiered storage needs strom.version 8"),
        "{message}"
    );
    set_level(&mut world, TIERED_STORAGE_LEVEL, UpgradeType::Upgrade).expect("raises");
    set_level(&mut world, TIERED_STORAGE_LEVEL - 1, UpgradeType::SafeDowngrade).expect("nothing is tiered");
    set_level(&mut world, TIERED_STORAGE_LEVEL, UpgradeType::Upgrade).expect("raises");
    assert_eq!(
        replace(&mut world, Type::Topic, "t", &[TIERED]).0,
        ErrorCode::None
    );
    assert!(
        world
            .image
            .topic(id)
            .is_some_and(|topic| topic.may_have_remote_data)
    );
    delete(&mut world, id);
    let lowered = set_level(&mut world, TIERED_STORAGE_LEVEL - 1, UpgradeType::SafeDowngrade);
    assert_eq!(refusal(lowered), ErrorCode::InvalidUpdateVersion);
}

#[test]
fn topics_of_older_versions_are_marked_when_the_level_is_raised() {
    let mut world = cluster(TIERED_STORAGE_LEVEL);
    let id = world.create("old", &[&[1]], &[TIERED]);
    // Released versions accept the config, which has no effect there.
    let records = world.image.to_records().filter_map(|mut record| {
        match record.record.as_mut()? {
            v1::metadata_record::Record::Topic(topic) => topic.may_have_remote_data = false,
            v1::metadata_record::Record::Feature(feature) => {
                (feature.level, feature.level_in_use) = (TIERED_STORAGE_LEVEL - 1, 1);
            }
            _ => {}
        }
        Some(record)
    });
    world.image = Image::from_records(world.image.index, records).expect("rebuilds");
    let is_marked = |world: &World| {
        world
            .image
            .topic(id)
            .is_some_and(|topic| topic.may_have_remote_data)
    };
    assert!(!is_marked(&world));
    let other = replace(&mut world, Type::Topic, "old", &[TIERED, ("retention.ms", "5")]);
    assert_eq!(
        other.0,
        ErrorCode::None,
        "its other configs can change: {}",
        other.1
    );
    set_level(&mut world, TIERED_STORAGE_LEVEL, UpgradeType::Upgrade).expect("raises");
    assert!(is_marked(&world));
    assert_eq!(restored(&world.image), world.image);
}

#[test]
fn tiering_is_disabled_only_if_a_follower_can_leave_the_isr() {
    let (mut world, min_isr) = (cluster(SAFE_MODE_LEVEL), ("min.insync.replicas", "2"));
    world.create("one", &[&[1]], &[TIERED, min_isr]);
    world.create("two", &[&[1, 2]], &[TIERED, min_isr]);
    world.create("three", &[&[1, 2, 3]], &[TIERED, min_isr]);
    let disable = |name| replace(&mut world, Type::Topic, name, &[DELETE_ON_DISABLE, min_isr]).0;
    assert_eq!(
        ["one", "two", "three"].map(disable),
        [ErrorCode::None, ErrorCode::InvalidConfig, ErrorCode::None]
    );
}

#[test]
fn new_defaults_must_suit_tiered_topics() {
    let mut world = cluster(TIERED_STORAGE_LEVEL);
    world.create("t", &[&[1]], &[TIERED]);
    let compact = [("log.cleanup.policy", "compact")];
    let local = [("log.local.retention.ms", "2"), ("log.retention.ms", "1")];
    for broker in ["", "1"] {
        let (refused, message) = replace(&mut world, Type::Broker, broker, &compact);
        assert_eq!(refused, ErrorCode::InvalidRequest);
        assert!(
            message.contains("the topic t has remote.storage.enable=true"),
            "{message}"
        );
        let (refused, message) = replace(&mut world, Type::Broker, broker, &local);
        assert_eq!(refused, ErrorCode::InvalidRequest);
        assert_eq!(
            message,
            "Invalid value 2 for configuration log.local.retention.ms: Value must not be more than log.retention.ms \
             property value: 1"
        );
    }
    let own = [TIERED, ("cleanup.policy", "delete")];
    assert_eq!(replace(&mut world, Type::Topic, "t", &own).0, ErrorCode::None);
    assert_eq!(replace(&mut world, Type::Broker, "", &compact).0, ErrorCode::None);
}

#[test]
fn topics_are_validated_when_they_are_created_and_changed() {
    let mut world = cluster(TIERED_STORAGE_LEVEL);
    world.create("t", &[&[1]], &[TIERED]);
    let (refused, message) = replace(&mut world, Type::Topic, "t", &[]);
    assert_eq!(refused, ErrorCode::InvalidConfig);
    assert!(
        message.starts_with("It is invalid to disable remote storage"),
        "{message}"
    );
    let compacted = v1::NewTopic {
        name: "c".into(),
        partitions: 1,
        replication_factor: 1,
        topic_id: topic_id_bytes(topic_id(7)),
        configs: [TIERED, ("cleanup.policy", "compact")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..Default::default()
    };
    let request = v1::CreateTopicsRequest {
        topics: vec![compacted],
        validate_only: true,
    };
    match world.run(Command::CreateTopics(request)) {
        Ok(Reply::CreateTopics(reply)) => {
            assert_eq!(code(reply.results[0].error.as_ref()), ErrorCode::InvalidConfig);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_newer_manifests_of_the_current_leader_are_recorded() {
    let mut world = cluster(SAFE_MODE_LEVEL);
    let id = world.create("t", &[&[1, 2]], &[TIERED]);
    let epoch = world.partition(id, 0).leader_epoch.get();
    world.choose_store(1);
    let mut report = |broker_id, leader_epoch, sequence| {
        let partitions = vec![v1::ManifestWitness {
            leader_epoch,
            sequence,
            ..Default::default()
        }];
        let request = v1::RecordManifestsRequest {
            store_id: uuid_bytes(1),
            broker_id,
            broker_epoch: world.epoch(broker_id).get(),
            topics: vec![v1::TopicManifests {
                topic_id: topic_id_bytes(id),
                partitions,
            }],
        };
        world.run(Command::RecordManifests(request)).unwrap();
        let recorded = world
            .image
            .safeguards
            .witnesses
            .manifest(TopicIdPartition::new(id, 0));
        recorded.map(|witness| witness.sequence)
    };
    assert_eq!([report(2, epoch, 1), report(1, epoch - 1, 1)], [None; 2]);
    assert_eq!([report(1, epoch, 3), report(1, epoch, 2)], [Some(3); 2]);
    let image = &world.image;
    assert_eq!(
        Image::from_records(image.index, image.to_records()).as_ref(),
        Ok(image)
    );
    delete(&mut world, id);
    assert_eq!(world.image.safeguards.witnesses, Default::default());
}

#[test]
fn a_manifest_is_recorded_only_for_the_store_that_has_it() {
    let mut world = cluster(SAFE_MODE_LEVEL);
    let key = TopicIdPartition::new(world.create("t", &[&[1, 2]], &[]), 0);
    let recorded = |world: &World| world.image.safeguards.witnesses.manifest(key);
    let manifest = v1::ManifestWitness {
        leader_epoch: world.partition(key.topic_id, 0).leader_epoch.get(),
        ..Default::default()
    };
    let report = |world: &mut World, store_id| {
        let request = v1::RecordManifestsRequest {
            broker_id: 1,
            broker_epoch: world.epoch(1).get(),
            topics: vec![v1::TopicManifests {
                topic_id: topic_id_bytes(key.topic_id),
                partitions: vec![manifest],
            }],
            store_id,
        };
        let is_accepted = world.run(Command::RecordManifests(request)).is_ok();
        (is_accepted, recorded(world))
    };
    // The cluster may still choose another store.
    assert_eq!(report(&mut world, Default::default()), (false, None));
    assert_eq!(report(&mut world, uuid_bytes(1)), (false, None));
    world.choose_store(1);
    assert_eq!(report(&mut world, uuid_bytes(1)), (true, Some(manifest)));

    world.choose_store(2);
    assert_eq!(recorded(&world), None);
    // The leader has sent this before it learned of the change.
    assert_eq!(report(&mut world, uuid_bytes(1)), (false, None));
    assert_eq!(report(&mut world, uuid_bytes(2)), (true, Some(manifest)));
}

#[test]
fn a_topic_remembers_when_its_tiering_changed_and_its_compaction_ended() {
    for level in [SAFE_MODE_LEVEL - 1, SAFE_MODE_LEVEL] {
        let mut world = cluster(level);
        let id = world.create("t", &[&[1]], &[("cleanup.policy", "compact")]);
        let mut change = |configs: &[(&str, &str)]| {
            assert_eq!(replace(&mut world, Type::Topic, "t", configs).0, ErrorCode::None);
            world.image.clone()
        };
        let (uncompacted, tiered) = (change(&[]), change(&[TIERED]));
        change(&[DELETE_ON_DISABLE]);
        let again = change(&[TIERED]);
        let expected = (level == SAFE_MODE_LEVEL).then_some(TopicHistory {
            tiering_changed_at: again.index,
            compaction_ended_at: uncompacted.index,
        });
        assert_eq!(
            again.safeguards.witnesses.history(id),
            expected.unwrap_or_default()
        );
        assert_eq!(
            Delta::between(&tiered, &again).configs.is_empty(),
            expected.is_none()
        );
        assert_eq!(Image::from_records(again.index, again.to_records()), Ok(again));
    }
}

#[test]
fn compaction_also_ends_with_a_dynamic_default() {
    let compact = [("log.cleanup.policy", "compact")];
    // The default of all brokers, that of a broker with a replica, and that of a broker without one.
    for (broker, has_ended) in [("", true), ("2", true), ("3", false)] {
        let mut world = cluster(SAFE_MODE_LEVEL);
        let inheriting = world.create("inheriting", &[&[1, 2]], &[]);
        let own = world.create("own", &[&[1, 2]], &[("cleanup.policy", "compact")]);
        let never = world.create("never", &[&[1, 2]], &[("cleanup.policy", "delete")]);
        assert_eq!(
            replace(&mut world, Type::Broker, broker, &compact).0,
            ErrorCode::None
        );
        assert_eq!(world.image.safeguards.witnesses, Default::default());
        assert_eq!(replace(&mut world, Type::Broker, broker, &[]).0, ErrorCode::None);
        let image = &world.image;
        let has_ended_now = |id| image.safeguards.witnesses.history(id).compaction_ended_at == image.index;
        assert_eq!(
            [inheriting, own, never].map(has_ended_now),
            [has_ended, false, false],
            "{broker}"
        );
    }
}
