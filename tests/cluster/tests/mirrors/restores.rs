//! Restores of topics that a mirror was copying.

use strom_kafka_codec::messages::CreateTopicsRequest;
use strom_kafka_codec::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::*;

/// Waits until the newest restore point has copied records, with or without transactions.
async fn wait_backed_up(folder: &TempDir, has_transactions: bool) {
    until("a restore point has the records", || async {
        let backup = Backup::open(&store_url(folder), &[], None).await.ok()?;
        let newest = backup.timeline().await.ok()?.find(None).ok()?;
        let point = backup.restore_point(newest).await.ok()?;
        let mut ends = point.partitions.values();
        let has_records =
            ends.any(|end| end.end > 0 && end.has_copied_transactions == Some(has_transactions));
        (has_records && point.outdated().next().is_none()).then_some(())
    })
    .await;
}

/// The error code and message of a dry run.
async fn restore(raw: &mut RawClient, allows_outdated: bool) -> (i16, String) {
    let configs = [
        ("strom.restore.topic", TOPIC.to_owned()),
        ("strom.restore.allow.outdated", allows_outdated.to_string()),
    ];
    let configs = configs.map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: "copy".into(),
            num_partitions: -1,
            replication_factor: -1,
            configs: configs.into(),
            ..Default::default()
        }],
        timeout_ms: 30_000,
        validate_only: true,
    };
    let topic = raw.call(CREATE_TOPICS, &request).await.topics.remove(0);
    (
        topic.error_code,
        topic.error_message.unwrap_or_default().to_string(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copied_transactions_need_a_permission() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let mut target = target(&source, &folder).await;
    target.allow_log("a mirror is incomplete");
    let mut raw = RawClient::connect(&target.bootstrap()).await;
    let enabled = alter_config(&mut raw, (BROKER_RESOURCE, ""), "strom.backup.enable", "true").await;
    assert_eq!((enabled, alter(&target, CREATE).await), (NONE, NONE));
    let record = || FutureRecord::to(TOPIC).partition(0).key("k").payload("v");

    let producer = librdkafka::producer_with(&source.bootstrap(), &[("enable.idempotence", "true")]);
    producer.send(record(), PATIENCE).await.unwrap();
    wait_backed_up(&folder, false).await;
    assert_eq!(restore(&mut raw, false).await, (NONE, String::new()));

    let producer = librdkafka::producer_with(&source.bootstrap(), &[("transactional.id", "billing")]);
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(record(), PATIENCE).await.unwrap();
    producer.commit_transaction(PATIENCE).unwrap();
    wait_backed_up(&folder, true).await;
    let (_, message) = restore(&mut raw, false).await;
    assert!(message.contains("a mirror was copying it"), "{message}");
    assert_eq!(restore(&mut raw, true).await, (NONE, String::new()));
}
