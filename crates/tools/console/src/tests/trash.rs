//! Tests the entries of the trash, and a topic's time in it.

use axum::http::StatusCode;
use serde_json::json;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_trash_response::DescribedEntry;
use strom_kafka_codec::messages::describe_trash_retention_response::TopicTrashRetention;
use strom_kafka_codec::messages::{
    DescribeBalancerResponse, DescribeTrashResponse, DescribeTrashRetentionResponse,
};

use super::fake_broker::{FakeBroker, api_versions};
use super::fake_cluster::{Records, answer, start};
use super::{Browser, config};

#[tokio::test]
async fn entries_have_the_configs_that_restore_them() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ApiVersions => {
            let mut versions = api_versions();
            versions.supported_features[0].max_version = 10;
            call.reply(&versions)
        }
        ApiKey::DescribeBalancer => call.reply(&DescribeBalancerResponse::default()),
        ApiKey::DescribeTrash => call.reply(&DescribeTrashResponse {
            entries: vec![DescribedEntry {
                id: "aa".into(),
                topic: "orders".into(),
                reason: "deleted".into(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::DescribeTrashRetention => call.reply(&DescribeTrashRetentionResponse {
            topics: vec![TopicTrashRetention {
                name: "orders".into(),
                retention_ms: 60_000,
                lacks_room: false,
            }],
            ..Default::default()
        }),
        _ => answer(&Records::new(), call),
    })
    .await;
    let mut browser = Browser::open(config(&broker.address));
    for path in ["/api/trash", "/api/topics/orders/trash"] {
        let (_, trash) = browser.get(path).await;
        assert_eq!(trash["entries"][0]["reason"], "deleted");
        assert_eq!(
            trash["entries"][0]["restore_configs"],
            json!({"strom.restore.topic": "orders", "strom.restore.trash": "aa"})
        );
    }
    let (_, retention) = browser.get("/api/topics/orders/trash-retention").await;
    assert_eq!(retention, json!({"state": "enabled", "retention_ms": 60_000}));
}

#[tokio::test]
async fn an_older_cluster_has_no_trash() {
    let broker = start(Records::new()).await;
    let mut browser = Browser::open(config(&broker.address));
    assert_eq!(browser.get("/api/trash").await.0, StatusCode::NOT_IMPLEMENTED);
    let (_, retention) = browser.get("/api/topics/orders/trash-retention").await;
    assert_eq!(retention, json!({"state": "unsupported"}));
}
