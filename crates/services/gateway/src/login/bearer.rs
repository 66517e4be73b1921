//! Checks bearer tokens: issuer, audience, and signing keys.

use strom_security::oauth_bearer::{Token, TokenError, TokenVerifier};

use super::token_keys::TokenKeys;
use super::{SaslError, jaas_users};
use crate::listener_settings::ListenerSettings;

/// The options of this login module configure the connection to the issuer.
const MODULE: &str = "OAuthBearerLoginModule";

pub(super) struct Bearer {
    verifier: TokenVerifier,
    keys: TokenKeys,
}

impl Bearer {
    /// `settings` = the settings of the mechanism.
    pub(super) fn from_settings(settings: &ListenerSettings<'_>) -> Result<Self, SaslError> {
        let claim = |key, default: &str| settings.text(key).unwrap_or_else(|| default.to_owned());
        Ok(Bearer {
            verifier: TokenVerifier {
                issuer: settings.text("sasl.oauthbearer.expected.issuer"),
                audience: settings.list("sasl.oauthbearer.expected.audience"),
                skew_ms: settings.int("sasl.oauthbearer.clock.skew.seconds").max(0) * 1000,
                subject_claim: claim("sasl.oauthbearer.sub.claim.name", "sub"),
                scope_claim: claim("sasl.oauthbearer.scope.claim.name", "scope"),
            },
            keys: TokenKeys::from_settings(settings, jaas_users::options(settings, MODULE))?,
        })
    }

    pub(super) fn keys(&self) -> &TokenKeys {
        &self.keys
    }

    pub(super) fn verify(&self, token: &str, now_ms: i64) -> Result<Token, TokenError> {
        let keys = self.keys.current().ok_or(TokenError::UnknownKey)?;
        let verified = self.verifier.verify(token, &keys, now_ms);
        if verified == Err(TokenError::UnknownKey) {
            // The issuer may have a new key.
            self.keys.refresh_soon();
        }
        verified
    }
}
