//! Tests logins at an identity provider, with a cluster that checks the tokens.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use serde_json::{Value, json};
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeResponse};
use strom_security::oauth_bearer::{ACKNOWLEDGEMENT, BearerMessage, INVALID_TOKEN};
use strom_tasks::Clock;
use strom_types::{ErrorCode, Mono, WallMs};

use super::fake_broker::{Answer, Call, FakeBroker};
use super::fake_cluster::{Records, answer, start};
use super::identity_provider::{IdentityProvider, Mode, TOKEN_SECONDS, parameters};
use super::{Browser, config};
use crate::{Config, Properties, UserSecurity};

/// The tokens that the cluster has accepted.
type ValidTokens = Arc<Mutex<BTreeSet<String>>>;

/// A cluster that accepts access tokens of the provider. Each login expires at once, so that every request needs a new
/// connection.
async fn secured_cluster(accepted: &ValidTokens) -> (FakeBroker, Config) {
    let accepted = Arc::clone(accepted);
    let broker = FakeBroker::start(move |call| {
        let reply = authenticate(call, &accepted);
        reply.unwrap_or_else(|| answer(&Records::new(), call))
    });
    let broker = broker.await;
    let properties = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n";
    let config = Config {
        security: UserSecurity::of(&Properties::parse(properties)).unwrap(),
        ..config(&broker.address)
    };
    (broker, config)
}

fn authenticate(call: &Call, accepted: &ValidTokens) -> Option<Answer> {
    match call.key {
        ApiKey::SaslHandshake => Some(call.reply(&SaslHandshakeResponse {
            mechanisms: vec!["OAUTHBEARER".into()],
            ..Default::default()
        })),
        ApiKey::SaslAuthenticate => {
            let request: SaslAuthenticateRequest = call.read();
            if request.auth_bytes == ACKNOWLEDGEMENT {
                return Some(call.reply(&SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed.kafka_code().unwrap(),
                    error_message: Some(INVALID_TOKEN.into()),
                    ..Default::default()
                }));
            }
            let token = BearerMessage::parse(&request.auth_bytes).unwrap().token;
            if !token.starts_with("access-") {
                return Some(call.reply(&SaslAuthenticateResponse {
                    auth_bytes: INVALID_TOKEN.into(),
                    ..Default::default()
                }));
            }
            accepted.lock().unwrap().insert(token);
            Some(call.reply(&SaslAuthenticateResponse {
                session_lifetime_ms: 1,
                ..Default::default()
            }))
        }
        _ => None,
    }
}

impl Browser {
    /// Goes to the page of the provider. Returns the parameters with which the provider sends the browser back.
    async fn visit(&mut self, provider: &IdentityProvider) -> Value {
        let (status, page) = self.post("/api/single-sign-on", json!({})).await;
        assert_eq!(status, StatusCode::OK, "{page}");
        provider.approve(page["url"].as_str().unwrap())
    }

    async fn sign_on(&mut self, provider: &IdentityProvider) {
        let returned = self.visit(provider).await;
        let (status, session) = self.post("/api/login", returned).await;
        assert_eq!(
            (status, &session["user"]),
            (StatusCode::OK, &json!("alice")),
            "{session}"
        );
    }
}

#[tokio::test]
async fn the_cluster_gets_the_token_of_the_user() {
    let provider = IdentityProvider::start(Clock::system()).await;
    let accepted = ValidTokens::default();
    let (_broker, config) = secured_cluster(&accepted).await;
    let open = || Browser::open_clusters(vec![config.clone()], Some(provider.config()), &Clock::system());
    let mut browser = open();
    let (_, session) = browser.get("/api/session").await;
    assert_eq!(
        (&session["login"], &session["single_sign_on"], &session["user"]),
        (&json!("required"), &json!("127.0.0.1"), &json!(null))
    );
    let (status, error) = browser.get("/api/cluster").await;
    assert_eq!(
        (status, &error["error"]),
        (StatusCode::UNAUTHORIZED, &json!("login_required"))
    );

    browser.sign_on(&provider).await;
    assert_eq!(browser.get("/api/cluster").await.0, StatusCode::OK);
    assert_eq!(*accepted.lock().unwrap(), ["access-1".to_owned()].into());

    let (status, page) = browser.post("/api/logout", json!({})).await;
    assert_eq!(status, StatusCode::OK);
    let (page, query) = page["url"].as_str().unwrap().split_once('?').unwrap();
    assert_eq!(page, format!("{}/logout", provider.issuer));
    assert!(parameters(query)["id_token_hint"].contains('.'));
    assert_eq!(browser.get("/api/cluster").await.0, StatusCode::UNAUTHORIZED);
}

#[tokio::test]
async fn only_the_browser_that_began_a_login_can_complete_it() {
    let provider = IdentityProvider::start(Clock::system()).await;
    let (_broker, config) = secured_cluster(&ValidTokens::default()).await;
    let mut browser = Browser::open_clusters(vec![config], Some(provider.config()), &Clock::system());
    let returned = browser.visit(&provider).await;
    let own = std::mem::take(&mut browser.cookies);
    let (status, error) = browser.post("/api/login", returned.clone()).await;
    assert_eq!(
        (status, &error["error"]),
        (StatusCode::UNAUTHORIZED, &json!("login_failed"))
    );
    browser.cookies = own;
    assert_eq!(
        browser.post("/api/login", returned.clone()).await.0,
        StatusCode::OK
    );
    assert_eq!(
        browser.post("/api/login", returned).await.0,
        StatusCode::UNAUTHORIZED,
        "a code is only valid once"
    );
    let refused = browser.visit(&provider).await;
    let refused = json!({"state": refused["state"], "error": "access_denied"});
    let (_, error) = browser.post("/api/login", refused).await;
    assert!(
        error["message"].as_str().unwrap().contains("access_denied"),
        "{error}"
    );
    let (status, _) = browser
        .post("/api/login", json!({"user": "alice", "password": "secret"}))
        .await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn tokens_are_renewed_before_they_expire() {
    let (clock, hand) = Clock::manual(Mono(1), WallMs(1_700_000_000_000));
    let provider = IdentityProvider::start(clock.clone()).await;
    let accepted = ValidTokens::default();
    let (_broker, config) = secured_cluster(&accepted).await;
    let mut browser = Browser::open_clusters(vec![config], Some(provider.config()), &clock);
    browser.sign_on(&provider).await;
    let single_sign_on = browser.clusters.single_sign_on.clone().unwrap();
    single_sign_on.renew_tokens().await;
    assert_eq!(browser.get("/api/topics").await.0, StatusCode::OK);
    hand.advance(Duration::from_secs(200));
    single_sign_on.renew_tokens().await;
    assert_eq!(browser.get("/api/topics").await.0, StatusCode::OK);
    assert_eq!(
        *accepted.lock().unwrap(),
        ["access-1".to_owned(), "access-2".to_owned()].into()
    );
}

#[tokio::test]
async fn logins_outlast_a_failure_of_the_provider() {
    let (clock, hand) = Clock::manual(Mono(1), WallMs(1_700_000_000_000));
    let provider = IdentityProvider::start(clock.clone()).await;
    let (_broker, secured) = secured_cluster(&ValidTokens::default()).await;
    let open = start(Records::new()).await;
    let open = Config {
        name: "open".to_owned(),
        ..config(&open.address)
    };
    let mut browser = Browser::open_clusters(vec![secured, open], Some(provider.config()), &clock);
    let (status, _) = browser.get("/clusters/open/api/topics").await;
    assert_eq!(
        status,
        StatusCode::UNAUTHORIZED,
        "the login protects all clusters"
    );
    browser.sign_on(&provider).await;

    provider.set_mode(Mode::Failing);
    hand.advance(Duration::from_secs(TOKEN_SECONDS.unsigned_abs()));
    let single_sign_on = browser.clusters.single_sign_on.clone().unwrap();
    single_sign_on.renew_tokens().await;
    browser.clusters.sweep();
    let (status, error) = browser.get("/api/topics").await;
    assert_eq!(
        (status, &error["error"]),
        (StatusCode::BAD_GATEWAY, &json!("login_unavailable"))
    );
    assert!(error["message"].as_str().unwrap().contains("503"), "{error}");
    let (_, error) = browser.get("/clusters/open/api/topics").await;
    assert_eq!(error["error"], "login_unavailable");
    let (status, error) = browser.post("/api/single-sign-on", json!({})).await;
    assert_eq!(
        (status, &error["error"]),
        (StatusCode::BAD_GATEWAY, &json!("login_unavailable"))
    );

    provider.set_mode(Mode::Healthy);
    hand.advance(Duration::from_millis(1));
    single_sign_on.renew_tokens().await;
    for path in ["/api/topics", "/clusters/open/api/topics"] {
        assert_eq!(browser.get(path).await.0, StatusCode::OK, "{path}");
    }

    provider.set_mode(Mode::Refusing);
    hand.advance(Duration::from_secs(TOKEN_SECONDS.unsigned_abs()));
    single_sign_on.renew_tokens().await;
    for path in ["/api/topics", "/clusters/open/api/topics"] {
        let (_, error) = browser.get(path).await;
        assert_eq!(error["error"], "login_required", "{path}");
    }
}

#[tokio::test]
async fn a_token_that_the_cluster_refuses_does_not_lead_to_another_login() {
    let provider = IdentityProvider::start(Clock::system()).await;
    let (_broker, config) = secured_cluster(&ValidTokens::default()).await;
    let text = format!(
        "oidc.issuer={}\noidc.client.id=console\noidc.client.secret=s/cret\noidc.redirect.url=http://localhost:8080/\n\
         oidc.cluster.token=id_token\n",
        provider.issuer
    );
    let oidc = crate::OidcConfig::of(&Properties::parse(&text), None).unwrap();
    let mut browser = Browser::open_clusters(vec![config], Some(oidc), &Clock::system());
    browser.sign_on(&provider).await;
    let (status, error) = browser.get("/api/topics").await;
    assert_eq!(
        (status, &error["error"]),
        (StatusCode::FORBIDDEN, &json!("token_refused")),
        "{error}"
    );
}
