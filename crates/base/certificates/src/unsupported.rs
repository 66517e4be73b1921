//! Explains why a certificate that Java accepts is refused here, and what to use instead.

use x509_parser::oid_registry::Oid;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::PublicKey;

const RSA_BITS_MIN: usize = 2048;
/// secp521r1 (RFC 5480).
const P521: &str = "1.3.132.0.35";
/// Signatures with MD5 or SHA-1: md5WithRSAEncryption, sha1WithRSAEncryption, ecdsa-with-SHA1, dsa-with-SHA1.
const BROKEN_HASHES: [&str; 4] = [
    "1.2.840.113549.1.1.4",
    "1.2.840.113549.1.1.5",
    "1.2.840.10045.4.1",
    "1.2.840.10040.4.3",
];
/// ecdsa-with-SHA512, which authorities with a key on P-521 use.
const ECDSA_SHA512: &str = "1.2.840.10045.4.3.4";

/// The reason for the first unsupported certificate.
pub(crate) fn reason<'a>(certificates: impl IntoIterator<Item = &'a [u8]>) -> Option<&'static str> {
    certificates.into_iter().find_map(|der| {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        of_key(&certificate).or_else(|| of_signature(&certificate.signature_algorithm.algorithm))
    })
}

fn of_key(certificate: &X509Certificate<'_>) -> Option<&'static str> {
    let key = certificate.public_key();
    let curve = key
        .algorithm
        .parameters
        .as_ref()
        .and_then(|curve| curve.as_oid().ok());
    if curve.is_some_and(|curve| curve.to_id_string() == P521) {
        return Some("a key is on the curve P-521, which Strom does not support: use P-256, P-384 or RSA");
    }
    match key.parsed().ok()? {
        PublicKey::RSA(key) if key.key_size() < RSA_BITS_MIN => {
            Some("an RSA key is shorter than 2048 bits: use a longer one")
        }
        PublicKey::DSA(_) => Some("a key is for DSA, which TLS no longer supports: use RSA, P-256 or P-384"),
        _ => None,
    }
}

fn of_signature(algorithm: &Oid<'_>) -> Option<&'static str> {
    let algorithm = algorithm.to_id_string();
    if BROKEN_HASHES.contains(&algorithm.as_str()) {
        return Some("a certificate is signed with MD5 or SHA-1: sign it again with SHA-256");
    }
    (algorithm == ECDSA_SHA512).then_some(
        "a certificate is signed with ecdsa-with-SHA512, usually by a key on the curve P-521, which Strom does not support: \
         use an authority with a P-256, P-384 or RSA key",
    )
}
