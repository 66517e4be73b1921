//! SASL/OAUTHBEARER (RFC 7628): clients authenticate with a token that an identity provider has signed.
//!
//! Without a matching key, no token is valid.

mod code_challenge;
mod keys;
mod message;
mod token;

use thiserror::Error;

pub use code_challenge::code_challenge;
pub use keys::{InvalidKeySet, KeySet};
pub use message::{ACKNOWLEDGEMENT, BearerMessage, INVALID_TOKEN, login_message};
pub use token::{Claims, Token, TokenVerifier};

/// Why a token is refused. The messages do not contain the token.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum TokenError {
    #[error("malformed token")]
    Malformed,
    #[error("the token's algorithm is not accepted")]
    Algorithm,
    /// The provider may have new keys, so the key set should be fetched again, but not for every token.
    #[error("no key matches the token")]
    UnknownKey,
    #[error("wrong signature")]
    Signature,
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    NotYetValid,
    #[error("the claim {0} is absent or of the wrong type")]
    Claim(String),
    #[error("the token is from another issuer")]
    Issuer,
    #[error("the token is for another audience")]
    Audience,
    #[error("the claim {0} does not have a required value")]
    RequiredClaim(String),
}
