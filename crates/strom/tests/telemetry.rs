//! A node starts with any values of the OpenTelemetry variables, and sends traces to a collector with TLS.

use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertificateParams, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::node::{Node, strom};

const STANDALONE: [&str; 3] = ["standalone", "--kafka", "127.0.0.1:0"];

#[test]
fn invalid_variables_are_logged_and_ignored() {
    for (name, value, expected) in [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "collector:4317", "has no scheme"),
        (
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            "ftp://a b",
            "is not a valid collector address",
        ),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "/no/such.pem", "/no/such.pem"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf", "by grpc only"),
        (
            "OTEL_EXPORTER_OTLP_HEADERS",
            "token",
            "not of the form NAME=VALUE",
        ),
        ("RUST_LOG", "a=b=c", "log filter"),
    ] {
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://127.0.0.1:1");
        let node = Node::start(&STANDALONE, "", &[endpoint, (name, value)]);
        assert!(node.log().contains(expected), "{name}={value}: {}", node.log());
    }
}

#[tokio::test]
async fn traces_are_sent_to_a_collector_with_tls() {
    assert_traced("strom.otlp.sample.ratio=1\n").await;
}

#[tokio::test]
async fn slow_requests_are_traced_although_sampling_drops_them() {
    assert_traced("strom.otlp.sample.ratio=0\nstrom.otlp.slow.request.ms=1\n").await;
}

/// Creates a topic on a node with these settings, and waits until the collector receives a trace.
async fn assert_traced(settings: &'static str) {
    let folder = tempfile::tempdir().expect("a directory");
    let key = KeyPair::generate().expect("a key");
    let certificate = CertificateParams::new(["localhost".to_owned()]).expect("a name");
    let certificate = certificate.self_signed(&key).expect("a certificate");
    let file = folder.path().join("collector.pem");
    std::fs::write(&file, certificate.pem()).expect("written");
    let mut config = ServerConfig::builder_with_provider(Arc::new(strom_certificates::crypto_provider()))
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        )
        .expect("a certificate with its key");
    config.alpn_protocols = vec![b"h2".to_vec()];
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let collector = tokio::spawn(async move {
        let (socket, _) = listener.accept().await.expect("a connection");
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let mut stream = acceptor.accept(socket).await.expect("a handshake");
        let mut preface = [0; 14];
        stream.read_exact(&mut preface).await.expect("HTTP/2");
        preface
    });
    let node = tokio::task::spawn_blocking(move || {
        let endpoint = format!("https://localhost:{port}");
        let environment = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint.as_str()),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", &file.display().to_string()),
            ("OTEL_BSP_SCHEDULE_DELAY", "100"),
        ];
        let node = Node::start(&STANDALONE, settings, &environment);
        let bootstrap = format!("127.0.0.1:{}", node.kafka.port());
        let created = strom(&["topic", "create", "traced", "-b", &bootstrap]);
        assert!(created.status.success(), "{created:?}");
        node
    });
    let node = node.await.expect("a node");
    let preface = timeout(Duration::from_secs(60), collector).await;
    let preface = preface.unwrap_or_else(|_| panic!("no traces came: {}", node.log()));
    assert_eq!(&preface.expect("a collector"), b"PRI * HTTP/2.0");
}
