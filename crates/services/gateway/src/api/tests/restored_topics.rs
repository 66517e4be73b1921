//! CreateTopics with `strom.restore.topic`.

use strom_kafka_codec::messages::*;
use strom_metadata::{BACKUP_LEVEL, ConfigResource, PENDING_DELETIONS_LEVEL};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;

use super::cluster::Cluster;

pub(super) fn restore(name: &str, configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let configs = configs
        .iter()
        .map(|(name, value)| create_topics_request::CreatableTopicConfig {
            name: (*name).to_owned().into(),
            value: Some((*value).to_owned().into()),
        });
    CreateTopicsRequest {
        topics: vec![create_topics_request::CreatableTopic {
            name: name.to_owned().into(),
            num_partitions: -1,
            replication_factor: -1,
            configs: configs.collect(),
            ..Default::default()
        }],
        timeout_ms: 5000,
        validate_only: false,
    }
}

pub(super) fn outcome(response: &CreateTopicsResponse) -> (i16, &str) {
    let topic = &response.topics[0];
    (
        topic.error_code,
        topic.error_message.as_deref().unwrap_or_default(),
    )
}

#[tokio::test]
async fn a_topic_gets_the_partitions_and_configs_of_the_backup() {
    let cluster = Cluster::with_topics().await.at_level(BACKUP_LEVEL).await;
    let configs = [
        ("strom.restore.topic", "old@1970-01-01T00:00:05Z"),
        ("strom.restore.allow.missing", "true"),
    ];
    let response = cluster.send(7, &restore("new", &configs)).await;
    assert_eq!(outcome(&response), (0, ""));
    assert_eq!(response.topics[0].num_partitions, 2);

    let image = cluster.controller.image();
    let topic = image.topic_by_name("new").unwrap();
    assert!(
        topic
            .partitions
            .values()
            .all(|state| state.restoring && state.leader.is_none())
    );
    let restore = image.topic_restore(topic.id).unwrap();
    assert_eq!((restore.origin.time.0, restore.allow_missing), (5_000, true));
    let configs = image.config_map(&ConfigResource::Topic(topic.id));
    assert_eq!(configs["segment.bytes"], "1048576");
    assert_eq!(configs["retention.ms"], "-1");
    assert_eq!(configs["strom.restore.topic"], "old@1970-01-01T00:00:05.000Z");
    assert!(!configs.contains_key("strom.restore.allow.missing"));
}

#[tokio::test]
async fn impossible_restores_are_explained() {
    let cluster = Cluster::with_topics().await.at_level(BACKUP_LEVEL).await;
    for (configs, code, hint) in [
        (&[("strom.restore.topic", "gone")][..], 40, "no such topic"),
        (
            &[("strom.restore.topic", "old@14:03")],
            40,
            "must be TOPIC or TOPIC@TIME",
        ),
        (
            &[
                ("strom.restore.topic", "old"),
                ("strom.restore.allow.missing", "yes"),
            ],
            40,
            "must be true or false",
        ),
    ] {
        let response = cluster.send(7, &restore("new", configs)).await;
        let (found, message) = outcome(&response);
        assert!(found == code && message.contains(hint), "{found} {message}");
    }
    let mut several = restore("new", &[("strom.restore.topic", "old")]);
    several.topics.extend(restore("other", &[]).topics);
    let response = cluster.send(7, &several).await;
    assert!(outcome(&response).1.contains("a request of its own"));
    let mut larger = restore("new", &[("strom.restore.topic", "old")]);
    larger.topics[0].num_partitions = 3;
    assert_eq!(outcome(&cluster.send(7, &larger).await).0, 37);
    assert!(cluster.controller.image().topic_by_name("new").is_none());
}

#[tokio::test]
async fn a_deletion_that_waits_for_a_restore_point_is_explained() {
    let cluster = Cluster::with_topics()
        .await
        .at_level(PENDING_DELETIONS_LEVEL)
        .await;
    let record = Some(Record::Config(v1::ConfigRecord {
        resource_type: v1::ConfigResourceType::Broker.into(),
        resource_name: String::new(),
        key: "strom.backup.enable".to_owned(),
        value: Some("true".to_owned()),
    }));
    cluster.controller.commit(vec![v1::MetadataRecord { record }]);
    let request = DeleteTopicsRequest {
        topic_names: vec!["orders".into()],
        timeout_ms: 2_000,
        ..Default::default()
    };
    // This controller takes no restore points.
    let response = cluster.send(5, &request).await;
    let message = response.responses[0].error_message.as_deref().unwrap_or_default();
    assert_eq!(response.responses[0].error_code, 7, "{message}");
    assert!(message.contains("strom.backup.disable=true"), "{message}");
    assert!(message.contains("The backup then lacks"), "{message}");
}

#[tokio::test]
async fn the_backup_is_described_with_its_deleted_topics() {
    let cluster = Cluster::with_topics().await;
    let all = cluster.send(0, &DescribeBackupRequest::default()).await;
    assert_eq!((all.error_code, all.last_ms, all.gaps.len()), (0, 90_000, 1));
    assert_eq!(all.deleted_topics[0].deleted_ms, 70_000);
    let other = DescribeBackupRequest {
        topics: Some(vec!["other".into()]),
    };
    assert!(cluster.send(0, &other).await.deleted_topics.is_empty());
}

#[tokio::test]
async fn a_dry_run_names_the_restore_point() {
    let cluster = Cluster::with_topics().await.at_level(BACKUP_LEVEL).await;
    let mut request = restore("new", &[("strom.restore.topic", "old")]);
    request.validate_only = true;
    let response = cluster.send(7, &request).await;
    let mut configs = response.topics[0].configs.iter().flatten();
    let source = configs.find(|config| config.name.as_str() == "strom.restore.topic");
    let source = source.and_then(|config| config.value.as_deref());
    assert_eq!(source, Some("old@1970-01-01T00:00:00.000Z"));
}
