//! Tests the rates of topics, brokers and groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use serde_json::json;
use strom_runtime::Clock;
use strom_runtime::admin::GatewayReports;
use strom_types::{Mono, WallMs};

use super::fake_broker::FakeBroker;
use super::fake_cluster::{Records, answer, start};
use super::{Browser, config};
use crate::Gateways;

#[tokio::test]
async fn samples_of_the_cluster_become_rates() {
    let written = Arc::new(AtomicUsize::new(2));
    let count = Arc::clone(&written);
    let broker = FakeBroker::start(move |call| {
        let record = (1, b"k".as_slice(), b"v".as_slice());
        let records = Records::from([(0, vec![record; count.load(Ordering::Relaxed)])]);
        answer(&records, call)
    });
    let broker = broker.await;
    let reports = GatewayReports::default();
    let bytes = Arc::clone(&written);
    reports.traffic.answer_with(move || {
        let written = 1000 * bytes.load(Ordering::Relaxed);
        json!({ "written_bytes": written, "read_bytes": 0 })
    });
    let mut config = config(&broker.address);
    config.gateways = Gateways {
        local: Some(reports),
        ..Gateways::default()
    };
    let (clock, hand) = Clock::manual(Mono(1), WallMs(1_000));
    let mut browser = Browser::open_at(config, &clock);
    let (status, before) = browser.get("/api/traffic").await;
    assert_eq!(
        (status, &before["records_in"]["now"]),
        (StatusCode::OK, &json!(null))
    );

    browser.app.record_sample().await.unwrap();
    written.store(52, Ordering::Relaxed);
    hand.advance(Duration::from_secs(5));
    browser.app.record_sample().await.unwrap();
    let (_, traffic) = browser.get("/api/traffic").await;
    assert_eq!(traffic["times"], json!([6_000]));
    assert_eq!(traffic["records_in"], json!({ "now": 10.0, "points": [10.0] }));
    assert_eq!(traffic["bytes_in"]["now"], 10_000.0);
    let (_, topics) = browser
        .get("/api/topics?sort=records_per_second&order=desc")
        .await;
    let busiest = &topics["items"][0];
    assert_eq!(
        (
            &busiest["name"],
            &busiest["records_per_second"],
            &busiest["trend"]
        ),
        (&json!("orders"), &json!(10.0), &json!([10.0]))
    );
    assert_eq!(topics["items"][1]["trend"], json!([]), "no traffic");
    assert_eq!(
        browser.get("/api/topics/orders").await.1["records_per_second"],
        10.0
    );
    let (_, brokers) = browser.get("/api/brokers").await;
    assert_eq!(brokers["items"][0]["records_per_second"], 10.0);
    let (_, groups) = browser.get("/api/groups").await;
    assert_eq!(groups["items"][0]["trend"], json!([51.0]));
    assert_eq!(browser.get("/api/groups?behind=true").await.1["total"], 0);
    assert_eq!(browser.get("/api/group?id=audit").await.1["trend"], json!([51.0]));
}

#[tokio::test]
async fn slow_requests_are_explained() {
    let broker = start(Records::new()).await;
    let reports = GatewayReports::default();
    reports.slow_requests.answer_with(|| {
        let request = |client_id, took_ms: f64| {
            json!({
                "api": "Produce",
                "client_id": client_id,
                "took_ms": took_ms,
                "partitions": ["orders-3"],
                "parts": [
                    { "what": "gateway", "ms": 1.0, "broker": null },
                    { "what": "leader_sync", "ms": took_ms - 1.0, "broker": 2 },
                ],
            })
        };
        json!({ "requests": [request("shop", 90.0), request("billing", 400.0), request("strom-console", 900.0)] })
    });
    let mut config = config(&broker.address);
    config.gateways.local = Some(reports);
    let mut browser = Browser::open(config);
    let (status, found) = browser.get("/api/slow-requests?sort=took_ms&order=desc").await;
    assert_eq!((status, &found["total"]), (StatusCode::OK, &json!(2)), "{found}");
    let slowest = &found["items"][0];
    assert_eq!(
        (&slowest["client_id"], &slowest["explanation"]),
        (&json!("billing"), &json!("399 ms disk sync at broker 2"))
    );
}
