//! The TLS settings of one listener: its certificate, client certificates, and renewal without a restart.

mod signing_clients;
mod sources;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::crypto::CryptoProvider;
use rustls::{ServerConfig, SupportedProtocolVersion};
use strom_certificates::{ClientAuth, ClientCheck, Refusal, Trust, identity, subject};
use strom_tasks::Shutdown;
use strom_transport::expiry_seconds;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};

use self::signing_clients::SigningClients;
use self::sources::{Sources, StoreBytes};
use crate::handshake_permits::HandshakePermits;
use crate::listener_settings::ListenerSettings;
use crate::unsafe_settings::UnsafeSetting;

/// How often the files are checked for changes.
const RELOAD_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug, Error)]
pub enum TlsError {
    #[error("the listener {listener} uses TLS: set {missing}")]
    Missing { listener: String, missing: &'static str },
    #[error("the listener {listener}: {key}: {problem}")]
    Unusable {
        listener: String,
        key: &'static str,
        problem: String,
    },
}

/// What a client presents in the TLS handshake.
#[derive(Debug, Default)]
pub(crate) struct TlsPeer {
    /// The subject of the client's certificate.
    pub subject: Option<String>,
    /// The host that the client wants to reach (SNI).
    pub server_name: Option<String>,
}

pub(crate) struct ListenerTls {
    listener: String,
    sources: Sources,
    /// `None` = no client certificates are requested.
    client_auth: Option<ClientAuth>,
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    current: ArcSwap<LoadedStores>,
}

struct LoadedStores {
    stores: StoreBytes,
    config: Arc<ServerConfig>,
    expires: Option<i64>,
    /// `None` = no client certificates are requested.
    signing_clients: Option<Arc<SigningClients>>,
}

impl ListenerTls {
    pub(crate) fn from_settings(settings: &ListenerSettings<'_>) -> Result<Self, TlsError> {
        let listener = settings.listener().to_owned();
        let wrong = |key, problem| TlsError::Unusable {
            listener: listener.clone(),
            key,
            problem,
        };
        let client_auth = client_auth(settings);
        let versions = versions(settings).map_err(|problem| wrong("ssl.enabled.protocols", problem))?;
        let provider = provider(settings).map_err(|problem| wrong("ssl.cipher.suites", problem))?;
        let sources = Sources::from_settings(settings, client_auth.is_some())?;
        let stores = sources.read().map_err(|(key, problem)| wrong(key, problem))?;
        let loaded = load_stores(&sources, stores, client_auth, &provider, &versions)
            .map_err(|(key, problem)| wrong(key, problem))?;
        Ok(ListenerTls {
            listener,
            sources,
            client_auth,
            provider,
            versions,
            current: ArcSwap::from_pointee(loaded),
        })
    }

    pub(crate) fn listener(&self) -> &str {
        &self.listener
    }

    /// When the certificate expires, in seconds since the Unix epoch.
    pub(crate) fn expires(&self) -> Option<i64> {
        self.current.load().expires
    }

    pub(crate) fn signing_clients(&self) -> Option<UnsafeSetting> {
        let clients = self.current.load().signing_clients.clone();
        clients?.unsafe_setting(&self.listener)
    }

    /// Runs the handshake with one client.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        permits: &HandshakePermits,
    ) -> io::Result<(TlsStream<TcpStream>, TlsPeer)> {
        let loaded = self.current.load_full();
        let acceptor = TlsAcceptor::from(loaded.config.clone());
        let accepted = permits.run(acceptor.accept(socket)).await;
        let stream = accepted.map_err(|error| match Refusal::of_handshake(&error) {
            Some(refusal) => io::Error::new(error.kind(), refusal.clone()),
            None => error,
        })?;
        let (_, connection) = stream.get_ref();
        let certificate = connection.peer_certificates().and_then(<[_]>::first);
        let tls_peer = TlsPeer {
            subject: certificate.and_then(|certificate| subject(certificate)),
            server_name: connection.server_name().map(str::to_owned),
        };
        if let Some(certificate) = certificate {
            let unreadable = || io::Error::other("the client's certificate cannot be read");
            let subject = tls_peer.subject.as_ref().ok_or_else(unreadable)?;
            if let Some(clients) = &loaded.signing_clients {
                clients.record_login(certificate, subject);
            }
        }
        Ok((stream, tls_peer))
    }

    /// Reloads changed files until shutdown. New connections use the new certificate. Unusable files are ignored.
    pub(crate) async fn watch(self: Arc<Self>, shutdown: Shutdown) {
        let mut last_problem = String::new();
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(RELOAD_EVERY) => {}
            }
            let this = self.clone();
            match tokio::task::spawn_blocking(move || this.reload()).await {
                Ok(Ok(_)) => last_problem.clear(),
                Ok(Err((key, problem))) => {
                    if problem != last_problem {
                        warn!(
                            listener = self.listener,
                            key, problem, "cannot use the new certificates; keeping the current ones"
                        );
                        last_problem = problem;
                    }
                }
                Err(error) if error.is_panic() => {
                    warn!(listener = self.listener, "reading the new certificates failed");
                }
                // The runtime is shutting down.
                Err(_) => return,
            }
        }
    }

    /// Reads the files, and returns whether they have changed.
    pub(crate) fn reload(&self) -> Result<bool, Problem> {
        let stores = self.sources.read()?;
        let old = self.current.load_full();
        if old.stores == stores {
            return Ok(false);
        }
        let mut new = load_stores(
            &self.sources,
            stores,
            self.client_auth,
            &self.provider,
            &self.versions,
        )?;
        if new.stores.truststore == old.stores.truststore {
            new.signing_clients.clone_from(&old.signing_clients);
        }
        self.current.store(Arc::new(new));
        info!(
            listener = self.listener,
            "the listener's certificates were renewed"
        );
        Ok(true)
    }
}

/// The configuration key, and what is wrong with its value.
pub(crate) type Problem = (&'static str, String);

fn load_stores(
    sources: &Sources,
    stores: StoreBytes,
    client_auth: Option<ClientAuth>,
    provider: &Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<LoadedStores, Problem> {
    let own = sources.key_chain(&stores)?;
    let expires = own
        .certificates
        .first()
        .and_then(|certificate| expiry_seconds(certificate));
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions)
        .map_err(|error| ("ssl.enabled.protocols", error.to_string()))?;
    let (builder, signing_clients) = match client_auth {
        None => (builder.with_no_client_auth(), None),
        Some(auth) => {
            let wrong = |problem| (sources::TRUSTSTORE, problem);
            let trust = Trust::new(sources.authorities(&stores)?, provider.clone()).map_err(wrong)?;
            let check = ClientCheck::new(trust.clone(), auth).map_err(wrong)?;
            let builder = builder.with_client_cert_verifier(Arc::new(check));
            (builder, Some(Arc::new(SigningClients::new(trust))))
        }
    };
    let identity = identity(own, provider).map_err(|problem| (sources::KEYSTORE, problem))?;
    Ok(LoadedStores {
        stores,
        config: Arc::new(builder.with_cert_resolver(identity)),
        expires,
        signing_clients,
    })
}

/// As in Kafka, a listener with SASL requests client certificates only if `ssl.client.auth` is set for this listener.
fn client_auth(settings: &ListenerSettings<'_>) -> Option<ClientAuth> {
    let key = "ssl.client.auth";
    let text = match settings.protocol().has_sasl() {
        true => settings.own_text(key),
        false => settings.text(key),
    };
    match text.as_deref() {
        Some("required") => Some(ClientAuth::Required),
        Some("requested") => Some(ClientAuth::Requested),
        _ => None,
    }
}

fn versions(settings: &ListenerSettings<'_>) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let named = settings.list("ssl.enabled.protocols");
    let known = [
        ("TLSv1.2", &rustls::version::TLS12),
        ("TLSv1.3", &rustls::version::TLS13),
    ];
    // As in Kafka, an empty list allows all versions.
    let chosen: Vec<_> = known
        .into_iter()
        .filter(|(name, _)| named.is_empty() || named.iter().any(|named| named == name))
        .map(|(_, version)| version)
        .collect();
    if chosen.is_empty() {
        return Err(format!(
            "{} is not supported; use TLSv1.2 or TLSv1.3",
            named.join(", ")
        ));
    }
    Ok(chosen)
}

/// Returns the provider with the configured cipher suites, which have Java's names, or with all of them.
fn provider(settings: &ListenerSettings<'_>) -> Result<Arc<CryptoProvider>, String> {
    let mut provider = strom_certificates::crypto_provider();
    let named = settings.list("ssl.cipher.suites");
    if named.is_empty() {
        return Ok(Arc::new(provider));
    }
    let name =
        |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    let all: Vec<String> = provider.cipher_suites.iter().map(name).collect();
    provider
        .cipher_suites
        .retain(|suite| named.contains(&name(suite)));
    if provider.cipher_suites.is_empty() {
        return Err(format!("none of them is supported; use {}", all.join(", ")));
    }
    let unknown: Vec<_> = named.iter().filter(|name| !all.contains(name)).collect();
    if !unknown.is_empty() {
        warn!(
            listener = settings.listener(),
            ?unknown,
            "some of ssl.cipher.suites are not supported"
        );
    }
    Ok(Arc::new(provider))
}

#[cfg(test)]
mod tests;
