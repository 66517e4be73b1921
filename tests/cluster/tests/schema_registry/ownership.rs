//! The takeover of another registry's topic, and the protection of Strom's own.

use std::fs;
use std::net::TcpListener;

use bytes::Bytes;
use serde_json::json;
use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_kafka_codec::messages::AlterMirrorRequest;
use strom_records::{BatchBuilder, NewRecord};
use strom_testkit::{Cluster, Member, Wiring};
use tempfile::TempDir;

use super::{RegistryClient, TOPIC, schema, with_registry};

const MARK: &str = "strom.schema.registry";
const CREATE_MIRROR: i8 = 1;
const DELETE_MIRROR: i8 = 2;
const FAIL_OVER: i8 = 4;

/// What another registry writes for a new subject.
pub(super) fn foreign_schema(subject: &str, id: i32, field: &str) -> Bytes {
    let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1 }).to_string();
    let mut value: serde_json::Value = serde_json::from_str(&schema(field)).unwrap();
    (value["subject"], value["version"], value["id"]) = (subject.into(), 1.into(), id.into());
    record(&key, &value.to_string())
}

fn record(key: &str, value: &str) -> Bytes {
    let mut builder = BatchBuilder::new();
    let (key, value) = (Some(key.as_bytes()), Some(value.as_bytes()));
    builder
        .push(&NewRecord {
            timestamp: now_ms(),
            key,
            value,
            headers: &[],
        })
        .unwrap();
    builder.build().unwrap()
}

#[tokio::test]
async fn a_topic_is_read_only_until_it_is_taken_over_and_can_be_handed_back() {
    let cluster = with_registry()
        .allow_log("the schema registry skips a record")
        .start()
        .await;
    let (client, mut raw) = (
        RegistryClient::of(&cluster, 0),
        RawClient::connect(&cluster.bootstrap()).await,
    );
    create_topic(&mut raw, TOPIC, 1, &[("cleanup.policy", "compact")]).await;
    for batch in [record("not a key", "x"), foreign_schema("old", 7, "a")] {
        assert_eq!(produce(&mut raw, TOPIC, 0, batch).await.error_code, NONE);
    }
    assert_eq!(client.register("old", "a").await, 7);
    assert_eq!(
        cluster.metric(
            Member::Gateway(0),
            "strom_schema_registry_unreadable_records",
            &[]
        ),
        1.0
    );
    let (status, body) = client.try_register("new", "b").await;
    assert!(
        status == 422 && body["message"].as_str().unwrap().contains(MARK),
        "{body}"
    );

    assert_eq!(
        alter_config(&mut raw, (TOPIC_RESOURCE, TOPIC), MARK, "true").await,
        NONE
    );
    assert_eq!(client.register("new", "b").await, 10_008);
    let late = produce(&mut raw, TOPIC, 0, foreign_schema("late", 8, "c")).await;
    assert_eq!(late.error_code, INVALID_TOPIC_EXCEPTION);
    assert_eq!(delete_topic(&mut raw, TOPIC).await, POLICY_VIOLATION);
    assert_eq!(delete_records(&mut raw, TOPIC, 0, 1).await.1, POLICY_VIOLATION);

    assert_eq!(
        alter_config(&mut raw, (TOPIC_RESOURCE, TOPIC), MARK, "false").await,
        NONE
    );
    until("the other registry can write", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let written = produce(&mut raw, TOPIC, 0, foreign_schema("back", 10_009, "d")).await;
        (written.error_code == NONE).then_some(())
    })
    .await;
    assert_eq!(client.field_of(10_009).await, "d");
}

/// A cluster with a mirror of all topics of the source.
async fn mirror_of(source: &str, folder: &TempDir) -> Cluster {
    fs::write(
        folder.path().join("old.properties"),
        format!("bootstrap.servers={source}"),
    )
    .unwrap();
    let cluster = with_registry()
        .setting("strom.mirror.config.dir", &folder.path().display().to_string())
        .allow_log("mirror")
        .start()
        .await;
    alter_mirror(&cluster, CREATE_MIRROR, ".*").await;
    cluster
}

async fn alter_mirror(cluster: &Cluster, action: i8, topics: &'static str) {
    let request = AlterMirrorRequest {
        mirror: "old".into(),
        action,
        topics: vec![topics.into()],
        timeout_ms: 10_000,
        ..Default::default()
    };
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(raw.call(0, &request).await.error_code, NONE);
}

#[tokio::test]
async fn a_copy_that_has_failed_over_leaves_the_next_ranges_of_ids_to_its_source() {
    let (source, folder) = (with_registry().start().await, TempDir::new().unwrap());
    let first = RegistryClient::of(&source, 0).register("old", "a").await;
    let cluster = mirror_of(&source.bootstrap(), &folder).await;
    let client = RegistryClient::of(&cluster, 0);
    until("the schema is copied", || async {
        (client.get(&format!("/schemas/ids/{first}")).await.0 == 200).then_some(())
    })
    .await;
    alter_mirror(&cluster, FAIL_OVER, TOPIC).await;
    let next = until("the registry accepts changes", || async {
        client.try_register("new", "b").await.1["id"].as_i64()
    })
    .await;
    assert!(next > first + 20_000, "{next}");
}

#[tokio::test]
async fn no_ids_are_given_out_while_a_mirror_may_bring_the_topic() {
    // Nothing is copied, because this source never answers.
    let (source, folder) = (TcpListener::bind("127.0.0.1:0").unwrap(), TempDir::new().unwrap());
    let cluster = mirror_of(&source.local_addr().unwrap().to_string(), &folder).await;
    let client = RegistryClient::of(&cluster, 0);
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let (status, body) = client.try_register("new", "a").await;
    assert!(
        status == 422 && body["message"].as_str().unwrap().contains("the mirror old"),
        "{body}"
    );

    alter_mirror(&cluster, DELETE_MIRROR, ".*").await;
    create_topic(
        &mut raw,
        TOPIC,
        1,
        &[("cleanup.policy", "compact"), (MARK, "true")],
    )
    .await;
    let id = client.register("new", "a").await;
    assert!(id > 20_000, "mirrored records may have the id {id}");
}

#[tokio::test]
async fn ids_are_not_used_again_after_the_topic_is_deleted() {
    let mut cluster = with_registry().wiring(Wiring::Grpc).start().await;
    assert_eq!(RegistryClient::of(&cluster, 0).register("old", "a").await, 1);
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(
        alter_config(&mut raw, (TOPIC_RESOURCE, TOPIC), MARK, "false").await,
        NONE
    );
    assert_eq!(delete_topic(&mut raw, TOPIC).await, NONE);
    cluster.kill(Member::Gateway(0)).await;
    cluster.restart(Member::Gateway(0)).await;
    cluster.wait_ready().await;
    let client = RegistryClient::of(&cluster, 0);
    assert_eq!(client.register("new", "b").await, 2);
    assert_eq!(client.get("/schemas/ids/1").await.0, 404);
}

#[tokio::test]
async fn a_gateway_forgets_the_schemas_of_a_deleted_topic() {
    let cluster = with_registry().start().await;
    let (client, mut raw) = (
        RegistryClient::of(&cluster, 0),
        RawClient::connect(&cluster.bootstrap()).await,
    );
    for (subject, field) in [("first", "a"), ("second", "b")] {
        create_topic(&mut raw, TOPIC, 1, &[("cleanup.policy", "compact")]).await;
        assert_eq!(
            produce(&mut raw, TOPIC, 0, foreign_schema(subject, 1, field))
                .await
                .error_code,
            NONE
        );
        assert_eq!(client.get("/subjects").await, (200, json!([subject])));
        assert_eq!(client.field_of(1).await, field);
        assert_eq!(delete_topic(&mut raw, TOPIC).await, NONE);
    }
    assert_eq!(client.get("/subjects").await, (200, json!([])));
}
