//! What a client logs in with: a name and password, or a token.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use strom_security::scram::ScramMechanism;

/// How a password is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PasswordMechanism {
    Plain,
    Scram(ScramMechanism),
}

#[derive(Clone)]
pub(crate) enum SaslCredentials {
    Password(Password),
    /// For the mechanism OAUTHBEARER.
    Token(BearerToken),
}

#[derive(Clone)]
pub(crate) struct Password {
    pub(crate) mechanism: PasswordMechanism,
    pub(crate) username: String,
    pub(crate) password: String,
}

impl fmt::Debug for SaslCredentials {
    /// Without the password or token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SaslCredentials::Password(login) => f.debug_tuple("Password").field(&login.username).finish(),
            SaslCredentials::Token(token) => token.fmt(f),
        }
    }
}

/// A token of an identity provider. All clones share it, so that open clients use a renewed token for their next
/// connections.
#[derive(Clone)]
pub struct BearerToken(Arc<RwLock<Arc<str>>>);

impl BearerToken {
    pub fn new(token: &str) -> Self {
        BearerToken(Arc::new(RwLock::new(token.into())))
    }

    pub fn replace(&self, token: &str) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = token.into();
    }

    pub(crate) fn current(&self) -> Arc<str> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl fmt::Debug for BearerToken {
    /// Without the token, which is as good as a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BearerToken")
    }
}
