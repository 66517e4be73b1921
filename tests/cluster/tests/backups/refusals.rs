//! Restores that are not possible.

use std::os::unix::fs::FileExt;

use rdkafka::producer::Producer;
use strom_cluster::PATIENCE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{
    CREATE_TOPICS, TOPIC_RESOURCE, alter_config, create_topic, now_ms, produce_values, try_create_topic,
};
use strom_kafka_codec::messages::CreateTopicsRequest;
use strom_kafka_codec::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use strom_testkit::Member;
use strom_types::TRANSACTION_STATE_TOPIC;
use strom_types::datetime::rfc3339;
use tempfile::TempDir;

use super::history::first_committed_value;
use super::{
    BROKEN, DAMAGED, INCOMPLETE, RESTORED_ID, builder, files, logged, next_restore_point, open_transaction,
    restore_point_with, single, transactional_producer, url,
};

const POLICY_VIOLATION: i16 = 44;
const INVALID_CONFIG: i16 = 40;

/// The error code and message for a topic that is created from the backup.
async fn refusal(raw: &mut RawClient, name: &str, source: &str) -> (i16, String) {
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: name.to_owned().into(),
            num_partitions: -1,
            replication_factor: -1,
            configs: vec![CreatableTopicConfig {
                name: "strom.restore.topic".into(),
                value: Some(source.to_owned().into()),
            }],
            ..Default::default()
        }],
        timeout_ms: 10_000,
        ..Default::default()
    };
    let reply = raw.call(CREATE_TOPICS, &request).await;
    let topic = reply.topics.into_iter().next().unwrap();
    (
        topic.error_code,
        topic.error_message.unwrap_or_default().to_string(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_topics_times_and_lost_objects_are_explained() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store)
        // That is for the restore of a cluster.
        .setting("strom.restore.allow.missing", "true")
        .allow_log(INCOMPLETE)
        .allow_log(BROKEN)
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    produce_values(&mut raw, "orders", 0, &["a", "b"]).await;
    let time = next_restore_point(&cluster, &store).await;
    let future = format!("orders@{}", rfc3339(now_ms() + 1_800_000));
    for (source, hint) in [
        (&*future, "is in the future"),
        ("gone", "The backup has no topic 'gone'"),
        (
            "orders@1999-12-31T00:00:00Z",
            "there is no restore point for 1999-12-31T00:00:00.000Z. The nearest one is",
        ),
        (
            "__consumer_offsets",
            "The backup has no topic '__consumer_offsets'",
        ),
        ("orders@yesterday", "must be TOPIC or TOPIC@TIME"),
    ] {
        let (code, message) = refusal(&mut raw, "new", source).await;
        assert!(
            code == INVALID_CONFIG && message.contains(hint),
            "{source}: {code} {message}"
        );
    }

    // Nobody gets a topic with missing records, unless they ask for it.
    for file in [files(&store, "increments"), files(&store, "segments")].concat() {
        std::fs::remove_file(file).unwrap();
    }
    let source = format!("orders@{time}");
    let (code, message) = refusal(&mut raw, "incomplete", &source).await;
    let hint = "records are missing in the backup, such as the offsets 0 to 1 of orders-0";
    assert!(
        code == INVALID_CONFIG && message.contains(hint),
        "{code} {message}"
    );
    let missing = [
        ("strom.restore.topic", &*source),
        ("strom.restore.allow.missing", "true"),
    ];
    create_topic(&mut raw, "partial", 1, &missing).await;
    let offset = produce_values(&mut raw, "partial", 0, &["c"]).await;
    assert_eq!(offset, 2, "offsets are not used twice");
    logged(&cluster, "the offsets 0 to 1 are missing").await;
    a_missing_abort_marker_commits_nothing(&cluster.bootstrap(), &store).await;
    logged(&cluster, "the transaction that begins at offset 0 is aborted").await;
}

/// The backup lacks the marker of an aborted transaction, and the same producer commits its next one.
async fn a_missing_abort_marker_commits_nothing(bootstrap: &str, store: &TempDir) {
    let (mut raw, topic) = (RawClient::connect(bootstrap).await, "payments");
    create_topic(&mut raw, topic, 1, &[]).await;
    let producer = transactional_producer(bootstrap);
    open_transaction(&producer, topic, "aborted").await;
    restore_point_with(store, topic, 1).await;
    let before_marker = files(store, "increments");
    producer.abort_transaction(PATIENCE).unwrap();
    restore_point_with(store, topic, 2).await;
    for file in files(store, "increments") {
        if !before_marker.contains(&file) {
            std::fs::remove_file(file).unwrap();
        }
    }
    open_transaction(&producer, topic, "committed").await;
    producer.commit_transaction(PATIENCE).unwrap();
    let source = format!("{topic}@{}", restore_point_with(store, topic, 4).await);
    let configs = [
        ("strom.restore.topic", &*source),
        ("strom.restore.allow.missing", "true"),
    ];
    create_topic(&mut raw, "with-gap", 1, &configs).await;
    assert_eq!(first_committed_value(bootstrap, "with-gap").await, "committed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_damaged_records_gets_no_leader() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store)
        .setting("strom.restore.allow.missing", "true")
        .allow_log("cannot restore a partition yet")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    produce_values(&mut raw, "orders", 0, &["precious"]).await;
    let source = format!("orders@{}", next_restore_point(&cluster, &store).await);
    for file in [files(&store, "increments"), files(&store, "segments")].concat() {
        let content = std::fs::read(&file).unwrap();
        if let Some(at) = content.windows(8).position(|bytes| bytes == b"precious") {
            // In place, because the writer's check of the backup must not find the file empty.
            let file = std::fs::File::options().write(true).open(file).unwrap();
            file.write_all_at(b"x", u64::try_from(at).unwrap()).unwrap();
        }
    }
    let id = try_create_topic(&mut raw, "copy", -1, &[("strom.restore.topic", &source)]).await;
    assert!(id.is_ok(), "{id:?}");
    logged(&cluster, "is damaged at byte").await;
    let waiting = cluster.metric(Member::Broker(0), "strom_broker_restoring_partitions", &[]);
    assert_eq!(waiting, 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_is_not_aborted_without_the_states_of_its_coordinator() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store)
        .allow_log("cannot restore a partition yet")
        .allow_log(INCOMPLETE)
        .allow_log(BROKEN)
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    let producer = transactional_producer(&cluster.bootstrap());
    let states = (TOPIC_RESOURCE, TRANSACTION_STATE_TOPIC);
    assert_eq!(
        alter_config(&mut raw, states, "strom.backup.disable", "true").await,
        INVALID_CONFIG
    );
    open_transaction(&producer, "orders", "undecided").await;
    let source = format!("orders@{}", restore_point_with(&store, "orders", 1).await);
    // The records of compacted topics, such as the states.
    for file in [files(&store, "compacted"), files(&store, "copies")].concat() {
        std::fs::remove_file(file).unwrap();
    }
    let id = try_create_topic(&mut raw, "copy", -1, &[("strom.restore.topic", &source)]).await;
    assert!(id.is_ok(), "{id:?}");
    logged(&cluster, "the outcome of an open transaction is unknown").await;
    let waiting = cluster.metric(Member::Broker(0), "strom_broker_restoring_partitions", &[]);
    assert_eq!(waiting, 1.0);

    let configs = [
        ("strom.restore.topic", &*source),
        ("strom.restore.allow.missing", "true"),
    ];
    create_topic(&mut raw, "aborted", 1, &configs).await;
    produce_values(&mut raw, "aborted", 0, &["later"]).await;
    assert_eq!(
        first_committed_value(&cluster.bootstrap(), "aborted").await,
        "later"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_points_continue_after_damaged_ones() {
    let store = TempDir::new().unwrap();
    let mut cluster = single(&store).start().await;
    next_restore_point(&cluster, &store).await;
    // The metadata names a restore point only with the next one.
    next_restore_point(&cluster, &store).await;
    cluster.stop_all().await;
    for file in files(&store, "points") {
        std::fs::write(file, "damaged").unwrap();
    }
    cluster.restart_all().await;
    next_restore_point(&cluster, &store).await;
    logged(&cluster, DAMAGED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_does_not_take_over_the_segments_of_an_earlier_attempt() {
    const IN_USE: &str = "the backup of another cluster with the id";
    let store = TempDir::new().unwrap();
    let mut old = single(&store).start().await;
    next_restore_point(&old, &store).await;
    old.stop_all().await;
    let topics = store.path().join(RESTORED_ID).join("topics");
    std::fs::create_dir_all(&topics).unwrap();
    std::fs::write(topics.join("left-over"), "").unwrap();
    let new = single(&store)
        .setting("strom.cluster.id", RESTORED_ID)
        .allow_log("expiry are paused")
        .setting("strom.restore.from", &url(&store))
        .allow_log(IN_USE)
        .start()
        .await;
    logged(&new, IN_USE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_waits_for_its_backup() {
    let store = TempDir::new().unwrap();
    let cluster = builder()
        .allow_log("expiry are paused")
        .setting("strom.restore.from", &url(&store))
        .allow_log("there is no backup in file://")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(
        try_create_topic(&mut raw, "new", 1, &[]).await,
        Err(POLICY_VIOLATION)
    );
    logged(&cluster, "there is no backup in file://").await;
}
