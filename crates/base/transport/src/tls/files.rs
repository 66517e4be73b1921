//! Reads and parses the files in `strom.grpc.tls.*`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use strom_settings::{Settings, read_text};

use super::TlsError;

const PROTOCOL: &str = "strom.grpc.security.protocol";
const CERTIFICATE: &str = "strom.grpc.tls.certificate.file";
const KEY: &str = "strom.grpc.tls.key.file";
const AUTHORITIES: &str = "strom.grpc.tls.ca.file";

pub(super) struct CertificateFiles {
    pub(super) certificate: PathBuf,
    key: PathBuf,
    authorities: PathBuf,
}

/// The contents of the files.
#[derive(PartialEq, Eq)]
pub(super) struct PemFiles {
    certificate: String,
    key: String,
    authorities: String,
}

pub(super) struct Credentials {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    pub authorities: Arc<RootCertStore>,
}

impl CertificateFiles {
    /// `None` if TLS is disabled.
    pub(super) fn from_settings(settings: &Settings) -> Result<Option<Self>, TlsError> {
        let keys = [CERTIFICATE, KEY, AUTHORITIES];
        let set = keys.into_iter().find(|key| settings.text(key).is_some());
        match (settings.text(PROTOCOL).as_deref(), set) {
            (Some("PLAINTEXT"), Some(key)) => return Err(TlsError::Contradiction(key)),
            (Some("PLAINTEXT") | None, None) => return Ok(None),
            _ => {}
        }
        let path = |key| {
            let path = settings.text(key).map(PathBuf::from);
            path.ok_or(TlsError::Missing(key))
        };
        Ok(Some(CertificateFiles {
            certificate: path(CERTIFICATE)?,
            key: path(KEY)?,
            authorities: path(AUTHORITIES)?,
        }))
    }

    pub(super) fn read(&self) -> Result<PemFiles, TlsError> {
        let read = |path: &Path| read_text(path).map_err(|error| problem(path, &error));
        Ok(PemFiles {
            certificate: read(&self.certificate)?,
            key: read(&self.key)?,
            authorities: read(&self.authorities)?,
        })
    }
}

impl PemFiles {
    pub(super) fn parse(&self, files: &CertificateFiles) -> Result<Credentials, TlsError> {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes())
            .map_err(|error| problem(&files.key, &error))?;
        let mut authorities = RootCertStore::empty();
        for authority in certificates(&self.authorities, &files.authorities)? {
            let added = authorities.add(authority);
            added.map_err(|error| problem(&files.authorities, &error))?;
        }
        Ok(Credentials {
            chain: certificates(&self.certificate, &files.certificate)?,
            key,
            authorities: Arc::new(authorities),
        })
    }
}

fn certificates(pem: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let found = found.map_err(|error| problem(path, &error))?;
    if found.is_empty() {
        return Err(problem(path, &"it contains no certificate"));
    }
    Ok(found)
}

fn problem(path: &Path, problem: &dyn std::fmt::Display) -> TlsError {
    TlsError::File {
        path: path.display().to_string(),
        problem: problem.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_found_after_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n";
        let files = CertificateFiles {
            certificate: file.path().to_owned(),
            key: file.path().to_owned(),
            authorities: file.path().to_owned(),
        };
        let utf_16: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [pem.as_bytes(), utf_16.as_slice()] {
            std::fs::write(file.path(), bytes).unwrap();
            let found = certificates(&files.read().unwrap().authorities, file.path());
            assert_eq!(found.unwrap().len(), 1);
        }
    }
}
