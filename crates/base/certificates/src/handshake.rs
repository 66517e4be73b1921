//! Verifies handshake signatures, also for certificates that webpki does not accept.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved};
use webpki::RawPublicKeyEntity;

use crate::path::{Algorithms, Certificate, may_be_accepted};

pub(crate) type Signature = Result<HandshakeSignatureValid, Error>;

pub(crate) fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &Algorithms,
) -> Signature {
    match verify_tls13_signature(message, certificate, signature, algorithms) {
        Err(error) if may_be_accepted(&error) => {
            let certificate = Certificate::parse(certificate)?;
            let key = SubjectPublicKeyInfoDer::from(certificate.parsed.public_key().raw);
            verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
        }
        result => result,
    }
}

pub(crate) fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &Algorithms,
) -> Signature {
    match verify_tls12_signature(message, certificate, signature, algorithms) {
        Err(error) if may_be_accepted(&error) => {
            let certificate = Certificate::parse(certificate)?;
            let key = SubjectPublicKeyInfoDer::from(certificate.parsed.public_key().raw);
            let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
            let mut schemes = algorithms.mapping.iter();
            let (_, fitting) = schemes
                .find(|(scheme, _)| *scheme == signature.scheme)
                .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
            let is_right = |one: &&dyn rustls::pki_types::SignatureVerificationAlgorithm| {
                key.verify_signature(*one, message, signature.signature()).is_ok()
            };
            match fitting.iter().any(is_right) {
                true => Ok(HandshakeSignatureValid::assertion()),
                false => Err(CertificateError::BadSignature.into()),
            }
        }
        result => result,
    }
}
