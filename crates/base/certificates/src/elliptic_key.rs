//! Adds the public key to elliptic curve keys. Java stores them without it, but `ring` requires it. It is in the
//! certificate.

use x509_parser::prelude::{FromDer, X509Certificate};

use crate::der::{element, tagged};

/// id-ecPublicKey (RFC 5480), which is at the start of the algorithm.
const ELLIPTIC: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01";
const SEQUENCE: u8 = 0x30;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
/// The tag of the public key in an `ECPrivateKey` (RFC 5915).
const PUBLIC_KEY: u8 = 0xa1;

/// The PKCS#8 key with its public key added. `None` if it has one already, or if it is not an elliptic curve key.
pub(crate) fn completed(key: &[u8], certificate: &[u8]) -> Option<Vec<u8>> {
    let (info, _) = element(key)?;
    let (_version, rest) = element(info)?;
    let (algorithm, rest) = element(rest)?;
    if !algorithm.starts_with(ELLIPTIC) {
        return None;
    }
    let (private, _) = element(rest)?;
    let (private, _) = element(private)?;
    let (_version, rest) = element(private)?;
    let (number, mut others) = element(rest)?;
    while let Some(tag) = others.first() {
        if *tag == PUBLIC_KEY {
            return None;
        }
        (_, others) = element(others)?;
    }
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let point = tagged(
        BIT_STRING,
        &[&[0], &certificate.public_key().subject_public_key.data],
    );
    let number = tagged(OCTET_STRING, &[number]);
    let private = tagged(
        SEQUENCE,
        &[b"\x02\x01\x01", &number, &tagged(PUBLIC_KEY, &[&point])],
    );
    let algorithm = tagged(SEQUENCE, &[algorithm]);
    let private = tagged(OCTET_STRING, &[&private]);
    Some(tagged(SEQUENCE, &[b"\x02\x01\x00", &algorithm, &private]))
}
