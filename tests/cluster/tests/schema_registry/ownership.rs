//! The takeover of another registry's topic, and the protection of Strom's own.

use bytes::Bytes;
use serde_json::json;
use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_kafka_codec::messages::AlterMirrorRequest;
use strom_records::{BatchBuilder, NewRecord};
use strom_testkit::Member;

use super::{RegistryClient, TOPIC, schema, with_registry};

const MARK: &str = "strom.schema.registry";
const CREATE_MIRROR: i8 = 1;

/// What another registry writes for a new subject.
fn foreign_schema(subject: &str, id: i32, field: &str) -> Bytes {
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

#[tokio::test]
async fn no_ids_are_given_out_while_a_mirror_may_bring_the_topic() {
    let folder = tempfile::tempdir().unwrap();
    // Nothing is copied, because this source never answers.
    let source = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let properties = format!("bootstrap.servers={}", source.local_addr().unwrap());
    std::fs::write(folder.path().join("old.properties"), properties).unwrap();
    let cluster = with_registry()
        .setting("strom.mirror.config.dir", &folder.path().display().to_string())
        .allow_log("mirror")
        .start()
        .await;
    let client = RegistryClient::of(&cluster, 0);
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let create = AlterMirrorRequest {
        mirror: "old".into(),
        action: CREATE_MIRROR,
        topics: vec![".*".into()],
        timeout_ms: 10_000,
        ..Default::default()
    };
    assert_eq!(raw.call(0, &create).await.error_code, NONE);
    let (status, body) = client.try_register("new", "a").await;
    assert!(
        status == 422 && body["message"].as_str().unwrap().contains("the mirror old"),
        "{body}"
    );

    create_topic(
        &mut raw,
        TOPIC,
        1,
        &[("cleanup.policy", "compact"), (MARK, "true")],
    )
    .await;
    assert_eq!(client.register("new", "a").await, 1);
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
