//! Tests how removed logs enter the trash.

use strom_proto::convert::topic_id_bytes;
use strom_trash::Reason;

use super::recoveries::{ALL, with_lineage};
use super::*;

const DAY_MS: u64 = 86_400_000;

fn trashed_topic() -> Option<Record> {
    Some(Record::TrashedTopic(v1::TrashedTopicRecord {
        topic_id: topic_id_bytes(key(DELETED).topic_id),
        retention_ms: 600_000,
        ..Default::default()
    }))
}

fn entry(broker: &RunningBroker, topic: u8) -> Option<(Reason, u64)> {
    let mut entries = broker.dir.trash().entries().into_iter();
    let (entry, _) = entries.find(|(entry, _)| entry.partition == key(topic))?;
    Some((entry.reason, entry.retention_ms))
}

#[test]
fn deleted_and_moved_logs_stay_in_the_trash_until_a_purge() {
    let mut broker = RunningBroker::begin(&used_disk(), 20, 0);
    broker.apply_image(with_lineage(&[20], ALL, None));
    broker.apply_image(with_lineage(&[21], NOW, trashed_topic()));
    assert_eq!(entry(&broker, DELETED), Some((Reason::TopicDeleted, 600_000)));
    assert_eq!(entry(&broker, MOVED), Some((Reason::Moved, DAY_MS)));
    let purge = Record::TrashPurge(v1::TrashPurgeRecord {
        id: 1,
        ..Default::default()
    });
    broker.apply_image(with_lineage(&[22], NOW, Some(purge)));
    assert!(broker.dir.trash().entries().is_empty());
}

#[test]
fn the_stray_log_of_a_trashed_topic_does_not_wait_for_the_delay() {
    let mut broker = RunningBroker::begin(&used_disk(), 20, 600_000);
    broker.apply_image(with_lineage(&[20], NOW, trashed_topic()));
    assert_eq!(entry(&broker, DELETED), Some((Reason::TopicDeleted, 600_000)));
    assert_eq!(entry(&broker, MOVED), None);
}

#[test]
fn open_logs_get_a_trash_with_the_feature_level() {
    let mut broker = RunningBroker::begin(&used_disk(), 20, 0);
    for (image, retention_ms) in [
        (image(CLUSTER, 20, ALL), 0),
        (with_lineage(&[21], ALL, None), DAY_MS),
    ] {
        broker.apply_image(image);
        let partition = broker.partitions.get(key(KEPT)).unwrap();
        assert_eq!(partition.log().config().trash_retention_ms, retention_ms);
    }
}

#[test]
fn the_trash_learns_of_a_changed_retention() {
    let mut broker = RunningBroker::begin(&used_disk(), 20, 0);
    broker.apply_image(with_lineage(&[20], ALL, None));
    let resource = strom_metadata::ConfigResource::Topic(key(DELETED).topic_id);
    let retention = Record::Config(v1::ConfigRecord {
        resource_type: resource.resource_type().into(),
        resource_name: resource.name(),
        key: "retention.ms".into(),
        value: Some("5".into()),
    });
    broker.apply_image(with_lineage(&[21], ALL, Some(retention)));
    broker.apply_image(with_lineage(&[22], NOW, trashed_topic()));
    let entries = broker.dir.trash().entries();
    assert_eq!(entries.len(), 2);
    for (entry, _) in entries {
        assert_eq!(entry.follows_config_change, entry.partition == key(DELETED));
    }
}
