//! The key and certificates that a client or server presents.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::keystore::KeyChain;
use crate::unsupported;

/// Also accepts certificates that rustls would not present, such as those of X.509 version 1. The peer decides about
/// them.
pub fn identity(own: KeyChain, provider: &CryptoProvider) -> Result<Arc<SingleCertAndKey>, String> {
    let first = own.certificates.first().ok_or("it contains no certificate")?;
    let (_, certificate) = X509Certificate::from_der(first)
        .map_err(|error| format!("its certificate cannot be read: {error}"))?;
    let key = provider.key_provider.load_private_key(own.key);
    let key = key.map_err(|error| {
        unsupported::reason([first.as_ref()]).map_or_else(|| error.to_string(), str::to_owned)
    })?;
    let public = key.public_key();
    if public.is_some_and(|public| public.as_ref() != certificate.public_key().raw) {
        return Err("its private key does not match its certificate".to_owned());
    }
    Ok(Arc::new(CertifiedKey::new(own.certificates, key).into()))
}
