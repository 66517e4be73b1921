//! The public keys of token issuers, as a JSON Web Key Set (RFC 7517).

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;
use thiserror::Error;

use super::TokenError;

const TEXT_BYTES_MAX: usize = 1024 * 1024;
/// Limits the work for a token without a key id, which is checked with all keys.
const KEYS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub struct KeySet(Vec<Key>);

#[derive(Clone)]
struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    public: PublicKey,
}

#[derive(Clone)]
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// The accepted algorithms. `none` and symmetric algorithms must not be added: anybody could sign with the public key
/// as the shared secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    EdDsa,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum InvalidKeySet {
    #[error("not a JSON Web Key Set: {{\"keys\":[…]}}")]
    Malformed,
    #[error(
        "invalid JSON at line {line} column {column}; it cannot have comments, code fences or trailing commas"
    )]
    Syntax { line: usize, column: usize },
    #[error("more than {KEYS_MAX} keys")]
    TooManyKeys,
    #[error("the key set has no RSA, P-256, P-384 or Ed25519 key for signatures")]
    NoKey,
}

impl KeySet {
    /// Parses a key set. Ignores keys for other purposes. It is an error if none is left.
    pub fn parse(text: &str) -> Result<Self, InvalidKeySet> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(InvalidKeySet::Malformed);
        }
        let set: Value = serde_json::from_str(text).map_err(|error| match error.is_syntax() {
            true => InvalidKeySet::Syntax {
                line: error.line(),
                column: error.column(),
            },
            false => InvalidKeySet::Malformed,
        })?;
        let keys = set
            .get("keys")
            .and_then(Value::as_array)
            .ok_or(InvalidKeySet::Malformed)?;
        if keys.len() > KEYS_MAX {
            return Err(InvalidKeySet::TooManyKeys);
        }
        let keys: Vec<Key> = keys.iter().filter_map(Key::from_json).collect();
        if keys.is_empty() {
            return Err(InvalidKeySet::NoKey);
        }
        Ok(KeySet(keys))
    }

    pub(super) fn verify(
        &self,
        algorithm: Algorithm,
        key_id: Option<&str>,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), TokenError> {
        let fits = |key: &&Key| {
            (key_id.is_none() || key.id.as_deref() == key_id)
                && key.algorithm.is_none_or(|only| only == algorithm)
                && key.public.is_for(algorithm)
        };
        let mut fitting = self.0.iter().filter(fits).peekable();
        if fitting.peek().is_none() {
            return Err(TokenError::UnknownKey);
        }
        if fitting.any(|key| key.public.verifies(algorithm, signed, signature)) {
            Ok(())
        } else {
            Err(TokenError::Signature)
        }
    }
}

impl Key {
    fn from_json(json: &Value) -> Option<Self> {
        let text = |name: &str| json.get(name).and_then(Value::as_str);
        if text("use").is_some_and(|usage| usage != "sig") {
            return None;
        }
        let algorithm = match text("alg") {
            Some(name) => Some(Algorithm::from_name(name)?),
            None => None,
        };
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(text(name)?).ok();
        let point = |length: usize| {
            let (x, y) = (bytes("x")?, bytes("y")?);
            // 4 marks an uncompressed point.
            (x.len() == length && y.len() == length).then(|| [&[4], &x[..], &y[..]].concat())
        };
        let public = match (text("kty")?, text("crv")) {
            ("RSA", _) => PublicKey::Rsa(RsaPublicKeyComponents {
                n: without_leading_zeros(&bytes("n")?),
                e: without_leading_zeros(&bytes("e")?),
            }),
            ("EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes("x")?),
            _ => return None,
        };
        Some(Key {
            id: text("kid").map(str::to_owned),
            algorithm,
            public,
        })
    }
}

fn without_leading_zeros(number: &[u8]) -> Vec<u8> {
    number.iter().copied().skip_while(|byte| *byte == 0).collect()
}

impl Algorithm {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Algorithm::Rs256,
            "RS384" => Algorithm::Rs384,
            "RS512" => Algorithm::Rs512,
            "PS256" => Algorithm::Ps256,
            "PS384" => Algorithm::Ps384,
            "PS512" => Algorithm::Ps512,
            "ES256" => Algorithm::Es256,
            "ES384" => Algorithm::Es384,
            "EdDSA" => Algorithm::EdDsa,
            _ => return None,
        })
    }

    fn rsa(self) -> Option<&'static RsaParameters> {
        match self {
            Algorithm::Rs256 => Some(&signature::RSA_PKCS1_2048_8192_SHA256),
            Algorithm::Rs384 => Some(&signature::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::Rs512 => Some(&signature::RSA_PKCS1_2048_8192_SHA512),
            Algorithm::Ps256 => Some(&signature::RSA_PSS_2048_8192_SHA256),
            Algorithm::Ps384 => Some(&signature::RSA_PSS_2048_8192_SHA384),
            Algorithm::Ps512 => Some(&signature::RSA_PSS_2048_8192_SHA512),
            Algorithm::Es256 | Algorithm::Es384 | Algorithm::EdDsa => None,
        }
    }
}

impl PublicKey {
    fn is_for(&self, algorithm: Algorithm) -> bool {
        match self {
            PublicKey::Rsa(_) => algorithm.rsa().is_some(),
            PublicKey::P256(_) => algorithm == Algorithm::Es256,
            PublicKey::P384(_) => algorithm == Algorithm::Es384,
            PublicKey::Ed25519(_) => algorithm == Algorithm::EdDsa,
        }
    }

    fn verifies(&self, algorithm: Algorithm, signed: &[u8], signature: &[u8]) -> bool {
        let verified =
            match self {
                PublicKey::Rsa(key) => {
                    let Some(parameters) = algorithm.rsa() else {
                        return false;
                    };
                    key.verify(parameters, signed, signature)
                }
                PublicKey::P256(point) => UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point)
                    .verify(signed, signature),
                PublicKey::P384(point) => UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point)
                    .verify(signed, signature),
                PublicKey::Ed25519(key) => {
                    UnparsedPublicKey::new(&signature::ED25519, key).verify(signed, signature)
                }
            };
        verified.is_ok()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Key");
        shown
            .field("id", &self.id)
            .field("algorithm", &self.algorithm)
            .finish_non_exhaustive()
    }
}
