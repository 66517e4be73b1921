//! Mutual TLS between services. Each process has one certificate, which contains its roles and is signed by an
//! authority that signs only such certificates. Changed files are reloaded.

mod files;
mod server_check;

use std::fmt;
use std::io;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, CommonState, ServerConfig};
use strom_settings::Settings;
use strom_tasks::Shutdown;
use strom_telemetry::Metrics;
use strom_types::Identity;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::Endpoint;
use crate::caller::Refusals;
use crate::renewal::watch_certificates;
use files::{CertificateFiles, PemFiles};
use server_check::ServiceCheck;

const ALPN: &[u8] = b"h2";
/// A name that replaces the host name. Certificates identify services by their roles, not by their hosts.
const ANY_HOST: &str = "strom.internal";

#[derive(Debug, Error)]
pub enum TlsError {
    #[error("{0} is not set, but TLS between services requires it")]
    Missing(&'static str),
    #[error("strom.grpc.security.protocol is PLAINTEXT, but {0} is set")]
    Contradiction(&'static str),
    #[error("{path}: {problem}")]
    File { path: String, problem: String },
    #[error("{path} is not the certificate of this process: its URIs do not include {missing}")]
    OtherIdentity { path: String, missing: Identity },
    #[error("cannot use the certificates: {0}")]
    Unusable(String),
}

/// A server has a valid certificate, but that of another service than the one that was called.
#[derive(Debug, Error)]
#[error(
    "another node answers at this address: its certificate names {}, not {}",
    listed(.found, " and "),
    listed(.expected, " or ")
)]
pub struct WrongServer {
    found: Vec<Identity>,
    expected: Vec<Identity>,
}

fn listed(identities: &[Identity], separator: &str) -> String {
    Vec::from_iter(identities.iter().map(Identity::to_string)).join(separator)
}

/// The certificates of this process, and the authorities that it trusts. Cheap to clone.
#[derive(Clone)]
pub struct InternalTls {
    inner: Arc<Inner>,
}

struct Inner {
    files: CertificateFiles,
    own: Vec<Identity>,
    current: ArcSwap<LoadedConfigs>,
    refusals: Refusals,
}

impl fmt::Debug for InternalTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("InternalTls").field(&self.inner.own).finish()
    }
}

struct LoadedConfigs {
    pem: PemFiles,
    expires: Option<i64>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl InternalTls {
    /// Uses the settings `strom.grpc.*`. `None` if services communicate in plain text. The certificate must contain the
    /// identities in `own`.
    pub fn from_settings(settings: &Settings, own: Vec<Identity>) -> Result<Option<Self>, TlsError> {
        let Some(files) = CertificateFiles::from_settings(settings)? else {
            return Ok(None);
        };
        let current = ArcSwap::from_pointee(load(files.read()?, &files, &own)?);
        Ok(Some(InternalTls {
            inner: Arc::new(Inner {
                files,
                own,
                current,
                refusals: Refusals::default(),
            }),
        }))
    }

    /// Reloads changed files until the shutdown. New connections use the latest certificates. Invalid files are
    /// ignored.
    pub async fn watch(self, shutdown: Shutdown) {
        watch_certificates("between services", move || self.reload(), shutdown).await;
    }

    /// Reloads the files if they have changed. Returns whether they have.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let inner = &self.inner;
        let pem = inner.files.read()?;
        if inner.current.load().pem == pem {
            return Ok(false);
        }
        let loaded = load(pem, &inner.files, &inner.own)?;
        inner.current.store(Arc::new(loaded));
        Ok(true)
    }

    /// Exposes the expiry time of the certificate, and the refused callers and servers.
    pub fn register_metrics(&self, metrics: &Metrics) {
        let inner = self.inner.clone();
        metrics
            .certificates()
            .watch("grpc", move || inner.current.load().expires);
        self.inner.refusals.register(metrics);
    }

    pub(crate) fn refusals(&self) -> &Refusals {
        &self.inner.refusals
    }

    /// Performs a handshake as the client. The server's certificate must contain one of the `expected` identities, if
    /// there are any. If it does not, the error is `AddrNotAvailable`, and contains a [`WrongServer`].
    pub(crate) async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        address: &Endpoint,
        expected: &[Identity],
    ) -> io::Result<client::TlsStream<S>> {
        let connector = TlsConnector::from(self.inner.current.load().client.clone());
        let name = ServerName::try_from(ANY_HOST).map_err(io::Error::other)?;
        let stream = connector.connect(name, socket).await?;
        let found = peer_identities(stream.get_ref().1);
        if expected.is_empty() || expected.iter().any(|identity| found.contains(identity)) {
            return Ok(stream);
        }
        let expected = expected.to_vec();
        let error = WrongServer { found, expected };
        self.refusals().record_server(address, &error.to_string());
        Err(io::Error::new(io::ErrorKind::AddrNotAvailable, error))
    }

    /// Performs a handshake as the server. Also returns the identities in the caller's certificate.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
    ) -> io::Result<(server::TlsStream<TcpStream>, Vec<Identity>)> {
        socket.set_nodelay(true)?;
        let acceptor = TlsAcceptor::from(self.inner.current.load().server.clone());
        let stream = acceptor.accept(socket).await?;
        let identities = peer_identities(stream.get_ref().1);
        Ok((stream, identities))
    }
}

/// The expiry time of a certificate, in seconds since the Unix epoch. `None` if it cannot be parsed.
pub fn expiry_seconds(certificate: &[u8]) -> Option<i64> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(certificate.validity().not_after.timestamp())
}

fn peer_identities(connection: &CommonState) -> Vec<Identity> {
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    certificate.map(identities).unwrap_or_default()
}

/// The identities in a verified certificate.
fn identities(certificate: &CertificateDer<'_>) -> Vec<Identity> {
    let Ok(certificate) = webpki::EndEntityCert::try_from(certificate) else {
        return Vec::new();
    };
    let names = certificate.valid_uri_names();
    names.filter_map(|name| name.parse().ok()).collect()
}

fn load(pem: PemFiles, files: &CertificateFiles, own: &[Identity]) -> Result<LoadedConfigs, TlsError> {
    let unusable = |error: &dyn std::fmt::Display| TlsError::Unusable(error.to_string());
    let parsed = pem.parse(files)?;
    let named = parsed.chain.first().map(identities).unwrap_or_default();
    let expires = parsed.chain.first().and_then(|own| expiry_seconds(own));
    if let Some(missing) = own.iter().find(|identity| !named.contains(identity)) {
        return Err(TlsError::OtherIdentity {
            path: files.certificate.display().to_string(),
            missing: *missing,
        });
    }
    let provider: Arc<CryptoProvider> = Arc::new(strom_certificates::crypto_provider());
    let callers = WebPkiClientVerifier::builder_with_provider(parsed.authorities.clone(), provider.clone())
        .build()
        .map_err(|error| unusable(&error))?;
    let mut server = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| unusable(&error))?
        .with_client_cert_verifier(callers)
        .with_single_cert(parsed.chain.clone(), parsed.key.clone_key())
        .map_err(|error| unusable(&error))?;
    server.alpn_protocols = vec![ALPN.to_vec()];
    // A resumed session would stay valid after its authority is removed.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    let services = ServiceCheck::new(parsed.authorities, provider.clone());
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| unusable(&error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(services))
        .with_client_auth_cert(parsed.chain, parsed.key)
        .map_err(|error| unusable(&error))?;
    client.alpn_protocols = vec![ALPN.to_vec()];
    client.enable_sni = false;
    client.resumption = Resumption::disabled();
    Ok(LoadedConfigs {
        pem,
        expires,
        server: Arc::new(server),
        client: Arc::new(client),
    })
}
