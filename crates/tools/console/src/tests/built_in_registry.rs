//! Tests that the console finds the cluster's registry, and calls it as the user who is logged in.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use serde_json::{Value, json};
use strom_kafka_client::Properties;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use tokio::net::TcpListener;

use super::fake_broker::FakeBroker;
use super::fake_cluster::{Records, answer};
use super::fake_registry::{FakeRegistry, ORDER};
use super::{Browser, config};
use crate::{Config, SchemaRegistry, UserSecurity};

/// A gateway that accepts every login. Its topic `orders` contains `{"id": 7}` with the schema 100.
async fn start_gateway(registry: String, protocol: &'static str) -> FakeBroker {
    let records = Records::from([
        (0, vec![(1, &b"k"[..], &b"\0\0\0\0\x64\x0e"[..])]),
        (1, Vec::new()),
    ]);
    FakeBroker::start(move |call| match call.key {
        ApiKey::SaslHandshake => call.reply(&SaslHandshakeResponse {
            mechanisms: vec!["PLAIN".into()],
            ..Default::default()
        }),
        ApiKey::SaslAuthenticate => call.reply(&SaslAuthenticateResponse::default()),
        _ => call
            .announce_registry(&registry, protocol)
            .unwrap_or_else(|| answer(&records, call)),
    })
    .await
}

/// A registry that returns its schema only to ann, and counts these requests.
async fn start_guarded_registry(fetches: Arc<AtomicUsize>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let pages = Router::new().fallback(move |headers: HeaderMap| async move {
        if headers[header::AUTHORIZATION] != "Basic YW5uOnNlY3JldA==" {
            return (
                StatusCode::FORBIDDEN,
                json!({"message": "Not authorized"}).to_string(),
            );
        }
        fetches.fetch_add(1, Ordering::SeqCst);
        (StatusCode::OK, json!({"schema": ORDER}).to_string())
    });
    tokio::spawn(async move { axum::serve(listener, pages).await });
    url
}

async fn value(browser: &mut Browser) -> Value {
    let (_, page) = browser.get("/api/topics/orders/messages").await;
    page["messages"][0]["value"].clone()
}

#[tokio::test]
async fn the_registry_needs_no_configuration() {
    let gateway = start_gateway(FakeRegistry::default().start().await, "PLAINTEXT").await;
    let mut browser = Browser::open(config(&gateway.address));
    assert_eq!(
        browser.get("/api/session").await.1["services"],
        json!(["schemas"])
    );
    assert_eq!(browser.get("/api/subjects").await.1["total"], 2);
    assert_eq!(value(&mut browser).await["text"], "{\"id\":7}");
}

#[tokio::test]
async fn a_configured_registry_wins() {
    let url = FakeRegistry::default().start().await;
    let gateway = start_gateway(url.clone(), "SASL_PLAINTEXT").await;
    let mut browser = Browser::open(Config {
        schema_registry: SchemaRegistry::of(Some(&url), &Properties::default()).unwrap(),
        ..config(&gateway.address)
    });
    assert_eq!(browser.get("/api/subjects").await.1["total"], 2);
    assert_eq!(gateway.count(ApiKey::DescribeSchemaRegistry), 0);
}

#[tokio::test]
async fn a_missing_login_is_explained() {
    let gateway = start_gateway(FakeRegistry::default().start().await, "SASL_PLAINTEXT").await;
    let (status, refused) = Browser::open(config(&gateway.address)).get("/api/subjects").await;
    assert_eq!(status, StatusCode::BAD_GATEWAY);
    assert!(
        refused.to_string().contains("it needs a password or a token"),
        "{refused}"
    );
}

#[tokio::test]
async fn cached_schemas_do_not_reach_other_users() {
    let fetches = Arc::new(AtomicUsize::new(0));
    let registry = start_guarded_registry(Arc::clone(&fetches)).await;
    let gateway = start_gateway(registry, "SASL_PLAINTEXT").await;
    let properties = Properties::parse("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN");
    let mut ann = Browser::open(Config {
        security: UserSecurity::of(&properties).unwrap(),
        ..config(&gateway.address)
    });
    let mut bob = ann.clone();
    for (browser, user) in [(&mut ann, "ann"), (&mut bob, "bob")] {
        let (_, session) = browser
            .post("/api/login", json!({"user": user, "password": "secret"}))
            .await;
        assert_eq!(session["services"], json!(["schemas"]));
    }
    for _ in 0..2 {
        assert_eq!(value(&mut ann).await["text"], "{\"id\":7}");
    }
    assert_eq!(fetches.load(Ordering::SeqCst), 1);
    let refused = value(&mut bob).await.to_string();
    assert!(
        refused.contains("Not authorized") && !refused.contains("Order"),
        "{refused}"
    );
    assert_eq!(bob.get("/api/subjects").await.0, StatusCode::FORBIDDEN);
}
