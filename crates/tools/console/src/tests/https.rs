//! Tests a console that serves HTTPS.

use std::fs::write;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use strom_tasks::{Clock, Shutdown};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::config;
use super::login::{properties, start_broker};
use crate::{Config, Console, ConsoleTls, OidcConfig, Properties};

const PASSWORDS: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
/// For consoles that never connect, because nobody logs in.
const NO_CLUSTER: &str = "127.0.0.1:1";
const PAGE: &str = "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

/// Writes a new certificate and its key.
fn issue(dir: &Path) -> CertificateDer<'static> {
    let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    write(dir.join("tls.crt"), issued.cert.pem()).unwrap();
    write(dir.join("tls.key"), issued.signing_key.serialize_pem()).unwrap();
    issued.cert.der().clone()
}

fn read(dir: &Path) -> ConsoleTls {
    ConsoleTls::read(dir.join("tls.crt"), dir.join("tls.key")).unwrap()
}

fn console(config: Config, tls: Option<ConsoleTls>) -> Console {
    Console {
        clusters: vec![config],
        oidc: None,
        tls,
        clock: Clock::system(),
    }
}

fn with_passwords(bootstrap: &str) -> Config {
    Config {
        security: properties(PASSWORDS).unwrap(),
        ..config(bootstrap)
    }
}

fn oidc(redirect_url: &str) -> OidcConfig {
    let text =
        format!("oidc.issuer=https://idp.example\noidc.client.id=a\noidc.redirect.url={redirect_url}\n");
    OidcConfig::of(&Properties::parse(&text), None).unwrap()
}

async fn start(console: Console) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(console.run(listener, Shutdown::new()));
    address
}

/// Returns the response to a request. The server must have the certificate `trusted`.
async fn send(address: SocketAddr, trusted: &CertificateDer<'static>, request: &str) -> io::Result<String> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(strom_certificates::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let socket = TcpStream::connect(address).await?;
    let connector = TlsConnector::from(Arc::new(config));
    let mut stream = connector.connect("localhost".try_into().unwrap(), socket).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

#[tokio::test]
async fn a_login_over_https_gets_a_secure_cookie_unless_its_page_has_no_tls() {
    let dir = tempfile::tempdir().unwrap();
    let certificate = issue(dir.path());
    let broker = start_broker(Arc::new(AtomicBool::new(true))).await;
    let address = start(console(with_passwords(&broker.address), Some(read(dir.path())))).await;
    let login = |origin: &str| {
        let body = r#"{"user": "alice", "password": "secret"}"#;
        format!(
            "POST /api/login HTTP/1.1\r\nHost: localhost\r\nOrigin: {origin}\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    let response = send(address, &certificate, &login("https://localhost"))
        .await
        .unwrap();
    assert!(
        response.contains("; HttpOnly; SameSite=Strict; Secure\r\n"),
        "{response}"
    );
    let response = send(address, &certificate, &login("http://localhost"))
        .await
        .unwrap();
    assert!(response.starts_with("HTTP/1.1 403"), "{response}");
}

#[tokio::test]
async fn new_connections_use_a_renewed_certificate_once_its_key_matches() {
    let dir = tempfile::tempdir().unwrap();
    let old = issue(dir.path());
    let old_key = std::fs::read(dir.path().join("tls.key")).unwrap();
    let tls = read(dir.path());
    let address = start(console(with_passwords(NO_CLUSTER), Some(tls.clone()))).await;
    assert!(!tls.reload().unwrap(), "nothing has changed");

    issue(dir.path());
    write(dir.path().join("tls.key"), old_key).unwrap();
    let error = tls.reload().unwrap_err().to_string();
    assert!(error.contains("does not match"), "{error}");
    assert!(
        send(address, &old, PAGE)
            .await
            .unwrap()
            .starts_with("HTTP/1.1 200")
    );

    let new = issue(dir.path());
    tls.reload().unwrap();
    assert!(send(address, &old, PAGE).await.is_err());
    assert!(
        send(address, &new, PAGE)
            .await
            .unwrap()
            .starts_with("HTTP/1.1 200")
    );
}

#[tokio::test]
async fn a_silent_client_delays_no_other_one_and_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let certificate = issue(dir.path());
    let address = start(console(with_passwords(NO_CLUSTER), Some(read(dir.path())))).await;
    let mut silent = TcpStream::connect(address).await.unwrap();
    send(address, &certificate, PAGE).await.unwrap();
    tokio::time::pause();
    assert_eq!(silent.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn single_sign_on_must_return_users_to_https() {
    let dir = tempfile::tempdir().unwrap();
    issue(dir.path());
    let console = Console {
        oidc: Some(oidc("http://localhost:8080/")),
        ..console(config(NO_CLUSTER), Some(read(dir.path())))
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let error = console.run(listener, Shutdown::new()).await.unwrap_err();
    assert!(error.to_string().contains("must start with https://"), "{error}");
}

#[test]
fn logins_from_other_machines_without_tls_cause_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    issue(dir.path());
    let warns = |console: Console, address: &str| console.exposes_logins(address.parse().unwrap());
    let plain = || console(with_passwords(NO_CLUSTER), None);
    assert!(warns(plain(), "0.0.0.0"));
    assert!(!warns(plain(), "::1"));
    assert!(!warns(console(config(NO_CLUSTER), None), "0.0.0.0"));
    assert!(!warns(
        Console {
            tls: Some(read(dir.path())),
            ..plain()
        },
        "0.0.0.0"
    ));
    assert!(!warns(
        Console {
            oidc: Some(oidc("https://kafka.example/")),
            ..plain()
        },
        "0.0.0.0"
    ));
}
