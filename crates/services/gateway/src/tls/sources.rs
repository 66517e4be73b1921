//! Reads a listener's key and trusted authorities from files, or from PEM text in the configuration.

use std::path::PathBuf;

use rustls::pki_types::CertificateDer;
use strom_certificates::{KeyChain, authorities, key_chain};

use super::{Problem, TlsError};
use crate::listener_settings::ListenerSettings;

pub(super) const KEYSTORE: &str = "ssl.keystore.location";
pub(super) const TRUSTSTORE: &str = "ssl.truststore.location";
const PEM_KEY: &str = "ssl.keystore.key";
const PEM_CHAIN: &str = "ssl.keystore.certificate.chain";
const PEM_TRUSTED: &str = "ssl.truststore.certificates";
/// The valid store types. The actual type is detected from the file's content.
const TYPES: [&str; 3] = ["JKS", "PKCS12", "PEM"];

enum Source {
    File(PathBuf),
    Pem(String),
}

impl Source {
    fn read(&self) -> Result<Vec<u8>, String> {
        match self {
            Source::File(path) => {
                std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
            }
            Source::Pem(text) => Ok(text.clone().into_bytes()),
        }
    }
}

pub(super) struct Sources {
    keystore: Source,
    keystore_type: String,
    keystore_password: Option<String>,
    key_password: Option<String>,
    truststore: Option<Source>,
    truststore_type: String,
    truststore_password: Option<String>,
}

/// The content of both stores.
#[derive(PartialEq, Eq)]
pub(super) struct StoreBytes {
    keystore: Vec<u8>,
    pub(super) truststore: Vec<u8>,
}

impl Sources {
    pub(super) fn from_settings(
        settings: &ListenerSettings<'_>,
        asks_for_certificates: bool,
    ) -> Result<Self, TlsError> {
        let missing = |missing| TlsError::Missing {
            listener: settings.listener().to_owned(),
            missing,
        };
        let file = |key| settings.text(key).map(|path| Source::File(path.into()));
        // A listener's own file overrides PEM text that all listeners share.
        let is_shared = |pem, file| settings.has_own(file) && !settings.has_own(pem);
        let key = settings.text(PEM_KEY).filter(|_| !is_shared(PEM_KEY, KEYSTORE));
        let inline = key
            .zip(settings.text(PEM_CHAIN))
            .map(|(key, chain)| Source::Pem(format!("{key}\n{chain}")));
        let keystore = inline.or_else(|| file(KEYSTORE)).ok_or_else(|| {
            missing("ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain")
        })?;
        let trusted = settings.text(PEM_TRUSTED);
        let truststore = trusted
            .filter(|_| !is_shared(PEM_TRUSTED, TRUSTSTORE))
            .map(Source::Pem)
            .or_else(|| file(TRUSTSTORE));
        if asks_for_certificates && truststore.is_none() {
            return Err(missing(
                "ssl.truststore.location or ssl.truststore.certificates, to check client certificates",
            ));
        }
        Ok(Sources {
            keystore,
            keystore_type: settings.text("ssl.keystore.type").unwrap_or_default(),
            keystore_password: settings.text("ssl.keystore.password"),
            key_password: settings.text("ssl.key.password"),
            truststore: truststore.filter(|_| asks_for_certificates),
            truststore_type: settings.text("ssl.truststore.type").unwrap_or_default(),
            truststore_password: settings.text("ssl.truststore.password"),
        })
    }

    pub(super) fn read(&self) -> Result<StoreBytes, Problem> {
        let truststore = self.truststore.as_ref().map(Source::read).transpose();
        Ok(StoreBytes {
            keystore: self.keystore.read().map_err(|problem| (KEYSTORE, problem))?,
            truststore: truststore
                .map_err(|problem| (TRUSTSTORE, problem))?
                .unwrap_or_default(),
        })
    }

    pub(super) fn key_chain(&self, stores: &StoreBytes) -> Result<KeyChain, Problem> {
        let passwords = (self.keystore_password.as_deref(), self.key_password.as_deref());
        key_chain(&stores.keystore, passwords.0, passwords.1)
            .map_err(|problem| (KEYSTORE, with_type(problem, &self.keystore_type)))
    }

    pub(super) fn authorities(&self, stores: &StoreBytes) -> Result<Vec<CertificateDer<'static>>, Problem> {
        authorities(&stores.truststore, self.truststore_password.as_deref())
            .map_err(|problem| (TRUSTSTORE, with_type(problem, &self.truststore_type)))
    }
}

/// Adds a hint if the store has a type that only Java supports.
fn with_type(problem: String, kind: &str) -> String {
    match TYPES.iter().any(|known| known.eq_ignore_ascii_case(kind)) {
        true => problem,
        false => format!(
            "{problem}; the store type {kind} is not supported: convert it with keytool -importkeystore"
        ),
    }
}
