//! The HTTP server, with valid and invalid requests.

use serde_json::json;
use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::describe_topic;
use strom_testkit::Member;

use super::{RegistryClient, TOPIC, schema, with_registry};

#[tokio::test]
async fn refused_requests_change_nothing() {
    let cluster = with_registry().start().await;
    let client = RegistryClient::of(&cluster, 0);
    let register = "POST /subjects/s/versions";
    assert_eq!(client.get("/subjects").await, (200, json!([])));
    assert_eq!(client.get("/schemas/ids/1").await.1["error_code"], 40403);
    assert_eq!(client.call(register, "{").await.0, 400);
    assert_eq!(client.call(register, r#"{"schema":"nothing"}"#).await.0, 422);
    assert_eq!(
        client
            .with_header("Content-Type: text/plain")
            .call(register, &schema("a"))
            .await
            .0,
        415
    );
    assert_eq!(
        client
            .with_header("Accept: text/html")
            .call(register, &schema("a"))
            .await
            .0,
        406
    );
    assert_eq!(client.call(register, &" ".repeat((4 << 20) + 1)).await.0, 413);
    assert!(
        client
            .exchange(b"\0\0\0\x10 not HTTP\r\n\r\n")
            .await
            .starts_with("HTTP/1.1 400")
    );

    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(
        describe_topic(&mut raw, TOPIC, false).await.error_code,
        UNKNOWN_TOPIC_OR_PARTITION
    );
    assert_eq!(client.register("s", "a").await, 1);
    let responses = |status| {
        cluster.metric(
            Member::Gateway(0),
            "strom_schema_registry_responses_total",
            &[("status", status)],
        )
    };
    assert_eq!([responses("200"), responses("422")], [2.0, 1.0]);
}

#[tokio::test]
async fn a_connection_serves_several_requests() {
    let cluster = with_registry().start().await;
    let client = RegistryClient::of(&cluster, 0);
    let requests = "GET /config HTTP/1.1\r\n\r\nGET /mode HTTP/1.1\r\nConnection: close\r\n\r\n";
    let responses = client.exchange(requests.as_bytes()).await;
    assert_eq!(
        responses
            .matches("content-type: application/vnd.schemaregistry.v1+json")
            .count(),
        2
    );
    assert!(
        responses.contains("BACKWARD") && responses.ends_with(r#"{"mode":"READWRITE"}"#),
        "{responses}"
    );
}

#[tokio::test]
async fn the_largest_schema_survives_a_restart() {
    let mut cluster = with_registry().start().await;
    let client = RegistryClient::of(&cluster, 0);
    // The first write creates the topic and parses its schema again, which would double the time for the large one.
    assert_eq!(client.register("small", "a").await, 1);
    // Each quote is escaped again in the request and in the record.
    let schema = json!({ "type": "fixed", "name": "F", "doc": "\"".repeat(500_000), "size": 1 }).to_string();
    let (status, body) = client
        .call(
            "POST /subjects/s/versions",
            &json!({ "schema": schema }).to_string(),
        )
        .await;
    assert_eq!(status, 200, "{body}");
    cluster.kill_all().await;
    cluster.restart_all().await;
    assert!(client.get("/schemas/ids/2").await.1["schema"] == schema);
    assert_eq!(client.register("t", "b").await, 3);
}
