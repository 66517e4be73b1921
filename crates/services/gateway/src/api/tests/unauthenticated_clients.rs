//! Clients that never authenticate, while others are served.

use std::sync::Arc;
use std::time::Duration;

use rcgen::generate_simple_self_signed;
use rustix::process::{Resource, getrlimit, setrlimit};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use strom_settings::{SecurityProtocol, Sources, load};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, pause, timeout};
use tokio_rustls::TlsConnector;

use super::cluster::Cluster;
use super::logins::{is_served, log_in, sasl_listener};
use super::sockets::{Client, RunningGateway};
use crate::server::ListenerSecurity;

/// Number of clients of each type.
const CLIENTS: usize = 100;
/// The record type of a TLS alert.
const ALERT: u8 = 21;
const HOST: &str = "server.test";
/// Five times the limit for unauthenticated connections.
const HANDSHAKES: usize = 5_000;
const MOST_AT_A_TIME: usize = 1_000;
const PATIENCE: Duration = Duration::from_secs(120);

fn with_tls() -> ListenerSecurity {
    tls_listener().0
}

/// A TLS listener and its certificate.
fn tls_listener() -> (ListenerSecurity, CertificateDer<'static>) {
    let own = generate_simple_self_signed(vec![HOST.to_owned()]).unwrap();
    let flags = [
        ("ssl.keystore.key", own.signing_key.serialize_pem()),
        ("ssl.keystore.certificate.chain", own.cert.pem()),
    ];
    let settings = load(&Sources {
        flags: flags.map(|(key, value)| (key.to_owned(), value)).into(),
        ..Sources::default()
    });
    let security = ListenerSecurity::from_settings(&settings.unwrap(), "CLIENTS", SecurityProtocol::Ssl);
    (security.unwrap(), own.cert.der().clone())
}

fn client_config(trusted: CertificateDer<'static>) -> Arc<ClientConfig> {
    let mut authorities = RootCertStore::empty();
    authorities.add(trusted).unwrap();
    let provider = Arc::new(strom_certificates::crypto_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    Arc::new(config.with_root_certificates(authorities).with_no_client_auth())
}

/// Reads until the gateway closes the connection.
async fn ends(mut socket: TcpStream) {
    let mut bytes = [0; 256];
    while socket.read(&mut bytes).await.is_ok_and(|read| read > 0) {}
}

#[tokio::test]
async fn silent_clients_do_not_block_others_and_are_disconnected() {
    let served = RunningGateway::new(Cluster::with_topics().await, vec![sasl_listener(), with_tls()]).await;
    let [logins, tls] = served.ports[..] else {
        panic!("one port for each listener");
    };
    let mut alice = Client::at(logins).await;
    log_in(&mut alice).await;
    let mut strangers = Vec::new();
    // The clients send nothing, half a request, or half a ClientHello.
    for (port, beginning) in [
        (logins, &b""[..]),
        (logins, b"\0\0\0\x1e\0\x11"),
        (tls, b""),
        (tls, b"\x16\x03\x01\x02\0\x01\0\x01"),
    ] {
        for _ in 0..CLIENTS {
            let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            socket.write_all(beginning).await.unwrap();
            strangers.push(socket);
        }
    }
    for _ in 0..20 {
        assert!(is_served(&mut alice).await);
    }
    let mut later = Client::at(logins).await;
    log_in(&mut later).await;
    assert!(is_served(&mut later).await);

    // From here on, tokio advances the clock to the next timer.
    pause();
    let begun = Instant::now();
    for stranger in strangers {
        ends(stranger).await;
    }
    assert!(
        begun.elapsed() <= Duration::from_secs(35),
        "{:?}",
        begun.elapsed()
    );
    assert!(is_served(&mut later).await, "authenticated clients stay");
}

#[tokio::test]
async fn plain_text_on_a_tls_port_is_refused() {
    let served = RunningGateway::new(Cluster::with_topics().await, vec![with_tls()]).await;
    for beginning in [
        // An ApiVersions request and an HTTP request.
        &b"\0\0\0\x0a\0\x12\0\0\0\0\0\x05\xff\xff"[..],
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
    ] {
        let mut socket = TcpStream::connect(("127.0.0.1", served.ports[0])).await.unwrap();
        socket.write_all(beginning).await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), ALERT, "not by its deadline");
        ends(socket).await;
    }
}

#[tokio::test]
async fn thousands_of_unfinished_handshakes_do_not_block_others() {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).unwrap();
    let (security, certificate) = tls_listener();
    let served = RunningGateway::new(Cluster::with_topics().await, vec![sasl_listener(), security]).await;
    let mut alice = Client::at(served.ports[0]).await;
    log_in(&mut alice).await;
    let (config, name) = (client_config(certificate), ServerName::try_from(HOST).unwrap());
    let mut hello = Vec::new();
    let mut first = ClientConnection::new(config.clone(), name.clone()).unwrap();
    first.write_tls(&mut hello).unwrap();
    let at = ("127.0.0.1", served.ports[1]);
    let handshakes = async {
        let mut strangers = Vec::new();
        for _ in 0..HANDSHAKES {
            let mut socket = TcpStream::connect(at).await.unwrap();
            socket.write_all(&hello).await.unwrap();
            strangers.push(socket);
        }
        strangers
    };
    let served_meanwhile = async {
        for _ in 0..100 {
            assert!(is_served(&mut alice).await);
        }
    };
    let (strangers, ()) = tokio::join!(handshakes, served_meanwhile);
    // On a slow machine, a handshake may exceed its deadline.
    let secured = async {
        loop {
            let socket = TcpStream::connect(at).await.unwrap();
            let connector = TlsConnector::from(config.clone());
            if connector.connect(name.clone(), socket).await.is_ok() {
                return;
            }
        }
    };
    timeout(PATIENCE, secured)
        .await
        .expect("a handshake that continues succeeds");
    let pushed_out = async {
        for stranger in strangers.into_iter().take(HANDSHAKES - MOST_AT_A_TIME) {
            ends(stranger).await;
        }
    };
    timeout(PATIENCE, pushed_out)
        .await
        .expect("the oldest connections are closed");
}
