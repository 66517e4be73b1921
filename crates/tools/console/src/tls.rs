//! The certificate with which the console serves HTTPS.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use strom_certificates::{identity, key_chain};
use strom_locks::Mutex;
use strom_settings::read_text;
use strom_tasks::Shutdown;
use strom_transport::watch_certificates;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
const ALPN: &[u8] = b"http/1.1";

#[derive(Debug, Error)]
pub enum TlsError {
    #[error("cannot read {}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("cannot use the pair of {} and {}: {problem}", certificate.display(), key.display())]
    Unusable {
        certificate: PathBuf,
        key: PathBuf,
        problem: String,
    },
}

/// The extension of requests that have arrived over the console's own TLS.
#[derive(Clone, Copy)]
pub(crate) struct Https;

/// A certificate and its key, from PEM files. Cheap to clone.
#[derive(Clone)]
pub struct ConsoleTls {
    files: Arc<PemFiles>,
    current: Arc<Mutex<LoadedFiles>>,
}

#[derive(Debug)]
struct PemFiles {
    certificate: PathBuf,
    key: PathBuf,
}

struct LoadedFiles {
    pem: String,
    acceptor: TlsAcceptor,
}

impl fmt::Debug for ConsoleTls {
    /// Without the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ConsoleTls").field(&self.files).finish()
    }
}

impl ConsoleTls {
    /// The file `certificate` also contains the intermediate certificates.
    pub fn read(certificate: PathBuf, key: PathBuf) -> Result<Self, TlsError> {
        let files = PemFiles { certificate, key };
        let loaded = files.load(files.read()?)?;
        Ok(ConsoleTls {
            files: Arc::new(files),
            current: Arc::new(Mutex::new(loaded)),
        })
    }

    /// Reloads changed files until the shutdown. New connections use the latest certificate. Invalid files are ignored.
    pub(crate) async fn watch(self, shutdown: Shutdown) {
        watch_certificates("of the console", move || self.reload(), shutdown).await;
    }

    /// Returns whether the files have changed.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let pem = self.files.read()?;
        if self.current.lock().pem == pem {
            return Ok(false);
        }
        let loaded = self.files.load(pem)?;
        *self.current.lock() = loaded;
        Ok(true)
    }

    /// Runs the handshake with one browser, within a time limit.
    pub(crate) async fn accept(&self, socket: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        socket.set_nodelay(true)?;
        let acceptor = self.current.lock().acceptor.clone();
        timeout(HANDSHAKE_MAX, acceptor.accept(socket)).await?
    }
}

impl PemFiles {
    /// Returns both files as one keystore.
    fn read(&self) -> Result<String, TlsError> {
        let read = |path: &Path| {
            read_text(path).map_err(|error| TlsError::Unreadable {
                path: path.to_owned(),
                error,
            })
        };
        Ok(format!("{}\n{}", read(&self.certificate)?, read(&self.key)?))
    }

    fn load(&self, pem: String) -> Result<LoadedFiles, TlsError> {
        let config = server_config(&pem).map_err(|problem| TlsError::Unusable {
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            problem,
        })?;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        Ok(LoadedFiles { pem, acceptor })
    }
}

fn server_config(pem: &str) -> Result<ServerConfig, String> {
    let provider = Arc::new(strom_certificates::crypto_provider());
    let identity = identity(key_chain(pem.as_bytes(), None, None)?, &provider)?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_no_client_auth()
        .with_cert_resolver(identity);
    config.alpn_protocols = vec![ALPN.to_vec()];
    Ok(config)
}
