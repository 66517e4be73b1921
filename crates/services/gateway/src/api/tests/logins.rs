//! Logins over real sockets.

use std::time::Duration;

use bytes::Bytes;
use strom_kafka_codec::decode_response_frame;
use strom_kafka_codec::messages::*;
use strom_security::SASL_MESSAGE_BYTES_MAX;
use strom_settings::{SecurityProtocol, Sources, load};
use strom_types::ErrorCode;
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::sockets::Client;
use crate::server::ListenerSecurity;

const PASSWORD: &[u8] = b"\0alice\0wonderland";

async fn connect() -> Client {
    Client::enter(Cluster::with_topics().await, sasl_listener()).await
}

/// A listener for alice and bob.
pub(super) fn sasl_listener() -> ListenerSecurity {
    let flags = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        (
            "sasl.jaas.config",
            "module required user_alice=wonderland user_bob=builder;",
        ),
        ("connections.max.reauth.ms", "3600000"),
        ("connection.failed.authentication.delay.ms", "1"),
    ];
    let settings = load(&Sources {
        flags: flags
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..Sources::default()
    });
    ListenerSecurity::from_settings(&settings.unwrap(), "CLIENTS", SecurityProtocol::SaslPlaintext).unwrap()
}

pub(super) async fn log_in(client: &mut Client) {
    choose(client, 1).await;
    assert_eq!(authenticate(client, PASSWORD).await.error_code, 0);
}

async fn handshake(client: &mut Client, version: i16) -> SaslHandshakeResponse {
    let mechanism = "PLAIN".into();
    client.send(1, version, &SaslHandshakeRequest { mechanism }).await;
    let frame = client.frame().await.unwrap();
    decode_response_frame(frame, version).unwrap().1
}

async fn choose(client: &mut Client, version: i16) {
    let response = handshake(client, version).await;
    assert_eq!(
        (response.error_code, response.mechanisms[0].as_str()),
        (0, "PLAIN")
    );
}

async fn authenticate(client: &mut Client, message: &[u8]) -> SaslAuthenticateResponse {
    let auth_bytes = Bytes::copy_from_slice(message);
    client.send(2, 2, &SaslAuthenticateRequest { auth_bytes }).await;
    let frame = client.frame().await.unwrap();
    decode_response_frame(frame, 2).unwrap().1
}

pub(super) async fn is_served(client: &mut Client) -> bool {
    client.send(3, 12, &MetadataRequest::default()).await;
    client.frame().await.is_some()
}

#[tokio::test]
async fn authenticated_clients_are_served() {
    let mut client = connect().await;
    log_in(&mut client).await;
    assert!(is_served(&mut client).await);
}

#[tokio::test]
async fn sasl_messages_may_have_no_kafka_header() {
    let mut client = connect().await;
    choose(&mut client, 0).await;
    client
        .socket
        .write_all(&[&[0, 0, 0, 17], PASSWORD].concat())
        .await
        .unwrap();
    assert_eq!(client.frame().await, Some(Bytes::new()));
    assert!(is_served(&mut client).await);
}

#[tokio::test]
async fn a_failed_login_gets_a_reply_and_closes_the_connection() {
    let long = [b"\0alice\0", "x".repeat(SASL_MESSAGE_BYTES_MAX - 6).as_bytes()].concat();
    for message in [
        &b"\0alice\0guess"[..],
        b"alice\0wonderland",
        b"\0alice\0wonderland\0",
        b"\0\0wonderland",
        b"admin\0alice\0wonderland",
        &long,
    ] {
        let mut client = connect().await;
        choose(&mut client, 1).await;
        let refused = authenticate(&mut client, message).await;
        assert_eq!(refused.error_code, ErrorCode::SaslAuthenticationFailed as i16);
        assert_eq!(client.frame().await, None);
    }
}

#[tokio::test]
async fn reauthentication_as_another_user_closes_the_connection() {
    let mut client = connect().await;
    log_in(&mut client).await;
    // Re-authentication is possible once per second.
    while handshake(&mut client, 1).await.error_code != 0 {
        assert!(is_served(&mut client).await, "it is still alice");
        sleep(Duration::from_millis(50)).await;
    }
    let refused = authenticate(&mut client, b"\0bob\0builder").await;
    assert_eq!(refused.error_code, ErrorCode::SaslAuthenticationFailed as i16);
    assert_eq!(client.frame().await, None);
}

#[tokio::test]
async fn unauthenticated_clients_are_not_served() {
    assert!(!is_served(&mut connect().await).await);
    // Before the login, a request this large is refused as soon as its size arrives.
    let mut client = connect().await;
    client.socket.write_all(b"\0\x10\0\0\0\x12\0\0").await.unwrap();
    assert_eq!(client.frame().await, None);
}
