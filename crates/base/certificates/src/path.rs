//! Validates certificate paths that Java accepts and webpki does not, by RFC 5280, section 6.
//!
//! These have a certificate of version 1, end with an authority's certificate, or have critical policies. Everything
//! that webpki checks is checked here as well. Name constraints are not supported, so paths with name constraints are
//! refused.

use std::io;
use std::sync::Arc;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, Error, OtherError};
use thiserror::Error as ThisError;
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::der::element;

pub(crate) type Algorithms = WebPkiSupportedAlgorithms;

/// Number of authorities between a certificate and a trusted one, as in webpki.
const INTERMEDIATES_MAX: usize = 6;
/// Number of signatures that are verified for one path.
const SIGNATURES_MAX: usize = 50;
/// keyUsage, subjectAltName, basicConstraints, certificatePolicies and extKeyUsage. No policy is required, so all are
/// accepted.
const SUPPORTED_EXTENSIONS: [&str; 5] = ["2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.32", "2.5.29.37"];
const NAME_CONSTRAINTS: &str = "2.5.29.30";

/// Whether a client or a server presents the certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    Client,
    Server,
}

/// Why a certificate path is refused.
#[derive(Clone, PartialEq, Eq, Debug, ThisError)]
pub enum Refusal {
    #[error("the certificate cannot be read")]
    Malformed,
    #[error("the certificate is not valid yet")]
    NotYetValid,
    #[error("the certificate has expired")]
    Expired,
    #[error("no trusted authority has signed the certificate")]
    UnknownIssuer,
    #[error("a signature in the certificate's path is invalid")]
    Signature,
    #[error("a certificate in the path has the critical extension {0}, which Strom does not support")]
    Extension(String),
    #[error(
        "the certificate must not be used for this purpose: see its extensions keyUsage and extendedKeyUsage"
    )]
    Usage,
    #[error("a certificate in the path is not an authority's, but has signed another certificate")]
    NoAuthority,
    #[error(
        "the certificate's issuer is in the truststore, but is not an authority: it needs the extension basicConstraints with \
         CA:TRUE, and keyCertSign if it has the extension keyUsage"
    )]
    TrustedIsNoAuthority,
    #[error(
        "an authority has name constraints, which Strom only supports for X.509 version 3 certificates that are not an \
         authority's: issue the certificate again with an -extfile"
    )]
    NameConstraints,
    #[error("{0}")]
    Unsupported(&'static str),
}

impl Refusal {
    /// The refusal in a rustls error, whose own message only has its debug format.
    pub fn of(error: &Error) -> Option<&Self> {
        match error {
            Error::InvalidCertificate(CertificateError::Other(reason)) => reason.0.downcast_ref(),
            _ => None,
        }
    }

    /// The refusal that made a handshake fail.
    pub fn of_handshake(error: &io::Error) -> Option<&Self> {
        Self::of(error.get_ref()?.downcast_ref()?)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Error::InvalidCertificate(match refusal {
            Refusal::Malformed => CertificateError::BadEncoding,
            Refusal::NotYetValid => CertificateError::NotValidYet,
            Refusal::Expired => CertificateError::Expired,
            Refusal::UnknownIssuer => CertificateError::UnknownIssuer,
            Refusal::Signature => CertificateError::BadSignature,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}

/// Whether webpki refused a certificate that Java may accept.
pub(crate) fn may_be_accepted(error: &Error) -> bool {
    let Error::InvalidCertificate(error) = error else {
        return false;
    };
    match error {
        CertificateError::UnhandledCriticalExtension => true,
        CertificateError::Other(reason) => matches!(
            reason.0.downcast_ref(),
            Some(
                webpki::Error::CaUsedAsEndEntity
                    | webpki::Error::UnsupportedCertVersion
                    | webpki::Error::UnsupportedCriticalExtension
            )
        ),
        _ => false,
    }
}

pub(crate) struct Path<'a> {
    pub intermediates: &'a [CertificateDer<'a>],
    pub anchors: &'a [TrustAnchor<'a>],
    pub algorithms: Algorithms,
    pub purpose: Purpose,
    pub now: UnixTime,
}

impl Path<'_> {
    pub(crate) fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Refusal> {
        let own = Certificate::parse(certificate)?;
        own.check_time(self.now)?;
        own.check_extensions()?;
        own.check_use(self.purpose)?;
        let mut signatures = SIGNATURES_MAX;
        self.check_issuer(&own, 0, &mut signatures)
    }

    /// `below` is the number of authorities between this certificate and the end of the path.
    fn check_issuer(
        &self,
        certificate: &Certificate<'_>,
        below: usize,
        signatures: &mut usize,
    ) -> Result<(), Refusal> {
        let issuer = certificate.parsed.issuer().as_raw();
        let (name, _) = element(issuer).ok_or(Refusal::Malformed)?;
        let mut refusal = Refusal::UnknownIssuer;
        for anchor in self
            .anchors
            .iter()
            .filter(|anchor| anchor.subject.as_ref() == name)
        {
            match certificate.check_signature(&webpki::spki_for_anchor(anchor), self.algorithms, signatures) {
                Ok(()) if anchor.name_constraints.is_some() => refusal = Refusal::NameConstraints,
                Ok(()) => return Ok(()),
                Err(other) => refusal = other,
            }
        }
        if below == INTERMEDIATES_MAX {
            return Err(refusal);
        }
        for der in self.intermediates {
            let Ok(authority) = Certificate::parse(der) else {
                continue;
            };
            if authority.parsed.subject().as_raw() != issuer {
                continue;
            }
            let key = SubjectPublicKeyInfoDer::from(authority.parsed.public_key().raw);
            let checked = certificate
                .check_signature(&key, self.algorithms, signatures)
                .and_then(|()| authority.check_authority(below, self))
                .and_then(|()| self.check_issuer(&authority, below + 1, signatures));
            match checked {
                Ok(()) => return Ok(()),
                Err(Refusal::UnknownIssuer) => {}
                Err(other) => refusal = other,
            }
        }
        Err(refusal)
    }
}

pub(crate) struct Certificate<'a> {
    pub parsed: X509Certificate<'a>,
    /// The issuer's signature algorithm.
    algorithm: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Result<Self, Refusal> {
        let parts = |der: &'a [u8]| {
            let (fields, _) = element(der)?;
            let (_signed, rest) = element(fields)?;
            Some(element(rest)?.0)
        };
        let algorithm = parts(der).ok_or(Refusal::Malformed)?;
        match X509Certificate::from_der(der) {
            Ok(([], parsed)) if parsed.tbs_certificate.signature == parsed.signature_algorithm => {
                Ok(Certificate { parsed, algorithm })
            }
            _ => Err(Refusal::Malformed),
        }
    }

    pub(crate) fn check_time(&self, now: UnixTime) -> Result<(), Refusal> {
        let now = i64::try_from(now.as_secs()).map_err(|_| Refusal::Expired)?;
        let validity = self.parsed.validity();
        if now < validity.not_before.timestamp() {
            return Err(Refusal::NotYetValid);
        }
        if now > validity.not_after.timestamp() {
            return Err(Refusal::Expired);
        }
        Ok(())
    }

    fn check_extensions(&self) -> Result<(), Refusal> {
        // Fails if an extension occurs twice.
        self.parsed.extensions_map().map_err(|_| Refusal::Malformed)?;
        for extension in self.parsed.extensions() {
            let id = extension.oid.to_id_string();
            if id == NAME_CONSTRAINTS {
                return Err(Refusal::NameConstraints);
            }
            if extension.critical && !SUPPORTED_EXTENSIONS.contains(&id.as_str()) {
                return Err(Refusal::Extension(id));
            }
        }
        Ok(())
    }

    fn check_use(&self, purpose: Purpose) -> Result<(), Refusal> {
        let usage = self.parsed.key_usage().map_err(|_| Refusal::Malformed)?;
        if usage.is_some_and(|usage| !usage.value.digital_signature()) {
            return Err(Refusal::Usage);
        }
        self.check_purpose(purpose)
    }

    fn check_purpose(&self, purpose: Purpose) -> Result<(), Refusal> {
        let named = self.parsed.extended_key_usage().map_err(|_| Refusal::Malformed)?;
        let allows = named.is_none_or(|named| {
            named.value.any
                || match purpose {
                    Purpose::Client => named.value.client_auth,
                    Purpose::Server => named.value.server_auth,
                }
        });
        allows.then_some(()).ok_or(Refusal::Usage)
    }

    /// Whether it can sign other certificates if it is trusted. As in Java, certificates before version 3 always can.
    pub(crate) fn is_authority(&self) -> bool {
        let is_marked = || {
            let constraints = self.parsed.basic_constraints().ok().flatten();
            constraints.is_some_and(|constraints| constraints.value.ca)
        };
        self.may_sign() && (self.parsed.version() != X509Version::V3 || is_marked())
    }

    fn may_sign(&self) -> bool {
        let usage = self.parsed.key_usage();
        usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
    }

    /// `below` is the number of authorities between this one and the end of the path.
    fn check_authority(&self, below: usize, path: &Path<'_>) -> Result<(), Refusal> {
        self.check_time(path.now)?;
        self.check_extensions()?;
        self.check_purpose(path.purpose)?;
        let constraints = self.parsed.basic_constraints().map_err(|_| Refusal::Malformed)?;
        let constraints = constraints.filter(|constraints| constraints.value.ca);
        let constraints = constraints.ok_or(Refusal::NoAuthority)?;
        let longest = constraints.value.path_len_constraint;
        let is_short =
            longest.is_none_or(|longest| usize::try_from(longest).is_ok_and(|longest| below <= longest));
        let has_version = self.parsed.version() == X509Version::V3;
        (is_short && self.may_sign() && has_version)
            .then_some(())
            .ok_or(Refusal::NoAuthority)
    }

    fn check_signature(
        &self,
        key: &SubjectPublicKeyInfoDer<'_>,
        algorithms: Algorithms,
        signatures: &mut usize,
    ) -> Result<(), Refusal> {
        *signatures = signatures.checked_sub(1).ok_or(Refusal::UnknownIssuer)?;
        let signature = &self.parsed.signature_value;
        if signature.unused_bits != 0 {
            return Err(Refusal::Malformed);
        }
        let key = RawPublicKeyEntity::try_from(key).map_err(|_| Refusal::Malformed)?;
        let all = algorithms.all.iter();
        let mut fitting = all.filter(|one| one.signature_alg_id().as_ref() == self.algorithm);
        let signed = self.parsed.tbs_certificate.as_ref();
        fitting
            .any(|one| key.verify_signature(*one, signed, &signature.data).is_ok())
            .then_some(())
            .ok_or(Refusal::Signature)
    }
}
