//! Clients without a certificate of the services' authority, or without a role in it, cannot connect.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use strom_cluster::until;
use strom_grpc_client::Peers;
use strom_proto::v1::DescribeQuorumRequest;
use strom_testkit::{Authority, Cluster, Member};
use strom_types::Identity;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::Code;

use super::callers::{controller, peers};
use super::{builder, refused, rejection_logs};

const MEMBERS: [Member; 2] = [Member::Controller(0), Member::Broker(0)];

/// Waits until `count` attempts have been rejected, and checks that repeated attempts are logged only once.
async fn assert_refused(cluster: &Cluster, member: Member, reason: &str, count: f64, lines: usize) {
    let what = format!("{count} refusals for {reason} by {member:?}");
    until(&what, || async {
        let counted = refused(cluster, member, reason) >= count;
        (counted && rejection_logs(cluster).len() >= lines).then_some(())
    })
    .await;
    assert_eq!(
        rejection_logs(cluster).len(),
        lines,
        "{:#?}",
        rejection_logs(cluster)
    );
}

async fn assert_no_answer(cluster: &Cluster, peers: &Peers) {
    let failed = controller(cluster, peers)
        .describe_quorum(DescribeQuorumRequest {})
        .await
        .unwrap_err();
    assert!(
        matches!(
            failed.code(),
            Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal
        ),
        "{failed:?}"
    );
    assert!(failed.details().is_empty(), "{failed:?}");
}

#[tokio::test]
async fn a_client_without_a_certificate_is_rejected() {
    let cluster = builder().start().await;
    for (n, member) in MEMBERS.into_iter().enumerate() {
        for _ in 0..3 {
            assert_closed_without_certificate(&cluster, member).await;
        }
        assert_refused(&cluster, member, "handshake", 3.0, n + 1).await;
    }
}

/// Connects with a client that trusts the server but has no certificate.
async fn assert_closed_without_certificate(cluster: &Cluster, member: Member) {
    // The server's certificate matches the host name, so only the server can reject the connection.
    let mut authorities = RootCertStore::empty();
    let trusted = cluster.authority().issue("nobody", &[]).authority;
    authorities
        .add(CertificateDer::from_pem_file(trusted).unwrap())
        .unwrap();
    let provider = Arc::new(strom_certificates::crypto_provider());
    let verifier =
        rustls::client::WebPkiServerVerifier::builder_with_provider(authorities.into(), provider.clone());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_webpki_verifier(verifier.build().unwrap())
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let socket = TcpStream::connect(cluster.internal_address(member))
        .await
        .unwrap();
    let name = ServerName::try_from("service.test").unwrap();
    let Ok(mut stream) = TlsConnector::from(Arc::new(config)).connect(name, socket).await else {
        return;
    };
    // In TLS 1.3 the client completes its handshake before the server checks the client's certificate.
    let _ = stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    let read = stream.read(&mut [0; 64]).await;
    assert!(!matches!(read, Ok(1..)), "the server has answered: {read:?}");
}

#[tokio::test]
async fn a_certificate_of_another_authority_is_rejected() {
    let cluster = builder().start().await;
    let other = Authority::new(cluster.scratch_dir(), "other");
    let mut foreign = other.issue("foreign", &[Identity::Gateway]);
    // The client trusts the servers.
    foreign.authority = cluster.authority().issue("nobody", &[]).authority;
    for _ in 0..3 {
        assert_no_answer(&cluster, &Peers::secured(Some(foreign.tls()))).await;
    }
    assert_refused(&cluster, Member::Controller(0), "handshake", 3.0, 1).await;
}

#[tokio::test]
async fn an_expired_certificate_is_rejected() {
    let cluster = builder().start().await;
    let expired = cluster
        .authority()
        .issue_with("expired", &[Identity::Gateway], |params| {
            params.not_after = rcgen::date_time_ymd(2020, 1, 1);
        });
    assert_no_answer(&cluster, &Peers::secured(Some(expired.tls()))).await;
    assert_refused(&cluster, Member::Controller(0), "handshake", 1.0, 1).await;
}

#[tokio::test]
async fn a_connection_without_tls_is_rejected() {
    let cluster = builder().start().await;
    assert_no_answer(&cluster, &Peers::new()).await;
    assert_refused(&cluster, Member::Controller(0), "handshake", 1.0, 1).await;
}

#[tokio::test]
async fn a_certificate_without_a_role_is_rejected() {
    let cluster = builder().start().await;
    assert_no_answer(&cluster, &peers(&cluster, &[])).await;
    assert_refused(&cluster, Member::Controller(0), "identity", 1.0, 1).await;
}

/// Orchestrators check whether the port is open. Such a probe is not logged either.
#[tokio::test]
async fn a_port_probe_is_not_a_rejection() {
    let cluster = builder().start().await;
    drop(
        TcpStream::connect(cluster.internal_address(Member::Broker(0)))
            .await
            .unwrap(),
    );
    assert_no_answer(&cluster, &Peers::new()).await;
    assert_refused(&cluster, Member::Controller(0), "handshake", 1.0, 1).await;
    assert!(refused(&cluster, Member::Broker(0), "handshake") < 1.0);
}
