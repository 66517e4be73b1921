//! Tests which credentials reach the built-in registry.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use strom_kafka_client::{BearerToken, Properties, UserSecurity};
use tokio::net::TcpListener;

use super::*;
use crate::RestError;

/// A registry without TLS, and the `Authorization` headers of its requests.
async fn start(has_sasl: bool, status: StatusCode) -> (RegistryListener, Arc<Mutex<Vec<String>>>) {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listener = RegistryListener {
        address: socket.local_addr().unwrap().to_string().parse().unwrap(),
        has_tls: false,
        has_sasl,
    };
    let received = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&received);
    let pages = Router::new().fallback(move |headers: HeaderMap| async move {
        let login = headers
            .get(header::AUTHORIZATION)
            .map_or("", |login| login.to_str().unwrap());
        log.lock().unwrap().push(login.to_owned());
        (
            status,
            if status.is_success() {
                "[]"
            } else {
                r#"{"message": "No"}"#
            },
        )
    });
    tokio::spawn(async move { axum::serve(socket, pages).await });
    (listener, received)
}

fn users(protocol: &str, mechanism: &str) -> UserSecurity {
    let text = format!("security.protocol={protocol}\nsasl.mechanism={mechanism}");
    UserSecurity::of(&Properties::parse(&text)).unwrap()
}

async fn subjects(listener: &RegistryListener, security: &ClientSecurity) -> Result<Vec<String>, RestError> {
    let registry = SchemaRegistry::built_in(listener.clone(), security).unwrap();
    registry.subjects(false).await
}

#[tokio::test]
async fn the_password_is_only_sent_to_a_listener_with_sasl() {
    let security = users("SASL_PLAINTEXT", "SCRAM-SHA-512").for_user("ann", "secret");
    for (has_sasl, expected) in [(true, "Basic YW5uOnNlY3JldA=="), (false, "")] {
        let (listener, received) = start(has_sasl, StatusCode::OK).await;
        subjects(&listener, &security).await.unwrap();
        assert_eq!(*received.lock().unwrap(), [expected]);
    }
}

#[tokio::test]
async fn a_renewed_token_is_used() {
    let (listener, received) = start(true, StatusCode::OK).await;
    let token = BearerToken::new("first");
    let security = users("SASL_PLAINTEXT", "OAUTHBEARER").for_token(&token);
    let registry = SchemaRegistry::built_in(listener, &security).unwrap();
    registry.subjects(false).await.unwrap();
    token.replace("second");
    registry.subjects(false).await.unwrap();
    assert_eq!(*received.lock().unwrap(), ["Bearer first", "Bearer second"]);
}

#[tokio::test]
async fn a_login_that_cannot_be_passed_on_is_not_sent() {
    let (listener, received) = start(true, StatusCode::OK).await;
    let token = BearerToken::new("secret");
    for (security, reason) in [
        (users("SASL_SSL", "PLAIN").for_user("ann", "secret"), "has no TLS"),
        (users("SASL_SSL", "OAUTHBEARER").for_token(&token), "has no TLS"),
        (
            users("SASL_PLAINTEXT", "PLAIN").for_user("a:b", "secret"),
            "colon",
        ),
        (ClientSecurity::default(), "needs a password or a token"),
    ] {
        let error = subjects(&listener, &security).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    assert!(received.lock().unwrap().is_empty());
}

#[tokio::test]
async fn refusals_are_about_the_kafka_user() {
    for (status, error) in [
        (
            StatusCode::UNAUTHORIZED,
            RestError::KafkaLoginFailed("No".to_owned()),
        ),
        (StatusCode::FORBIDDEN, RestError::AclMissing("No".to_owned())),
    ] {
        let (listener, _) = start(false, status).await;
        assert_eq!(subjects(&listener, &ClientSecurity::default()).await, Err(error));
    }
}
