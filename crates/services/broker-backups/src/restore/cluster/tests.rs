//! Tests of what a restored cluster gets from a restore point.

use strom_backup::{BackupFolder, BackupObjectId, MetadataCopy, PartitionEnd, RestorePointId};
use strom_object_store::ObjectStore;
use strom_proto::convert::topic_id_bytes;
use strom_types::{MetadataOffset, TopicIdPartition, WallMs};
use uuid::Uuid;

use super::*;

const TOPIC: TopicId = TopicId(Uuid::from_u128(7));
const OTHER: TopicId = TopicId(Uuid::from_u128(8));

/// A topic with one partition that has no leader. With `source`, it is being restored from that topic.
fn metadata(source: Option<TopicId>, backup_disable: bool) -> Image {
    let topic = Record::Topic(v1::TopicRecord {
        topic_id: topic_id_bytes(TOPIC),
        name: "orders".into(),
        ..Default::default()
    });
    let mut partition = v1::PartitionRecord {
        topic_id: topic_id_bytes(TOPIC),
        replicas: vec![1],
        leader: -1,
        min_isr: 1,
        ..Default::default()
    };
    match source {
        Some(_) => partition.set_recovery_state(v1::RecoveryState::Restoring),
        None => partition.isr = vec![1],
    }
    let resource = ConfigResource::Topic(TOPIC);
    let config = Record::Config(v1::ConfigRecord {
        resource_type: resource.resource_type().into(),
        resource_name: resource.name(),
        key: "strom.backup.disable".into(),
        value: Some(backup_disable.to_string()),
    });
    let restore = source.map(|source| {
        Record::TopicRestore(v1::TopicRestoreRecord {
            topic_id: topic_id_bytes(TOPIC),
            origin: Some(v1::RestoreOrigin {
                cluster_id: "c".into(),
                ..Default::default()
            }),
            source_topic_id: topic_id_bytes(source),
            ..Default::default()
        })
    });
    let records = [topic, Record::Partition(partition), config]
        .into_iter()
        .chain(restore);
    let records = records.map(|record| v1::MetadataRecord { record: Some(record) });
    Image::from_records(MetadataOffset(5), records).unwrap()
}

fn point(index: u32, is_outdated: bool) -> RestorePoint {
    let end = PartitionEnd {
        is_outdated,
        ..PartitionEnd::empty(9)
    };
    RestorePoint {
        id: RestorePointId {
            index: MetadataOffset(index.into()),
            time: WallMs(i64::from(index) * 1_000),
            previous_until: None,
        },
        metadata: MetadataOffset(5),
        interval: Duration::from_secs(10),
        partitions: [(TopicIdPartition::new(TOPIC, 0), end)].into(),
        position: None,
        kept_increments: Vec::new(),
        incomplete_times: strom_backup::IncompleteTimes::default(),
        earlier_intervals: strom_backup::EarlierIntervals::default(),
        previous: None,
    }
}

#[tokio::test]
async fn only_a_restore_that_must_be_complete_and_has_no_time_goes_back() {
    let (complete, last) = (point(5, false), point(6, true));
    let (store, folder) = (ObjectStore::in_memory(), BackupFolder::new("c"));
    for point in [&complete, &last] {
        store
            .put(&folder.name(point.id.into()), point.encode().into())
            .await
            .unwrap();
    }
    let copy = MetadataCopy {
        recovery_records: Vec::new(),
        index: last.metadata,
        records: metadata(None, false).to_records().collect(),
    };
    let name = folder.name(BackupObjectId::Metadata(copy.index));
    store.put(&name, copy.encode().into()).await.unwrap();
    let backup = Backup::new(store, "c");
    for (time, allows_outdated, expected, lacks_changes) in [
        (None, false, &complete, true),
        (None, true, &last, false),
        (Some(last.id.time), false, &last, false),
        (Some(WallMs(600_000)), false, &last, true),
    ] {
        let (chosen, shortfall) = backup.choose_point(time, allows_outdated).await.unwrap();
        assert_eq!((chosen.id, shortfall.is_some()), (expected.id, lacks_changes));
    }
}

#[test]
fn the_defaults_of_the_brokers_are_sent_first() {
    let mut records: Vec<v1::MetadataRecord> = metadata(None, false).to_records().collect();
    let record = Some(Record::Config(v1::ConfigRecord {
        resource_type: v1::ConfigResourceType::Broker.into(),
        key: "log.cleanup.policy".into(),
        ..Default::default()
    }));
    records.push(v1::MetadataRecord { record });
    let sent = parts(records.clone()).concat();
    records.rotate_right(1);
    assert_eq!(sent, records);
}

#[test]
fn partitions_without_a_leader_need_permission_if_their_records_are_restored() {
    for (is_outdated, metadata, is_refused) in [
        (false, metadata(None, false), false),
        (true, metadata(None, false), true),
        (true, metadata(None, true), false),
        (true, metadata(Some(OTHER), false), false),
        // The whole cluster was being restored.
        (true, metadata(Some(TOPIC), false), true),
    ] {
        let checked = check_leaders(&point(5, is_outdated), &metadata);
        assert_eq!(matches!(checked, Err(RestoreError::Outdated { .. })), is_refused);
    }
}

/// The topic of [`metadata`], in a mirror.
fn mirrored(state: v1::mirror_partition::State) -> Image {
    let mirror = Record::Mirror(v1::MirrorRecord {
        name: "old".into(),
        ..Default::default()
    });
    let topic = Record::MirrorTopic(v1::MirrorTopicRecord {
        topic_id: topic_id_bytes(TOPIC),
        name: "orders".into(),
        mirror: "old".into(),
        partitions: vec![v1::MirrorPartition {
            state: state.into(),
            ..Default::default()
        }],
        ..Default::default()
    });
    let mut records: Vec<v1::MetadataRecord> = metadata(None, false).to_records().collect();
    records.extend([mirror, topic].map(|record| v1::MetadataRecord { record: Some(record) }));
    Image::from_records(MetadataOffset(5), records).unwrap()
}

#[test]
fn a_mirrored_topic_needs_permission_only_if_it_may_have_transactions() {
    use v1::mirror_partition::State::{Copying, Promoted};
    for (metadata, log_start, has_copied_transactions, is_named) in [
        (mirrored(Copying), 0, Some(true), true),
        (mirrored(Copying), 0, Some(false), false),
        // Earlier releases do not record it.
        (mirrored(Copying), 0, None, true),
        (mirrored(Copying), 9, None, false),
        (mirrored(Promoted), 0, Some(true), false),
        (metadata(None, false), 0, None, false),
    ] {
        let end = PartitionEnd {
            log_start,
            has_copied_transactions,
            ..PartitionEnd::empty(9)
        };
        let point = RestorePoint {
            partitions: [(TopicIdPartition::new(TOPIC, 0), end)].into(),
            ..point(5, false)
        };
        let checked = check_transactions(&point, &metadata);
        let is_refused = is_named && has_copied_transactions.is_some();
        assert_eq!(matches!(checked, Err(RestoreError::Torn { .. })), is_refused);
        assert_eq!(topic_losses(&point, &metadata).count(), usize::from(is_named));
    }
}

#[test]
fn nothing_is_left_of_an_unfinished_copy() {
    let metadata = metadata(Some(OTHER), false);
    let all: Vec<v1::MetadataRecord> = metadata.to_records().collect();
    assert_eq!(without_topics(all.clone(), &BTreeSet::from([OTHER])), all);
    let unfinished: BTreeSet<TopicId> = unfinished_copies(&metadata).map(|topic| topic.id).collect();
    let empty: Vec<v1::MetadataRecord> = Image::empty().to_records().collect();
    assert_eq!(without_topics(all, &unfinished), empty);
}

#[test]
fn large_metadata_is_sent_in_parts() {
    let record = |size: usize| v1::MetadataRecord {
        record: Some(Record::Topic(v1::TopicRecord {
            name: "t".repeat(size),
            ..Default::default()
        })),
    };
    assert_eq!(parts(Vec::new()), [vec![]]);
    let sizes = [10, PART_BYTES, 20, 30];
    let parts = parts(sizes.map(record).to_vec());
    let counts: Vec<usize> = parts.iter().map(Vec::len).collect();
    assert_eq!(counts, [1, 1, 2]);
    assert_eq!(parts.concat(), sizes.map(record));
}
