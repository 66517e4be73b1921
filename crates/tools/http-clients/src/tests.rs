//! Tests requests to services that are slow, wrong or unreachable.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use futures::future::pending;
use futures::stream;
use http::Method;
use serde_json::Value;
use strom_kafka_client::Properties;
use tokio::net::TcpListener;

use crate::client::segment;
use crate::{Limits, RestClient, RestError};

const LIMITS: Limits = Limits {
    time: Duration::from_secs(20),
    bytes: 1 << 20,
};

async fn serve(pages: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, pages).await });
    format!("http://{address}")
}

/// The URL of a port that refuses connections.
fn refusing() -> String {
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    format!("http://{}", port.local_addr().unwrap())
}

fn client(urls: &str) -> RestClient {
    let none = Properties::default();
    RestClient::of(urls, None, &none, &none).unwrap().unwrap()
}

#[tokio::test]
async fn other_servers_are_tried() {
    let up = serve(Router::new().route("/", get(|| async { "1" }))).await;
    let broken = Router::new().fallback(|| async { StatusCode::SERVICE_UNAVAILABLE });
    let client = client(&format!("{}, {}, {up}/", refusing(), serve(broken).await));
    assert_eq!(client.get("/", LIMITS).await, Ok(1));
    // The server that works is asked first now. The others would return 503 or no response.
    let refused = client.send(Method::DELETE, "/", None, LIMITS).await;
    assert_eq!(
        refused.unwrap_err().status(),
        Some(StatusCode::METHOD_NOT_ALLOWED)
    );
}

#[tokio::test]
async fn a_change_is_not_repeated_when_its_result_is_unknown() {
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let silent = get(|| async { "1" }).post(move || {
        count.fetch_add(1, Ordering::SeqCst);
        pending::<&'static str>()
    });
    let silent = serve(Router::new().route("/", silent)).await;
    let client = client(&format!("{silent},{silent}"));
    let limits = Limits {
        time: Duration::from_millis(300),
        ..LIMITS
    };
    let sent = client.send(Method::POST, "/", None, limits).await;
    assert_eq!(sent, Err(RestError::NoResponse));
    assert!(requests.load(Ordering::SeqCst) <= 1);
}

#[tokio::test]
async fn responses_are_limited_and_redirects_refused() {
    let endless = || async {
        let megabytes = stream::repeat_with(|| Ok::<_, io::Error>(Bytes::from_static(&[b' '; 1 << 16])));
        Body::from_stream(megabytes)
    };
    let elsewhere = || async { (StatusCode::FOUND, [(header::LOCATION, "/")]) };
    let wrong = || async {
        let body = r#"{"error_code": 40401, "message": "Subject 'a' not found."}"#;
        (StatusCode::NOT_FOUND, body).into_response()
    };
    let pages = Router::new()
        .route("/", get(|| async { "1" }))
        .route("/endless", get(endless))
        .route("/elsewhere", get(elsewhere))
        .route("/wrong", get(wrong));
    let client = client(&serve(pages).await);
    let fetch = async |path| client.get::<Value>(path, LIMITS).await.unwrap_err();
    assert_eq!(fetch("/endless").await, RestError::TooLarge(1 << 20));
    assert_eq!(fetch("/endless").await.to_string(), "returned more than 1 MiB");
    assert_eq!(fetch("/elsewhere").await.to_string(), "returned 302 Found");
    let error = fetch("/wrong").await;
    assert_eq!(
        (error.status(), error.message()),
        (Some(StatusCode::NOT_FOUND), Some("Subject 'a' not found."))
    );
}

#[tokio::test]
async fn credentials_are_sent_but_not_logged() {
    let echo = |headers: HeaderMap| async move {
        let value = headers.get(header::AUTHORIZATION);
        serde_json::to_string(&value.map(|value| value.to_str().unwrap())).unwrap()
    };
    let url = serve(Router::new().route("/", get(echo))).await;
    let with_user = url.replace("http://", "http://ann:p%40ss@");
    let none = Properties::default();
    let token = Properties::parse("bearer.auth.token=abc");
    for (url, user, properties, expected) in [
        (&with_user, None, &none, Some("Basic YW5uOnBAc3M=")),
        (&url, Some("ann:p@ss"), &none, Some("Basic YW5uOnBAc3M=")),
        (&url, None, &token, Some("Bearer abc")),
        (&url, None, &none, None),
    ] {
        let client = RestClient::of(url, user, properties, &none).unwrap().unwrap();
        let sent: Option<String> = client.get("/", LIMITS).await.unwrap();
        assert_eq!(sent.as_deref(), expected);
        assert!(!format!("{client:?}").contains("ann"));
    }
}

#[test]
fn names_are_escaped_in_paths() {
    assert_eq!(segment("orders-value_1.0~"), "orders-value_1.0~");
    assert_eq!(segment("a/b?c#d e%"), "a%2Fb%3Fc%23d%20e%25");
    assert_eq!((segment("."), segment("..")), (".%20".into(), "..%20".into()));
}
