//! Downloads from scripted servers and proxies on this machine.

use std::fs::write;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use strom_locks::Mutex;
use strom_settings::{SecurityProtocol, Sources, load};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::listener_settings::ListenerSettings;

/// Sends the same response to every connection.
struct Server {
    address: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    async fn answering(answer: &str) -> Self {
        Self::start(format!("HTTP/1.1 {answer}"), None).await
    }

    async fn start(answer: String, tls: Option<TlsAcceptor>) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = socket.accept().await {
                let request = match &tls {
                    None => answer_one(stream, &answer).await,
                    // The client closes the connection if it refuses the certificate.
                    Some(tls) => match tls.accept(stream).await {
                        Ok(stream) => answer_one(stream, &answer).await,
                        Err(_) => continue,
                    },
                };
                seen.lock().push(request);
            }
        });
        Server { address, requests }
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

async fn answer_one(mut stream: impl AsyncRead + AsyncWrite + Unpin, answer: &str) -> String {
    let request = head(&mut stream).await;
    stream.write_all(answer.as_bytes()).await.unwrap();
    // The server closes the connection without `close_notify`.
    stream.flush().await.unwrap();
    request
}

/// Reads up to the empty line, and returns it in lower case.
async fn head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap().to_ascii_lowercase()
}

fn found(body: &str) -> String {
    format!("200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// A client with these settings and JAAS options.
fn client(address: &Uri, settings: &[(&str, &str)], options: &[(&str, &str)]) -> Result<HttpClient, String> {
    let owned = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    };
    let settings = load(&Sources {
        env: owned(settings),
        ..Sources::default()
    });
    let settings = settings.unwrap();
    let settings = ListenerSettings::new(&settings, "CLIENTS", SecurityProtocol::SaslPlaintext);
    HttpClient::new(
        address,
        owned(options).into_iter().collect(),
        Proxies::from_settings(&settings),
    )
}

async fn get(address: &str, settings: &[(&str, &str)]) -> Result<String, String> {
    let address: Uri = address.parse().unwrap();
    let body = client(&address, settings, &[])?.get(&address).await?;
    Ok(String::from_utf8(body).unwrap())
}

#[tokio::test]
async fn requests_have_the_headers_that_proxies_require() {
    let server = Server::answering(&found("keys")).await;
    let address = format!("http://ann:p%40ss@{}/certs?a=b", server.address);
    assert_eq!(get(&address, &[]).await.as_deref(), Ok("keys"));
    let [request] = &server.requests()[..] else {
        panic!("one request")
    };
    assert!(request.starts_with("get /certs?a=b http/1.1\r\n"), "{request}");
    for header in [
        format!("\r\nhost: {}\r\n", server.address),
        "\r\nuser-agent: strom/".to_owned(),
        format!(
            "\r\nauthorization: basic {}\r\n",
            STANDARD.encode("ann:p@ss").to_ascii_lowercase()
        ),
    ] {
        assert!(request.contains(&header), "{header} in {request}");
    }
}

#[tokio::test]
async fn redirections_are_followed_up_to_a_limit() {
    let server = Server::answering(&found("keys")).await;
    let to = |location: &str| format!("302 Found\r\nlocation: {location}\r\ncontent-length: 0\r\n\r\n");
    let moved = Server::answering(&to(&format!("http://{}/new", server.address))).await;
    assert_eq!(
        get(&format!("http://{}/", moved.address), &[]).await.as_deref(),
        Ok("keys")
    );
    for (location, hint) in [("/again", "too often"), ("ftp://idp/keys", "not followed")] {
        let moved = Server::answering(&to(location)).await;
        let problem = get(&format!("http://{}/", moved.address), &[]).await.unwrap_err();
        assert!(problem.contains(hint), "{problem}");
    }
    let from: Uri = "https://idp.example/keys".parse().unwrap();
    let moved = |location: &str| {
        let answer = http::Response::builder().header(LOCATION, location);
        location_of(&from, answer.body(()).unwrap().headers())
    };
    assert_eq!(moved("/new").unwrap().to_string(), "https://idp.example:443/new");
    assert!(moved("http://idp.example/keys").is_err(), "that leaves TLS");
}

#[tokio::test]
async fn a_refused_tunnel_is_named() {
    let proxy = Server::answering("403 Forbidden\r\n\r\n").await;
    let proxy: Uri = format!("http://{}", proxy.address).parse().unwrap();
    let client = new_client(without_authorities().unwrap(), Some(&proxy)).unwrap();
    let error = client.get("https://127.0.0.1:9/certs").send().await.unwrap_err();
    assert_eq!(cause(&error), "it refuses to connect to this host");
}

#[tokio::test]
async fn proxies_get_the_whole_url() {
    let proxy = Server::answering(&found("keys")).await;
    // The settings have the names of a JVM's. Nothing listens at the provider's own address.
    let (_, port) = proxy.address.split_once(':').unwrap();
    let options = format!("-Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort={port} -Dhttp.nonProxyHosts=");
    let provider = "http://127.0.0.1:9/certs";
    assert_eq!(
        get(provider, &[("KAFKA_OPTS", &options)]).await.as_deref(),
        Ok("keys")
    );
    let request = proxy.requests().remove(0);
    assert!(
        request.starts_with("get http://127.0.0.1:9/certs http/1.1\r\n"),
        "{request}"
    );
    assert!(request.contains("\r\nhost: 127.0.0.1:9\r\n"), "{request}");
}

#[tokio::test]
async fn the_provider_is_reached_directly_if_the_proxy_fails() {
    let proxy = Server::answering("502 Bad Gateway\r\ncontent-length: 0\r\n\r\n").await;
    let server = Server::answering(&found("keys")).await;
    let settings = [
        ("STROM_HTTP_PROXY", proxy.address.as_str()),
        ("STROM_NO_PROXY", "idp"),
    ];
    let address = format!("http://{}/", server.address);
    assert_eq!(get(&address, &settings).await.as_deref(), Ok("keys"));
    assert_eq!((proxy.requests().len(), server.requests().len()), (1, 1));
    // By default, proxies do not apply to this machine.
    assert_eq!(get(&address, &settings[..1]).await.as_deref(), Ok("keys"));
    assert_eq!((proxy.requests().len(), server.requests().len()), (1, 2));
}

#[tokio::test]
async fn configured_authorities_apply_through_a_proxy() {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let certificate = certificate.self_signed(&key).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(strom_certificates::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
        );
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let server = Server::start("HTTP/1.0 200 OK\r\n\r\nkeys".to_owned(), Some(acceptor)).await;
    let (_, port) = server.address.split_once(':').unwrap();
    let address: Uri = format!("https://localhost:{port}/").parse().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("company.pem");
    write(&file, certificate.pem()).unwrap();
    let options = [
        ("ssl.truststore.location", file.to_str().unwrap()),
        ("ssl.truststore.type", "PEM"),
    ];

    let direct = client(&address, &[], &options).unwrap().get(&address).await;
    assert_eq!(direct.as_deref(), Ok(&b"keys"[..]));
    let untrusting = client(&address, &[], &[]);
    let refused = match untrusting {
        Ok(client) => client.get(&address).await.map(drop),
        Err(problem) => Err(problem),
    };
    assert!(refused.is_err(), "the certificate is not trusted");

    let tunnels = Arc::new(Mutex::new(Vec::new()));
    let proxy = tunnel_to(server.address.clone(), tunnels.clone()).await;
    let settings = [("STROM_HTTPS_PROXY", proxy.as_str()), ("STROM_NO_PROXY", "idp")];
    let tunnelled = client(&address, &settings, &options).unwrap().get(&address).await;
    assert_eq!(tunnelled.as_deref(), Ok(&b"keys"[..]));
    let asked = tunnels.lock().clone();
    assert!(
        asked[0].starts_with(&format!("connect localhost:{port} http/1.1\r\n")),
        "{asked:?}"
    );
}

/// A proxy that accepts CONNECT, and always connects to one server.
async fn tunnel_to(server: String, asked: Arc<Mutex<Vec<String>>>) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = socket.accept().await {
            let request = head(&mut client).await;
            asked.lock().push(request);
            client
                .write_all(b"HTTP/1.1 200 Connection established\r\n\r\n")
                .await
                .unwrap();
            let mut server = TcpStream::connect(&server).await.unwrap();
            copy_bidirectional(&mut client, &mut server).await.ok();
        }
    });
    address
}
