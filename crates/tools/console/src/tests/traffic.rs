//! Tests the rates of topics, brokers and groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use serde_json::{Value, json};
use strom_tasks::Clock;
use strom_telemetry::{GatewayReports, Report};
use strom_types::{Mono, WallMs};

use super::clients::admin_server;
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

/// The traffic between racks after the totals of a gateway and a broker have changed in 5 s. The only active broker
/// of the cluster has the id 1.
async fn cross_rack(registered_gateways: usize, broker_id: i32, totals: [[Option<u64>; 2]; 2]) -> Value {
    let cluster = start(Records::new()).await;
    let (reports, replication) = (GatewayReports::default(), Report::default());
    let [of_gateway, of_broker] = totals.map(|totals| {
        let sample = AtomicUsize::new(0);
        move || totals[sample.fetch_add(1, Ordering::Relaxed)]
    });
    reports.traffic.answer_with(move || {
        json!({
            "written_bytes": 0,
            "read_bytes": 0,
            "cross_rack_bytes": of_gateway(),
            "registered_gateways": registered_gateways,
        })
    });
    replication.answer_with(move || json!({ "broker_id": broker_id, "cross_rack_bytes": of_broker() }));
    let mut config = config(&cluster.address);
    config.gateways = Gateways {
        local: None,
        servers: vec![
            admin_server(reports, Report::default()).await,
            admin_server(GatewayReports::default(), replication).await,
        ],
        token: Some("secret".to_owned()),
    };
    let (clock, hand) = Clock::manual(Mono(1), WallMs(1_000));
    let mut browser = Browser::open_at(config, &clock);
    browser.app.record_sample().await.unwrap();
    hand.advance(Duration::from_secs(5));
    browser.app.record_sample().await.unwrap();
    let (_, traffic) = browser.get("/api/traffic").await;
    assert_eq!(traffic["bytes_out"]["now"], 0.0, "{traffic}");
    traffic["bytes_cross_rack"].clone()
}

#[tokio::test]
async fn traffic_between_racks_is_the_sum_of_all_gateways_and_brokers() {
    let (growing, restarted) = ([Some(100), Some(600)], [Some(9000), Some(1000)]);
    assert_eq!(
        cross_rack(1, 1, [growing, restarted]).await,
        json!({ "now": 300.0, "points": [300.0] })
    );
    for (case, registered_gateways, broker_id, totals) in [
        ("a gateway is missing", 2, 1, [growing, growing]),
        ("a broker is missing", 1, 2, [growing, growing]),
        ("the gateway has no rack", 1, 1, [[None; 2], growing]),
        ("nothing crosses racks", 1, 1, [[Some(0); 2]; 2]),
    ] {
        let traffic = cross_rack(registered_gateways, broker_id, totals).await;
        assert!(traffic.is_null(), "{case}: {traffic}");
    }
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
