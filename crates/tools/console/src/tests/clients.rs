//! Tests the list of connected clients.

use axum::http::StatusCode;
use serde_json::json;
use strom_tasks::{Clock, Shutdown};
use strom_telemetry::{Admin, BuildInfo, GatewayReports, Metrics, Probes, Report};
use tokio::net::TcpListener;

use super::fake_cluster::{Records, start};
use super::{Browser, config};
use crate::{Address, Gateways};

fn reports(client_id: &'static str, lag: f64) -> GatewayReports {
    let reports = GatewayReports::default();
    reports.clients.answer_with(move || {
        json!({ "clients": [{
            "client_id": client_id,
            "software_name": "apache-kafka-java",
            "software_version": "4.3.1",
            "connections": 2,
            "removed_versions": { "Fetch": 2 },
            "instances": [{ "client_instance_id": client_id, "lag": lag, "explanation": "rebalancing" }],
        }]})
    });
    reports
}

async fn gateway(reports: GatewayReports) -> Address {
    admin_server(reports, Report::default()).await
}

/// Serves the reports like a node that requires a token.
pub(super) async fn admin_server(reports: GatewayReports, replication: Report) -> Address {
    let clock = Clock::system();
    let build = BuildInfo {
        version: "test",
        roles: "gateway".into(),
    };
    let admin = Admin {
        probes: Probes::new(clock.clone()),
        metrics: Metrics::new(&clock, build),
        gateway: reports,
        replication,
        token: Some("secret".to_owned()),
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(admin.run(listener, Shutdown::new()));
    address.parse().unwrap()
}

#[tokio::test]
async fn clients_of_all_gateways_are_listed() {
    let broker = start(Records::new()).await;
    let gateways = Gateways {
        local: Some(reports("a", 3.0)),
        servers: vec![gateway(reports("b", 7.0)).await],
        token: Some("secret".to_owned()),
    };
    let mut browser = Browser::open(crate::Config {
        gateways,
        ..config(&broker.address)
    });
    let (status, found) = browser.get("/api/clients?sort=lag&order=desc").await;
    assert_eq!((status, &found["total"]), (StatusCode::OK, &json!(2)), "{found}");
    let first = &found["items"][0];
    assert_eq!(
        (&first["client_id"], &first["metrics"]["lag"]),
        (&json!("b"), &json!(7.0))
    );
    assert_eq!(first["software"], "apache-kafka-java 4.3.1");
    assert_eq!(first["outdated_requests"], json!(["Fetch v2"]));
    let (_, found) = browser.get("/api/clients?search=A").await;
    assert_eq!(found["total"], 1);
}

#[tokio::test]
async fn missing_reports_are_explained() {
    let broker = start(Records::new()).await;
    let mut browser = Browser::open(config(&broker.address));
    let (status, error) = browser.get("/api/clients").await;
    assert_eq!(status, StatusCode::NOT_IMPLEMENTED);
    assert!(error["message"].as_str().unwrap().contains("--admin"), "{error}");
    let gateways = Gateways {
        servers: vec![gateway(reports("b", 7.0)).await],
        ..Default::default()
    };
    let mut browser = Browser::open(crate::Config {
        gateways,
        ..config(&broker.address)
    });
    let (status, error) = browser.get("/api/clients").await;
    assert_eq!(status, StatusCode::BAD_GATEWAY);
    assert!(
        error["message"].as_str().unwrap().contains("strom.admin.token"),
        "{error}"
    );
}
