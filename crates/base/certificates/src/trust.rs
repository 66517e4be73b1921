//! The trusted certificates of a client or server, and the decision whether to accept a peer.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use x509_parser::prelude::X509Version;

use crate::der::element;
use crate::path::{Algorithms, Certificate, Path, Purpose, Refusal, may_be_accepted};
use crate::unsupported;

#[derive(Clone, Debug)]
pub struct Trust {
    /// The certificates in the truststore.
    certificates: Vec<CertificateDer<'static>>,
    /// The subjects and keys of all these certificates.
    pub(crate) subjects: Arc<RootCertStore>,
    /// The certificates that can sign others. A trusted self-signed client certificate is not one of them. Otherwise
    /// that client could issue itself certificates with any name.
    pub(crate) authorities: Arc<RootCertStore>,
    pub(crate) provider: Arc<CryptoProvider>,
}

impl Trust {
    /// Certificates that cannot be parsed are left out, so that one of them does not make the whole truststore
    /// unusable. It is an error if none is left.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let store = |certificates: &mut dyn Iterator<Item = &CertificateDer<'static>>| {
            let mut store = RootCertStore::empty();
            store.add_parsable_certificates(certificates.cloned());
            Arc::new(store)
        };
        let may_sign =
            |der: &&CertificateDer<'_>| Certificate::parse(der).is_ok_and(|one| one.is_authority());
        let subjects = store(&mut certificates.iter());
        if subjects.is_empty() {
            return Err("it contains no certificate that can be read".to_owned());
        }
        Ok(Trust {
            subjects,
            authorities: store(&mut certificates.iter().filter(may_sign)),
            certificates,
            provider,
        })
    }

    /// The authorities that this machine trusts, or those in the file `SSL_CERT_FILE`.
    pub fn of_machine(provider: Arc<CryptoProvider>) -> Result<Self, String> {
        let found = rustls_native_certs::load_native_certs().certs;
        Self::new(found, provider).map_err(|_| "this machine trusts no authorities".to_owned())
    }

    pub(crate) fn algorithms(&self) -> Algorithms {
        self.provider.signature_verification_algorithms
    }

    /// `by_webpki` checks first. If it refuses a certificate that Java may accept, the path is checked again here.
    pub(crate) fn check(
        &self,
        peer: PeerCertificates<'_>,
        purpose: Purpose,
        by_webpki: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let PeerCertificates {
            certificate,
            intermediates,
            now,
        } = peer;
        // As in Java, a certificate in the truststore does not need an authority. Neither does its renewal.
        if self.certificates.contains(certificate) || has_name_and_key(&self.subjects, certificate) {
            return Ok(Certificate::parse(certificate)?.check_time(now)?);
        }
        let error = match by_webpki() {
            Err(error) => error,
            accepted => return accepted,
        };
        let path = Path {
            intermediates,
            anchors: &self.authorities.roots,
            algorithms: self.algorithms(),
            purpose,
            now,
        };
        let error = match may_be_accepted(&error) {
            true => match path.check(certificate) {
                Ok(()) => return Ok(()),
                Err(refusal) => refusal.into(),
            },
            false => error,
        };
        Err(self.explained(error, &peer))
    }

    /// Whether the key of an accepted certificate can sign certificates that are accepted too.
    pub fn can_sign(&self, certificate: &CertificateDer<'_>) -> bool {
        if has_name_and_key(&self.subjects, certificate) {
            return has_name_and_key(&self.authorities, certificate);
        }
        // It would be an intermediate authority, which needs version 3.
        Certificate::parse(certificate)
            .is_ok_and(|own| own.parsed.version() == X509Version::V3 && own.is_authority())
    }

    /// Adds the cause and a solution if the certificates show them.
    fn explained(&self, error: Error, peer: &PeerCertificates<'_>) -> Error {
        use CertificateError as E;
        let refusal = match &error {
            Error::InvalidCertificate(E::UnknownIssuer) => {
                let issuer = Certificate::parse(peer.certificate).ok();
                let issuer = issuer.and_then(|own| Some(element(own.parsed.issuer().as_raw())?.0.to_vec()));
                let mut trusted = self.subjects.roots.iter();
                let is_trusted = trusted.any(|one| Some(one.subject.as_ref()) == issuer.as_deref());
                is_trusted.then_some(Refusal::TrustedIsNoAuthority)
            }
            Error::InvalidCertificate(
                E::BadSignature
                | E::UnsupportedSignatureAlgorithmContext { .. }
                | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            ) => {
                let certificates = std::iter::once(peer.certificate).chain(peer.intermediates);
                unsupported::reason(certificates.map(|der| der.as_ref())).map(Refusal::Unsupported)
            }
            _ => None,
        };
        refusal.map_or(error, |refusal| E::Other(OtherError(Arc::new(refusal))).into())
    }
}

/// Whether the store has this certificate, or another one with the same name and key.
fn has_name_and_key(store: &RootCertStore, certificate: &CertificateDer<'_>) -> bool {
    let Ok(own) = Certificate::parse(certificate) else {
        return false;
    };
    let parts = (
        element(own.parsed.subject().as_raw()),
        element(own.parsed.public_key().raw),
    );
    let (Some((name, _)), Some((key, _))) = parts else {
        return false;
    };
    let mut trusted = store.roots.iter();
    trusted.any(|one| one.subject.as_ref() == name && one.subject_public_key_info.as_ref() == key)
}

/// The certificates that the peer presents, and the current time.
#[derive(Clone, Copy)]
pub(crate) struct PeerCertificates<'a> {
    pub certificate: &'a CertificateDer<'a>,
    pub intermediates: &'a [CertificateDer<'a>],
    pub now: UnixTime,
}
