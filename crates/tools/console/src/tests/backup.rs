//! Tests the times of the backup.

use axum::http::StatusCode;
use serde_json::{Value, json};
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_backup_response::DeletedTopic;
use strom_kafka_codec::messages::{DescribeBackupResponse, DescribeBalancerResponse};
use strom_telemetry::GatewayReports;

use super::fake_broker::{FakeBroker, api_versions};
use super::fake_cluster::{Records, answer, start};
use super::{Browser, config};
use crate::Gateways;

async fn backup(report: Value) -> (StatusCode, Value) {
    let broker = start(Records::new()).await;
    let reports = GatewayReports::default();
    reports.backup.answer_with(move || report.clone());
    let gateways = Gateways {
        local: Some(reports),
        ..Default::default()
    };
    let mut browser = Browser::open(crate::Config {
        gateways,
        ..config(&broker.address)
    });
    browser.get("/api/backup").await
}

#[tokio::test]
async fn times_and_gaps_are_shown() {
    let times = json!({
        "first_ms": 1000, "last_ms": 90_000, "interval_ms": 10_000,
        "gaps": [{ "from_ms": 20_000, "until_ms": 60_000 }],
        "enabled": true, "deleted_topics": [{ "name": "orders", "partitions": 3, "deleted_ms": 70_000 }],
    });
    assert_eq!(backup(times.clone()).await, (StatusCode::OK, times));
}

#[tokio::test]
async fn a_missing_backup_is_explained() {
    let (status, error) = backup(json!({ "problem": "This cluster has no backup." })).await;
    assert_eq!(status, StatusCode::NOT_IMPLEMENTED);
    assert_eq!(error["message"], "This cluster has no backup.");
}

#[tokio::test]
async fn the_backup_is_shown_without_admin_ports() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ApiVersions => {
            let mut versions = api_versions();
            versions.supported_features[0].max_version = 9;
            call.reply(&versions)
        }
        ApiKey::DescribeBalancer => call.reply(&DescribeBalancerResponse::default()),
        ApiKey::DescribeBackup => call.reply(&DescribeBackupResponse {
            is_enabled: true,
            first_ms: 1000,
            last_ms: 90_000,
            interval_ms: 10_000,
            deleted_topics: vec![DeletedTopic {
                name: "orders".into(),
                partitions: 3,
                deleted_ms: 70_000,
            }],
            ..Default::default()
        }),
        _ => answer(&Records::new(), call),
    })
    .await;
    let (_, times) = Browser::open(config(&broker.address)).get("/api/backup").await;
    assert_eq!(
        times,
        json!({"enabled": true, "first_ms": 1000, "last_ms": 90_000, "interval_ms": 10_000, "gaps": [],
            "deleted_topics": [{"name": "orders", "partitions": 3, "deleted_ms": 70_000}]})
    );
    let other = start(Records::new()).await;
    let (status, _) = Browser::open(config(&other.address)).get("/api/backup").await;
    assert_eq!(status, StatusCode::NOT_IMPLEMENTED);
}
