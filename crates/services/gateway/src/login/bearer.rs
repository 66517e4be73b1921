//! Checks bearer tokens: issuer, audience, and signing keys.

use std::collections::BTreeMap;

use strom_security::oauth_bearer::{Token, TokenError, TokenVerifier};
use tracing::warn;

use super::token_keys::TokenKeys;
use super::token_principals::TokenPrincipals;
use super::{SaslError, jaas_users};
use crate::listener_settings::ListenerSettings;

/// The options of this login module configure the connection to the issuer.
const MODULE: &str = "OAuthBearerLoginModule";
const REQUIRED_CLAIMS: &str = "strom.oauthbearer.required.claims";
/// Parts of the addresses of issuers at which anyone can get a token for any audience.
const PUBLIC_ISSUERS: [&str; 4] = [
    "accounts.google.com",
    "www.googleapis.com/oauth2/",
    "token.actions.githubusercontent.com",
    "://gitlab.com",
];

pub(super) struct Bearer {
    verifier: TokenVerifier,
    keys: TokenKeys,
    pub(super) principals: TokenPrincipals,
}

impl Bearer {
    /// `settings` = the settings of the mechanism.
    pub(super) fn from_settings(settings: &ListenerSettings<'_>) -> Result<Self, SaslError> {
        let claim = |key, default: &str| settings.text(key).unwrap_or_else(|| default.to_owned());
        let required_claims = required_claims(settings)?;
        if required_claims.is_empty() && has_public_issuer(settings) {
            warn!(
                listener = settings.listener(),
                "anyone can get a token from this identity provider and log in; set {REQUIRED_CLAIMS}"
            );
        }
        Ok(Bearer {
            verifier: TokenVerifier {
                issuer: settings.text("sasl.oauthbearer.expected.issuer"),
                audience: settings.list("sasl.oauthbearer.expected.audience"),
                skew_ms: settings.int("sasl.oauthbearer.clock.skew.seconds").max(0) * 1000,
                subject_claim: claim("sasl.oauthbearer.sub.claim.name", "sub"),
                scope_claim: claim("sasl.oauthbearer.scope.claim.name", "scope"),
                required_claims,
            },
            keys: TokenKeys::from_settings(settings, jaas_users::options(settings, MODULE))?,
            principals: TokenPrincipals::from_settings(settings),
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

fn required_claims(settings: &ListenerSettings<'_>) -> Result<BTreeMap<String, Vec<String>>, SaslError> {
    let mut claims: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for claim in settings.list(REQUIRED_CLAIMS) {
        let pair = claim
            .split_once('=')
            .map(|(name, value)| (name.trim(), value.trim()));
        let pair = pair.filter(|(name, value)| !name.is_empty() && !value.is_empty());
        let (name, value) = pair.ok_or_else(|| SaslError::RequiredClaim(claim.clone()))?;
        claims.entry(name.to_owned()).or_default().push(value.to_owned());
    }
    Ok(claims)
}

fn has_public_issuer(settings: &ListenerSettings<'_>) -> bool {
    [
        "sasl.oauthbearer.expected.issuer",
        "sasl.oauthbearer.jwks.endpoint.url",
    ]
    .into_iter()
    .filter_map(|key| settings.text(key))
    .any(|address| PUBLIC_ISSUERS.iter().any(|issuer| address.contains(issuer)))
}
