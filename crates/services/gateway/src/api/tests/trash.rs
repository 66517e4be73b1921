//! Lists, restores and purges the trash.

use strom_kafka_codec::messages::*;
use strom_metadata::{BACKUP_LEVEL, TRASH_LEVEL};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;

use super::cluster::{Cluster, record, topic_id};
use super::restored_topics::{outcome, restore};

const LATEST: [(&str, &str); 2] = [
    ("strom.restore.topic", "orders"),
    ("strom.restore.trash", "latest"),
];

/// Broker 2 has the expired records of partition 0 of `orders`.
async fn cluster(change: fn(&mut v1::TrashCopy)) -> Cluster {
    let cluster = Cluster::with_topics().await.at_level(TRASH_LEVEL).await;
    let mut copy = v1::TrashCopy {
        topic_id: topic_id_bytes(topic_id(1)),
        topic: "orders".to_owned(),
        reason: v1::TrashReason::StartAdvanced.into(),
        source: Some(v1::TrashSource {
            broker_id: 2,
            entry_id: 1,
            end_offset: 9,
            ..Default::default()
        }),
        deleted_end_offset: 5,
        ..Default::default()
    };
    change(&mut copy);
    cluster.brokers[1].script(|script| script.trash.copies = vec![copy]);
    cluster
}

#[tokio::test]
async fn expired_records_are_restored_with_the_other_partitions() {
    let cluster = cluster(|_| {}).await;
    let listed = cluster.send(0, &DescribeTrashRequest::default()).await;
    let entry = &listed.entries[0];
    assert_eq!((entry.reason.as_str(), entry.record_count), ("expired", 5));
    assert_eq!(listed.stopped_brokers, [3]);
    let configs = [LATEST[0], ("strom.restore.trash", entry.id.as_str())];
    assert_eq!(
        outcome(&cluster.send(7, &restore("new", &configs)).await),
        (0, "")
    );
    let image = cluster.controller.image();
    let restoring = image
        .topic_restore(image.topic_by_name("new").unwrap().id)
        .unwrap();
    let sources = restoring.trash.as_ref().unwrap().sources.values();
    let sources: Vec<_> = sources
        .map(|source| (source.broker_id, source.entry_id))
        .collect();
    assert_eq!(sources, [(2, 1), (2, 0), (1, 0)]);
}

#[tokio::test]
async fn impossible_restores_from_the_trash_are_explained() {
    let unknown = [LATEST[0], ("strom.restore.trash", "0")];
    for (cluster, configs, hint) in [
        (
            cluster(|copy| copy.has_gaps = true).await,
            &LATEST[..],
            "--allow-missing",
        ),
        (
            cluster(|copy| copy.restored_bytes = 1 << 40).await,
            &LATEST[..],
            "on broker 2",
        ),
        (cluster(|_| {}).await, &unknown[..], "(expired)"),
        (cluster(|_| {}).await, &LATEST[1..], "strom.restore.topic"),
        (
            Cluster::with_topics().await.at_level(BACKUP_LEVEL).await,
            &LATEST[..],
            "strom features upgrade",
        ),
    ] {
        let response = cluster.send(7, &restore("new", configs)).await;
        assert!(outcome(&response).1.contains(hint), "{response:?}");
    }
}

#[tokio::test]
async fn a_leader_that_does_not_tell_a_tiered_log_start_is_asked_again_and_then_reported() {
    let cluster = cluster(|_| {}).await;
    let tiered = v1::metadata_record::Record::Topic(v1::TopicRecord {
        topic_id: topic_id_bytes(topic_id(1)),
        name: "orders".to_owned(),
        internal: false,
        may_have_remote_data: true,
    });
    let at = cluster.controller.commit(vec![record(tiered)]);
    cluster.wait_for(at).await;
    let listed = cluster.send(0, &DescribeTrashRequest::default()).await;
    assert_eq!(listed.problems.len(), 1, "only the stopped broker");

    cluster.brokers[0].script(|script| script.error = 6);
    let listed = cluster.send(0, &DescribeTrashRequest::default()).await;
    assert!(
        listed.problems[1].starts_with("the log start of orders-"),
        "{listed:?}"
    );
    assert!(cluster.brokers[0].count("list_offsets") > cluster.brokers[1].count("list_offsets"));
}

#[tokio::test]
async fn an_existing_name_is_reported_before_missing_records() {
    let cluster = cluster(|copy| copy.has_gaps = true).await;
    assert_eq!(outcome(&cluster.send(7, &restore("orders", &LATEST)).await).0, 36);
}

#[tokio::test]
async fn a_purge_needs_a_known_name() {
    let cluster = Cluster::with_topics().await.at_level(TRASH_LEVEL).await;
    let removed = v1::metadata_record::Record::RemovedTopic(v1::RemovedTopicRecord {
        topic_id: topic_id_bytes(topic_id(99)),
        name: "gone".to_owned(),
        ..Default::default()
    });
    let at = cluster.controller.commit(vec![record(removed)]);
    cluster.wait_for(at).await;
    for (name, code, purges) in [
        (None, 42, 0),
        (Some(""), 42, 0),
        (Some("ordrs"), 42, 0),
        (Some("orders"), 0, 1),
        (Some("gone"), 0, 2),
    ] {
        let request = PurgeTrashRequest {
            topic: name.map(Into::into),
            all_topics: false,
        };
        assert_eq!(cluster.send(0, &request).await.error_code, code);
        assert_eq!(cluster.controller.image().trash_purges().count(), purges);
    }
}

#[tokio::test]
async fn the_retention_depends_on_the_level_and_the_disks() {
    let cluster = Cluster::with_topics().await.at_level(BACKUP_LEVEL).await;
    let request = DescribeTrashRetentionRequest {
        topics: vec!["orders".into()],
    };
    assert_eq!(cluster.send(0, &request).await.topics[0].retention_ms, -1);
    cluster.finalize_level(TRASH_LEVEL).await;
    for (broker, lacks_room) in cluster.brokers.iter().zip([false, true]) {
        broker.script(|script| script.trash.full_dirs = vec!["/data".to_owned()]);
        let topic = cluster.send(0, &request).await.topics.remove(0);
        assert_eq!((topic.retention_ms, topic.lacks_room), (86_400_000, lacks_room));
    }
}

#[tokio::test]
async fn a_running_restore_can_allow_missing_records_after_its_entry_is_evicted() {
    let cluster = cluster(|_| {}).await;
    let lenient = [LATEST[0], LATEST[1], ("strom.restore.allow.missing", "true")];
    for (configs, is_allowed) in [(&LATEST[..], false), (&LATEST[..], false), (&lenient[..], true)] {
        assert_eq!(outcome(&cluster.send(7, &restore("new", configs)).await), (0, ""));
        cluster.brokers[1].script(|script| script.trash.copies.clear());
        let image = cluster.controller.image();
        let id = image.topic_by_name("new").unwrap().id;
        assert_eq!(image.topic_restore(id).unwrap().allow_missing, is_allowed);
    }
    let other = [LATEST[0], ("strom.restore.trash", "0")];
    assert_eq!(outcome(&cluster.send(7, &restore("new", &other)).await).0, 40);
}

#[tokio::test]
async fn the_purge_of_a_deleted_topic_can_be_repeated() {
    let cluster =
        cluster(|copy| (copy.topic_id, copy.topic) = (topic_id_bytes(topic_id(99)), "gone".to_owned())).await;
    let request = PurgeTrashRequest {
        topic: Some("gone".into()),
        all_topics: false,
    };
    for _ in 0..2 {
        assert_eq!(cluster.send(0, &request).await.error_code, 0);
        cluster.brokers[1].script(|script| script.trash.copies.clear());
    }
}
