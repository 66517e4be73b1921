//! Tests of the image: validation, atomicity, deltas and snapshots.

use bytes::Bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, TopicId, TopicIdPartition};
use uuid::Uuid;

use super::{ConfigResource, Delta, Image, ImageError, LeaderChange};

fn id(n: u128) -> TopicId {
    TopicId(Uuid::from_u128(n))
}

fn bytes(n: u128) -> Bytes {
    Bytes::copy_from_slice(Uuid::from_u128(n).as_bytes())
}

fn batch(records: Vec<Record>) -> v1::MetadataBatch {
    let wrap = |record| v1::MetadataRecord { record: Some(record) };
    v1::MetadataBatch {
        records: records.into_iter().map(wrap).collect(),
        timestamp_ms: 0,
        previous: None,
    }
}

fn topic(n: u128, name: &str) -> Record {
    Record::Topic(v1::TopicRecord {
        topic_id: bytes(n),
        name: name.into(),
        ..Default::default()
    })
}

fn removed_topic(n: u128) -> v1::RemovedTopicRecord {
    v1::RemovedTopicRecord {
        topic_id: bytes(n),
        name: "gone".into(),
        partitions: 2,
        removed_ms: 5,
        final_point: None,
    }
}

fn partition(n: u128, partition: i32, epoch: i32) -> v1::PartitionRecord {
    v1::PartitionRecord {
        topic_id: bytes(n),
        partition,
        replicas: vec![1, 2, 3],
        leader: 1,
        leader_epoch: epoch,
        partition_epoch: epoch,
        isr: vec![1, 2],
        elr: vec![3],
        min_isr: 2,
        ..Default::default()
    }
}

fn config(resource_type: v1::ConfigResourceType, name: &str, key: &str, value: Option<&str>) -> Record {
    Record::Config(v1::ConfigRecord {
        resource_type: resource_type.into(),
        resource_name: name.into(),
        key: key.into(),
        value: value.map(Into::into),
    })
}

fn broker(n: i32) -> Record {
    Record::Broker(v1::BrokerRecord {
        broker_id: n,
        incarnation: bytes(9),
        rack: "r".into(),
        endpoint: "h:1".into(),
        directories: vec![v1::LogDirectory {
            directory_id: bytes(4),
            online: true,
            ..Default::default()
        }],
        fenced: true,
        previous_clean_epoch: -1,
        ..Default::default()
    })
}

/// One record of each security kind.
fn security() -> Vec<Record> {
    vec![
        Record::Acl(v1::AclBinding {
            resource_type: 2,
            resource_name: "t".into(),
            pattern_type: 4,
            principal: "User:alice".into(),
            host: "10.0.0.1".into(),
            operation: 3,
            permission: 2,
        }),
        Record::ScramCredential(v1::ScramCredentialRecord {
            user: "alice".into(),
            mechanism: 2,
            salt: bytes(1),
            stored_key: bytes(2),
            server_key: bytes(3),
            iterations: 4096,
        }),
        Record::ClientQuota(v1::ClientQuotaRecord {
            entity: vec![
                v1::QuotaEntityPart {
                    entity_type: "user".into(),
                    entity_name: None,
                },
                v1::QuotaEntityPart {
                    entity_type: "client-id".into(),
                    entity_name: Some("c".into()),
                },
            ],
            key: "producer_byte_rate".into(),
            value: Some(1024.0),
        }),
        Record::DelegationToken(v1::DelegationTokenRecord {
            token_id: "token".into(),
            owner: "User:alice".into(),
            requester: "User:admin".into(),
            renewers: vec!["User:bob".into()],
            issued_ms: 1,
            expires_ms: 2,
            max_ms: 3,
        }),
    ]
}

fn full_image() -> Image {
    let mut image = Image::empty();
    let mut records = vec![
        Record::Cluster(v1::ClusterRecord {
            cluster_id: "c".into(),
            recovered_after: 5,
        }),
        broker(1),
        broker(2),
        Record::Gateway(v1::GatewayRecord {
            gateway_id: bytes(77),
            listeners: vec![v1::GatewayListener {
                name: "PLAINTEXT".into(),
                host: "g".into(),
                bootstrap_port: 9092,
                per_broker_port_base: 9100,
            }],
            rack: String::new(),
            features: None,
            direct_addresses: vec![v1::DirectAddress {
                broker_id: 1,
                listener: "PLAINTEXT".into(),
                host: "b1".into(),
                port: 9092,
            }],
        }),
        topic(1, "b"),
        topic(2, "a"),
        Record::Partition(partition(2, 0, 0)),
        config(
            v1::ConfigResourceType::Topic,
            &id(1).to_string(),
            "retention.ms",
            Some("5"),
        ),
        config(v1::ConfigResourceType::Broker, "", "num.partitions", Some("3")),
        Record::Feature(v1::FeatureRecord {
            name: "metadata.version".into(),
            level: 27,
            level_in_use: 0,
        }),
        Record::RemovedTopic(removed_topic(8)),
        Record::ProducerIds(v1::ProducerIdsRecord {
            next_producer_id: 1000,
            broker_id: 1,
        }),
        Record::RestorePoint(v1::RestorePointRecord {
            time_ms: 1_000,
            metadata_index: 9,
            stored: Some(v1::StoredRestorePoint {
                index: 8,
                time_ms: 900,
                previous_until_ms: 800,
            }),
            index: 0,
        }),
    ];
    let partitions = (0..300).map(|n| partition(1, n, 3)).collect();
    records.push(Record::Partitions(v1::PartitionsRecord { partitions }));
    records.extend(security());
    image.apply(MetadataOffset(12), &batch(records)).expect("applies");
    image
}

#[test]
fn a_snapshot_rebuilds_the_image() {
    let image = full_image();
    let records: Vec<_> = image.to_records().collect();
    let again = Image::from_records(image.index, records.clone()).expect("rebuilds");
    assert_eq!(again, image);
    assert_eq!(again.to_records().collect::<Vec<_>>(), records);
    assert!(Delta::between(&image, &again).is_empty());
    assert_eq!(again.partition_count(), 301);
    assert_eq!(again.broker(BrokerId(1)).map(|b| b.epoch), Some(BrokerEpoch(12)));
    let restore_point = again.restore_point().map(|point| point.index);
    assert_eq!(restore_point, Some(MetadataOffset(12)));
    let names: Vec<_> = again.topics().map(|topic| topic.name.to_string()).collect();
    assert_eq!(names, ["a", "b"]);
}

#[test]
fn a_delta_contains_exactly_the_changes() {
    let old = full_image();
    let mut image = old.clone();
    let changed = v1::PartitionRecord {
        leader: 2,
        leader_epoch: 4,
        partition_epoch: 4,
        ..partition(1, 7, 3)
    };
    let delta = image
        .apply(
            MetadataOffset(13),
            &batch(vec![
                Record::Partition(changed),
                Record::Partition(partition(1, 8, 3)),
                Record::Partition(partition(2, 1, 0)),
                config(v1::ConfigResourceType::Broker, "", "num.partitions", None),
                Record::RemoveBroker(v1::RemoveBrokerRecord {
                    broker_id: 2,
                    broker_epoch: 12,
                }),
            ]),
        )
        .expect("applies");
    let want = Delta {
        partitions: vec![TopicIdPartition::new(id(1), 7), TopicIdPartition::new(id(2), 1)],
        leader_changes: vec![LeaderChange {
            key: TopicIdPartition::new(id(1), 7),
            from: BrokerId(1),
            epoch: LeaderEpoch(3),
        }],
        topics: vec![id(2)],
        configs: vec![ConfigResource::BrokerDefault],
        brokers: vec![BrokerId(2)],
        ..Default::default()
    };
    assert_eq!(delta, want);
    assert_eq!(Delta::between(&old, &image), want);

    let before = image.clone();
    let delta = image
        .apply(
            MetadataOffset(20),
            &batch(vec![
                Record::RemoveTopic(v1::RemoveTopicRecord { topic_id: bytes(1) }),
                topic(3, "b"),
                Record::RemoveGateway(v1::RemoveGatewayRecord {
                    gateway_id: bytes(77),
                }),
            ]),
        )
        .expect("applies");
    assert_eq!(delta.removed_topics.len(), 1);
    assert_eq!(delta.topics, vec![id(3)]);
    assert!(delta.gateways && delta.configs.is_empty() && delta.partitions.is_empty());
    assert_eq!(Delta::between(&before, &image), delta);
    assert_eq!(image.topic_by_name("b").map(|topic| topic.id), Some(id(3)));
    assert_eq!(image.config(&ConfigResource::Topic(id(1))), None);
    assert_eq!(image.partition_count(), 2);
}

#[test]
fn each_security_record_is_a_change_and_can_be_reverted() {
    let before = Image::empty();
    let removals = vec![
        Record::RemoveScramCredential(v1::RemoveScramCredentialRecord {
            user: "alice".into(),
            mechanism: 2,
        }),
        Record::RemoveDelegationToken(v1::RemoveDelegationTokenRecord {
            token_id: "token".into(),
        }),
    ];
    let removals = security()
        .into_iter()
        .filter_map(|record| match record {
            Record::Acl(acl) => Some(Record::RemoveAcl(acl)),
            Record::ClientQuota(quota) => Some(Record::ClientQuota(v1::ClientQuotaRecord {
                value: None,
                ..quota
            })),
            _ => None,
        })
        .chain(removals);
    let mut image = before.clone();
    for (index, record) in (1..).zip(security().into_iter().chain(removals)) {
        let old = image.clone();
        let delta = image
            .apply(MetadataOffset(index), &batch(vec![record.clone()]))
            .expect("applies");
        let only_security = Delta {
            security: true,
            ..Default::default()
        };
        assert_eq!(delta, only_security, "{record:?}");
        assert_eq!(Delta::between(&old, &image), delta);
    }
    assert!(
        Delta::between(&before, &image).is_empty(),
        "all changes are reverted"
    );
}

#[test]
fn an_invalid_record_leaves_the_image_unchanged() {
    let good = full_image();
    let broken = |change: &dyn Fn(&mut v1::PartitionRecord)| {
        let mut record = partition(1, 0, 4);
        change(&mut record);
        Record::Partition(record)
    };
    let bad: Vec<Record> = vec![
        broken(&|p| p.topic_id = Bytes::from_static(b"short")),
        broken(&|p| p.topic_id = bytes(99)),
        broken(&|p| p.partition = -1),
        broken(&|p| p.partition = 400),
        broken(&|p| p.replicas = vec![]),
        broken(&|p| p.replicas = vec![1, 2, -3]),
        broken(&|p| p.isr = vec![1, 1]),
        broken(&|p| p.isr = vec![1, 4]),
        broken(&|p| p.elr = vec![2]),
        broken(&|p| p.last_known_elr = vec![3]),
        broken(&|p| p.leader = 3),
        broken(&|p| p.leader = -2),
        broken(&|p| p.leader_epoch = 2),
        broken(&|p| p.partition_epoch = 2),
        broken(&|p| p.min_isr = 4),
        broken(&|p| p.min_isr = 0),
        broken(&|p| p.directory_indexes = vec![1]),
        broken(&|p| p.directory_indexes = vec![0, 1, 65_535]),
        broken(&|p| p.directory_indexes = vec![0, 1, 70_000]),
        topic(5, "a"),
        topic(2, "other"),
        topic(0, "zero"),
        Record::RemoveTopic(v1::RemoveTopicRecord { topic_id: bytes(9) }),
        Record::RemovedTopic(removed_topic(1)),
        Record::RemovedTopic(v1::RemovedTopicRecord::default()),
        Record::ForgetRemovedTopic(v1::ForgetRemovedTopicRecord { topic_id: bytes(9) }),
        Record::RemoveBroker(v1::RemoveBrokerRecord {
            broker_id: 1,
            broker_epoch: 11,
        }),
        Record::RemoveGateway(v1::RemoveGatewayRecord { gateway_id: bytes(9) }),
        config(v1::ConfigResourceType::Topic, "not-a-uuid", "k", Some("v")),
        config(v1::ConfigResourceType::Broker, "-1", "k", Some("v")),
        config(v1::ConfigResourceType::Unspecified, "", "k", Some("v")),
        Record::ProducerIds(v1::ProducerIdsRecord {
            next_producer_id: 999,
            broker_id: 1,
        }),
        Record::Acl(v1::AclBinding::default()),
        Record::RemoveScramCredential(v1::RemoveScramCredentialRecord {
            user: "bob".into(),
            mechanism: 2,
        }),
        Record::ScramCredential(v1::ScramCredentialRecord::default()),
        Record::ClientQuota(v1::ClientQuotaRecord::default()),
        Record::DelegationToken(v1::DelegationTokenRecord::default()),
        Record::RemoveDelegationToken(v1::RemoveDelegationTokenRecord::default()),
    ];
    for record in bad {
        let mut image = good.clone();
        let text = format!("{record:?}");
        let batch = batch(vec![topic(50, "fine"), record]);
        assert!(image.apply(MetadataOffset(13), &batch).is_err(), "{text}");
        assert_eq!(image, good, "{text}");
    }
    let mut image = good.clone();
    let empty = v1::MetadataBatch {
        records: vec![v1::MetadataRecord { record: None }],
        timestamp_ms: 0,
        previous: None,
    };
    assert_eq!(
        image.apply(MetadataOffset(13), &empty),
        Err(ImageError::UnknownRecord)
    );
    assert!(image.apply(MetadataOffset(12), &batch(vec![])).is_err());
}

#[test]
fn only_an_image_with_lost_entries_counts_as_lost() {
    let recovered = |index: MetadataOffset, recovered_after: u64| {
        let cluster = Record::Cluster(v1::ClusterRecord {
            cluster_id: "c".into(),
            recovered_after,
        });
        Image::from_records(index, batch(vec![cluster]).records).expect("applies")
    };
    let old = recovered(MetadataOffset(10), 0);
    let next = MetadataOffset(10).in_next_timeline();
    let is_lost = |new: &Image| Delta::between(&old, new).lost.is_some();
    assert!(!is_lost(&recovered(MetadataOffset(11), 0)));
    assert!(
        !is_lost(&recovered(next, 10)),
        "the recovered disk had all entries"
    );
    assert!(is_lost(&recovered(next, 9)));
    let later = next.in_next_timeline();
    assert!(
        is_lost(&recovered(later, next.get())),
        "the first recovery is no longer known"
    );
    let first = Delta::between(&Image::empty(), &recovered(next, 9));
    assert!(first.lost.is_none());
}
