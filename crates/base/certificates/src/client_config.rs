//! Builds a client's TLS configuration from Kafka's client properties (`ssl.*`).

use std::fs;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, RootCertStore};

use crate::keystore::{KeyChain, authorities, key_chain};
use crate::{ServerCheck, Trust, identity};

const INLINE_TRUSTED: &str = "ssl.truststore.certificates";
const INLINE_KEY: &str = "ssl.keystore.key";

/// `get` returns the value of a key. Errors name the file or key.
pub fn client_config<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<ClientConfig, String> {
    let provider = Arc::new(crate::crypto_provider());
    // An empty value disables the check in Kafka, and `none` does in librdkafka.
    let algorithm = get("ssl.endpoint.identification.algorithm");
    let is_unchecked =
        algorithm.is_some_and(|algorithm| algorithm.is_empty() || algorithm.eq_ignore_ascii_case("none"));
    let set = |key: &str| get(key).filter(|value| !value.is_empty());
    let check = ServerCheck::new(trust(&set, &provider)?, !is_unchecked);
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(check));
    Ok(match own(&set)? {
        None => config.with_no_client_auth(),
        Some((origin, own)) => {
            let identity = identity(own, &provider).map_err(|problem| format!("{origin}: {problem}"))?;
            config.with_client_cert_resolver(identity)
        }
    })
}

/// A configuration that trusts no server. reqwest needs one, even if all URLs use plain HTTP.
pub fn without_authorities() -> Result<ClientConfig, String> {
    let provider = Arc::new(crate::crypto_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    Ok(builder
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth())
}

/// The truststore of Kafka's or librdkafka's key, or else the authorities that this machine trusts.
fn trust<'a>(
    set: &impl Fn(&str) -> Option<&'a str>,
    provider: &Arc<CryptoProvider>,
) -> Result<Trust, String> {
    let file = set("ssl.truststore.location").or_else(|| set("ssl.ca.location"));
    let (origin, store) = match (set(INLINE_TRUSTED), file) {
        (Some(pem), _) => (INLINE_TRUSTED, pem.as_bytes().to_vec()),
        (None, Some(path)) => (path, read(path)?),
        (None, None) => {
            let trust = Trust::of_machine(provider.clone());
            return trust.map_err(|problem| format!("{problem}; set ssl.truststore.location"));
        }
    };
    authorities(&store, set("ssl.truststore.password"))
        .and_then(|trusted| Trust::new(trusted, provider.clone()))
        .map_err(|problem| format!("{origin}: {problem}"))
}

/// The client's key and certificates if they are configured, and the file or key that they come from.
fn own<'a>(set: &impl Fn(&str) -> Option<&'a str>) -> Result<Option<(&'a str, KeyChain)>, String> {
    let inline = set(INLINE_KEY).zip(set("ssl.keystore.certificate.chain"));
    let (origin, store) = match (inline, set("ssl.keystore.location")) {
        (Some((key, chain)), _) => (INLINE_KEY, format!("{key}\n{chain}").into_bytes()),
        (None, Some(path)) => (path, read(path)?),
        (None, None) => return Ok(None),
    };
    let own = key_chain(&store, set("ssl.keystore.password"), set("ssl.key.password"));
    Ok(Some((
        origin,
        own.map_err(|problem| format!("{origin}: {problem}"))?,
    )))
}

fn read(path: &str) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| format!("{path}: {error}"))
}
