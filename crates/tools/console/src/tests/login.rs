//! Tests logins with the users of the cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use serde_json::json;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeResponse};
use strom_types::ErrorCode;

use super::fake_broker::{Answer, Call, FakeBroker};
use super::fake_cluster::{Records, answer};
use super::{Browser, config};
use strom_kafka_client::Properties;

use crate::{ClientSecurity, UserSecurity};

const GOOD: &[u8] = b"\0alice\0secret";

/// Accepts logins of alice while `knows_alice` is set. Closes the connection on any other request.
pub(super) async fn start_broker(knows_alice: Arc<AtomicBool>) -> FakeBroker {
    FakeBroker::start(move |call| match call.key {
        ApiKey::ApiVersions => call.basics(&[]),
        _ => authenticate(call, knows_alice.load(Ordering::Relaxed)).unwrap_or(Answer::Hangup),
    })
    .await
}

/// The reply to a request that belongs to a login.
fn authenticate(call: &Call, knows_alice: bool) -> Option<Answer> {
    match call.key {
        ApiKey::SaslHandshake => Some(call.reply(&SaslHandshakeResponse {
            mechanisms: vec!["PLAIN".into()],
            ..Default::default()
        })),
        ApiKey::SaslAuthenticate => {
            let request: SaslAuthenticateRequest = call.read();
            let code = match request.auth_bytes == GOOD && knows_alice {
                true => ErrorCode::None,
                false => ErrorCode::SaslAuthenticationFailed,
            };
            Some(call.reply(&SaslAuthenticateResponse {
                error_code: code.kafka_code().unwrap(),
                ..Default::default()
            }))
        }
        _ => None,
    }
}

pub(super) fn properties(text: &str) -> Result<UserSecurity, String> {
    UserSecurity::of(&Properties::parse(text))
}

#[tokio::test]
async fn a_session_ends_when_the_cluster_rejects_the_user() {
    let knows_alice = Arc::new(AtomicBool::new(true));
    let broker = start_broker(Arc::clone(&knows_alice)).await;
    let mut config = config(&broker.address);
    config.security = properties("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n").unwrap();
    let mut browser = Browser::open(config);

    let (status, refused) = browser.get("/api/cluster").await;
    assert_eq!(
        (status, &refused["error"]),
        (StatusCode::UNAUTHORIZED, &json!("login_required"))
    );
    let (_, refused) = browser
        .post("/api/login", json!({"user": "alice", "password": "guess"}))
        .await;
    assert_eq!(refused["error"], "login_failed");
    assert!(browser.cookies.is_empty());

    let (_, session) = browser
        .post("/api/login", json!({"user": "alice", "password": "secret"}))
        .await;
    assert_eq!(
        (&session["user"], &session["may_change"]),
        (&json!("alice"), &json!(true))
    );
    assert_eq!(browser.get("/api/session").await.1["user"], "alice");

    knows_alice.store(false, Ordering::Relaxed);
    let (status, refused) = browser.get("/api/cluster").await;
    assert_eq!(
        (status, &refused["error"]),
        (StatusCode::UNAUTHORIZED, &json!("login_required"))
    );

    assert_eq!(
        browser.post("/api/logout", json!({})).await.0,
        StatusCode::NO_CONTENT
    );
    assert_eq!(browser.get("/api/session").await.1["user"], json!(null));
}

#[tokio::test]
async fn the_history_is_recorded_with_a_login_that_may_describe_the_cluster() {
    let broker = FakeBroker::start(|call| {
        let reply = authenticate(call, true);
        reply.unwrap_or_else(|| answer(&Records::new(), call))
    });
    let broker = broker.await;
    let secured = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
    let mut config = config(&broker.address);
    config.security = properties(secured).unwrap();
    let mut browser = Browser::open(config.clone());
    browser.app.record_sample().await.unwrap();
    assert_eq!(broker.count(ApiKey::DescribeCluster), 0, "nobody is logged in");
    let credentials = json!({"user": "alice", "password": "secret"});
    browser.post("/api/login", credentials).await;
    browser.app.record_sample().await.unwrap();
    assert_eq!(
        broker.count(ApiKey::DescribeCluster),
        0,
        "alice's rights are unknown"
    );
    assert_eq!(browser.get("/api/cluster").await.0, StatusCode::OK);
    browser.app.record_sample().await.unwrap();
    assert_eq!(broker.count(ApiKey::DescribeCluster), 2);

    let file = tempfile::NamedTempFile::new().unwrap();
    let login = "sasl.jaas.config=PlainLoginModule required username=\"alice\" password=\"secret\";\n";
    std::fs::write(file.path(), format!("{secured}{login}")).unwrap();
    config.history_login = Some(ClientSecurity::read(file.path().to_str().unwrap()).unwrap());
    Browser::open(config).app.record_sample().await.unwrap();
    assert_eq!(broker.count(ApiKey::DescribeCluster), 3);
}

#[test]
fn properties_with_a_user_are_refused() {
    let text = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=P required username=\"a\" password=\"b\";\n";
    assert!(
        properties(text)
            .unwrap_err()
            .contains("each user logs in with their own credentials")
    );
}
