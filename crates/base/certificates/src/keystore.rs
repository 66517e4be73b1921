//! Reads keys and certificates from keystores. The format (PEM, PKCS#12 or JKS) is detected from the content.

use std::borrow::Cow;

use p12_keystore::{CertificateBag, KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoOwned;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};

use strom_config::decode_text;

use crate::{elliptic_key, jks, pem};

const CERTIFICATE: &str = "CERTIFICATE";
/// Another format of old Java programs, which is not supported.
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// A private key with its certificate chain.
#[derive(Debug)]
pub struct KeyChain {
    pub key: PrivateKeyDer<'static>,
    pub certificates: Vec<CertificateDer<'static>>,
}

/// The first key of a keystore. `key_password` is the password of the key, if it differs from that of the keystore.
pub fn key_chain(
    store: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<KeyChain, String> {
    let mut found = match format_of(store)? {
        Format::Pem(text) => pem_key_chain(&text, key_password.or(password))?,
        Format::Jks => {
            let entries = jks::read(store, password)?;
            let (key, chain) = entries.keys.first().ok_or("it contains no private key")?;
            let password = key_password.or(password).ok_or("its key needs a password")?;
            KeyChain {
                key: pkcs8(jks::decrypt(key, password)?),
                certificates: chain.iter().map(|der| certificate(der)).collect(),
            }
        }
        Format::Pkcs12 => {
            let read = KeyStore::from_pkcs12(store, password.unwrap_or_default(), Pkcs12ImportPolicy::Strict);
            let read = read.map_err(|error| pkcs12_problem(&error))?;
            let (_, chain) = read.private_key_chain().ok_or("it contains no private key")?;
            let certificates = chain.certs().iter();
            KeyChain {
                key: pkcs8(chain.key().as_der().to_vec()),
                certificates: certificates.map(|one| certificate(one.as_der())).collect(),
            }
        }
    };
    let own = found.certificates.first().ok_or("it contains no certificate")?;
    if let PrivateKeyDer::Pkcs8(key) = &found.key
        && let Some(completed) = elliptic_key::completed(key.secret_pkcs8_der(), own)
    {
        found.key = pkcs8(completed);
    }
    Ok(found)
}

/// All certificates of a truststore.
pub fn authorities(store: &[u8], password: Option<&str>) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Vec<_> = match format_of(store)? {
        Format::Pem(text) => pem_certificates(pem::blocks(&text)?),
        Format::Jks => {
            let entries = jks::read(store, password)?;
            // As in Java, the certificate of a key is trusted, but not the authorities in its chain.
            let own = entries
                .keys
                .iter()
                .filter_map(|(_, chain)| chain.first().copied());
            entries
                .trusted
                .iter()
                .copied()
                .chain(own)
                .map(certificate)
                .collect()
        }
        Format::Pkcs12 => {
            let read = Pkcs12Archive::from_pkcs12(store, password.unwrap_or_default());
            let read = read.map_err(|error| pkcs12_problem(&error))?;
            // As above, the authorities in the chain of a key are not trusted.
            let is_trusted =
                |bag: &&CertificateBag| bag.trusted || bag.local_key_id.is_some() || read.keys.is_empty();
            let certificates = read.certs.iter().filter(is_trusted);
            certificates.map(|bag| certificate(bag.cert.as_der())).collect()
        }
    };
    if found.is_empty() {
        return Err("it contains no certificate".to_owned());
    }
    Ok(found)
}

enum Format<'a> {
    Pem(Cow<'a, str>),
    Jks,
    Pkcs12,
}

fn format_of(store: &[u8]) -> Result<Format<'_>, String> {
    let text = decode_text(store);
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    if pem::is_pem(&text) {
        return Ok(Format::Pem(text));
    }
    if store.starts_with(&JCEKS_MAGIC) {
        return Err(
            "JCEKS is not supported; convert it with keytool -importkeystore -deststoretype PKCS12"
                .to_owned(),
        );
    }
    Ok(if jks::is_jks(store) {
        Format::Jks
    } else {
        Format::Pkcs12
    })
}

fn pem_key_chain(text: &str, password: Option<&str>) -> Result<KeyChain, String> {
    let (certificates, others): (Vec<_>, Vec<_>) = pem::blocks(text)?
        .into_iter()
        .partition(|block| block.label == CERTIFICATE);
    let mut keys = others
        .into_iter()
        .filter(|block| block.label.ends_with("PRIVATE KEY"));
    let block = keys.next().ok_or("it contains no private key")?;
    let key = match block.label.as_str() {
        "RSA PRIVATE KEY" => PrivatePkcs1KeyDer::from(block.der).into(),
        "EC PRIVATE KEY" => PrivateSec1KeyDer::from(block.der).into(),
        "ENCRYPTED PRIVATE KEY" => {
            let password = password.ok_or("its key is encrypted, and ssl.key.password is not set")?;
            let encrypted = EncryptedPrivateKeyInfoOwned::try_from(block.der.as_slice());
            let encrypted = encrypted.map_err(|error| format!("its key cannot be decrypted: {error}"))?;
            let key = encrypted.decrypt(password);
            let key = key.map_err(|_| "ssl.key.password is wrong for its key")?;
            pkcs8(key.as_bytes().to_vec())
        }
        _ => pkcs8(block.der),
    };
    Ok(KeyChain {
        key,
        certificates: pem_certificates(certificates),
    })
}

fn pem_certificates(blocks: Vec<pem::Block>) -> Vec<CertificateDer<'static>> {
    let certificates = blocks.into_iter().filter(|block| block.label == CERTIFICATE);
    certificates
        .map(|block| CertificateDer::from(block.der))
        .collect()
}

fn certificate(der: &[u8]) -> CertificateDer<'static> {
    CertificateDer::from(der.to_vec())
}

fn pkcs8(der: Vec<u8>) -> PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(der).into()
}

fn pkcs12_problem(error: &p12_keystore::error::Error) -> String {
    format!("it is not PEM or JKS, and cannot be opened as PKCS#12 with its password ({error})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_keystore_is_called_empty() {
        assert_eq!(key_chain(b"\n", None, None).unwrap_err(), "it is empty");
    }
}
