//! Tests the connectors of Kafka Connect.

use axum::http::StatusCode;
use serde_json::json;
use strom_kafka_client::Properties;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::DescribeClusterResponse;
use strom_security::acl::Operation;
use tokio::net::TcpListener;

use super::fake_broker::FakeBroker;
use super::fake_cluster::{Records, answer, cluster, start};
use super::fake_connect::FakeConnect;
use super::{Browser, config};
use crate::{Config, ConnectCluster};

fn config_with(bootstrap: &str, url: &str) -> Config {
    let address = format!("main={url}").parse().unwrap();
    Config {
        connect: ConnectCluster::all(&[address], &Properties::default()).unwrap(),
        allow_changes: Some(true),
        ..config(bootstrap)
    }
}

#[tokio::test]
async fn connectors_are_listed_with_their_errors() {
    let broker = start(Records::new()).await;
    let url = FakeConnect::default().start().await;
    let mut browser = Browser::open(config_with(&broker.address, &url));
    let (_, session) = browser.get("/api/session").await;
    assert_eq!(session["services"], json!(["connect"]));
    let (status, found) = browser.get("/api/connectors?sort=state&order=desc").await;
    assert_eq!((status, &found["total"]), (StatusCode::OK, &json!(2)), "{found}");
    assert_eq!(
        found["clusters"],
        json!([{"connect": "main", "version": "4.3.1", "foreign": false, "error": null}])
    );
    let failed = json!({
        "connect": "main", "connector": "orders-sink", "type": "sink",
        "class": "org.apache.kafka.connect.file.FileStreamSinkConnector", "state": "RUNNING", "tasks": 1,
        "failed_tasks": 1, "error": "java.sql.SQLException: login with *** failed", "group": "connect-orders-sink",
    });
    assert_eq!(found["items"][0], failed);
    let (_, summary) = browser.get("/api/connect").await;
    assert_eq!(
        summary["clusters"],
        json!([{"connect": "main", "connectors": 2, "failed": 1, "failures": [failed], "error": null}])
    );
    let (_, one) = browser.get("/api/connector?connect=main&name=orders-sink").await;
    assert_eq!(
        one["config"][1],
        json!({"key": "db.password", "value": "***", "secret": true})
    );
    assert!(!one.to_string().contains("hunter2"), "{one}");
    assert_eq!(
        (&one["topics"], &one["tasks"][0]["state"]),
        (&json!(["orders"]), &json!("FAILED"))
    );
    let (status, _) = browser.get("/api/connector?connect=main&name=gone").await;
    assert_eq!(status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn settings_that_could_be_secrets_need_the_right_to_alter() {
    let (describe, alter): (i32, i32) = (1 << Operation::Describe.code(), 1 << Operation::Alter.code());
    for (rights, is_shown) in [(describe, false), (describe | alter, true)] {
        let broker = FakeBroker::start(move |call| match call.key {
            ApiKey::DescribeCluster => call.reply(&DescribeClusterResponse {
                cluster_authorized_operations: rights,
                ..cluster(call.port)
            }),
            _ => answer(&Records::new(), call),
        });
        let broker = broker.await;
        let connect = FakeConnect::default();
        let url = connect.start().await;
        // The connector's error quotes this value, and nothing marks it as a secret.
        connect
            .connectors
            .lock()
            .unwrap()
            .entry("orders-sink".to_owned())
            .and_modify(|settings| {
                settings.remove("db.password");
                settings.insert("pin".to_owned(), "hunter2".to_owned());
            });
        let mut browser = Browser::open(config_with(&broker.address, &url));
        for path in [
            "/api/connectors",
            "/api/connect",
            "/api/connector?connect=main&name=orders-sink",
        ] {
            let text = browser.get(path).await.1.to_string();
            assert!(text.contains("java.sql.SQLException"), "{text}");
            assert_eq!(text.contains("login with"), is_shown, "{text}");
            assert_eq!(text.contains("hunter2"), is_shown, "{text}");
        }
    }
}

#[tokio::test]
async fn changed_settings_keep_the_secrets() {
    let broker = start(Records::new()).await;
    let connect = FakeConnect::default();
    let url = connect.start().await;
    let mut browser = Browser::open(config_with(&broker.address, &url));
    let change = |key: &str, value: &str, execute: bool| json!({"connect": "main", "connector": "orders-sink", "set": {key: value}, "execute": execute});
    let (status, checked) = browser
        .post(
            "/api/connector/config",
            change("db.password", "wrong-secret", false),
        )
        .await;
    assert_eq!(
        (status, &checked["errors"]),
        (StatusCode::OK, &json!(1)),
        "{checked}"
    );
    assert_eq!(checked["fields"][0]["errors"], json!(["*** was refused"]));
    assert!(connect.changes.lock().unwrap().is_empty());
    let (status, done) = browser
        .post("/api/connector/config", change("topics", "orders,returns", true))
        .await;
    assert_eq!((status, &done["executed"]), (StatusCode::OK, &json!(true)));
    let stored = connect.connectors.lock().unwrap()["orders-sink"].clone();
    assert_eq!(
        (stored["topics"].as_str(), stored["db.password"].as_str()),
        ("orders,returns", "hunter2")
    );
}

#[tokio::test]
async fn connectors_are_restarted_and_deleted() {
    let broker = start(Records::new()).await;
    let connect = FakeConnect::default();
    let url = connect.start().await;
    let mut config = config_with(&broker.address, &url);
    let mut browser = Browser::open(config.clone());
    for action in [
        json!("pause"),
        json!("restart_failed"),
        json!({"restart_task": 0}),
    ] {
        let request = json!({"connect": "main", "connector": "a/b", "action": action});
        let (status, error) = browser.post("/api/connector/action", request).await;
        assert_eq!(status, StatusCode::NO_CONTENT, "{error}");
    }
    let deletion = json!({"connect": "main", "connector": "a/b"});
    browser.post("/api/connector/delete", deletion.clone()).await;
    let expected = [
        "PUT /connectors/a%2Fb/pause",
        "POST /connectors/a%2Fb/restart?includeTasks=true&onlyFailed=true",
        "POST /connectors/a%2Fb/tasks/0/restart",
        "DELETE /connectors/a%2Fb",
    ];
    assert_eq!(*connect.changes.lock().unwrap(), expected);

    config.allow_changes = None;
    let (status, refused) = Browser::open(config)
        .post("/api/connector/delete", deletion)
        .await;
    assert_eq!(
        (status, &refused["error"]),
        (StatusCode::FORBIDDEN, &json!("read_only"))
    );
    assert_eq!(connect.changes.lock().unwrap().len(), expected.len());
}

#[tokio::test]
async fn a_worker_that_hangs_does_not_delay_the_first_page() {
    let broker = start(Records::new()).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let mut browser = Browser::open(config_with(&broker.address, &url));
    // This response came before the deadline of the request to the worker. Otherwise, it would contain an error.
    let unknown = json!({"clusters": [{"connect": "main", "connectors": null, "failed": 0, "failures": [], "error": null}]});
    assert_eq!(browser.get("/api/connect").await, (StatusCode::OK, unknown));
    let (_, list) = browser.get("/api/connectors").await;
    assert_eq!(list["clusters"][0]["error"], "Kafka Connect main did not respond");
    let (_, summary) = browser.get("/api/connect").await;
    assert_eq!(
        summary["clusters"][0]["error"],
        "Kafka Connect main did not respond"
    );
}

#[tokio::test]
async fn a_console_without_kafka_connect_explains_how_to_add_it() {
    let broker = start(Records::new()).await;
    let mut browser = Browser::open(config(&broker.address));
    let (status, error) = browser.get("/api/connectors").await;
    assert_eq!(status, StatusCode::NOT_IMPLEMENTED);
    assert!(
        error["message"].as_str().unwrap().contains("--connect"),
        "{error}"
    );
    assert_eq!(browser.get("/api/connect").await.1, json!({"clusters": []}));
}
