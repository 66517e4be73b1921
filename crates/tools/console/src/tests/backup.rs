//! Tests the times of the backup.

use axum::http::StatusCode;
use serde_json::{Value, json};
use strom_runtime::admin::GatewayReports;

use super::fake_cluster::{Records, start};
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
