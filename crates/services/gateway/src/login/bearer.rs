//! Checks bearer tokens: issuer, audience, and signing keys.

use std::collections::BTreeMap;

use strom_metadata::Image;
use strom_proto::v1::node_problem::Kind;
use strom_security::oauth_bearer::{Token, TokenError, TokenVerifier};

use super::token_keys::{TokenKeys, URL as KEYS_URL};
use super::token_principals::TokenPrincipals;
use super::{SaslError, jaas_users};
use crate::listener_settings::ListenerSettings;
use crate::unsafe_settings::UnsafeSetting;

/// The options of this login module configure the connection to the issuer.
const MODULE: &str = "OAuthBearerLoginModule";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const UNVERIFIED_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const UNVERIFIED_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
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
    /// Those that do not depend on the metadata.
    unsafe_settings: Vec<UnsafeSetting>,
}

impl Bearer {
    /// `settings` = the settings of the mechanism.
    pub(super) fn from_settings(settings: &ListenerSettings<'_>) -> Result<Self, SaslError> {
        let claim = |key, default: &str| settings.text(key).unwrap_or_else(|| default.to_owned());
        let required_claims = required_claims(settings)?;
        let mut unsafe_settings = unverified_claims(settings);
        unsafe_settings.extend(public_issuer(settings).filter(|_| required_claims.is_empty()));
        Ok(Bearer {
            verifier: TokenVerifier {
                issuer: settings.text(ISSUER),
                audience: settings.list(AUDIENCE),
                allows_unverified_audience: settings.bool(UNVERIFIED_AUDIENCE),
                skew_ms: settings.int("sasl.oauthbearer.clock.skew.seconds").max(0) * 1000,
                subject_claim: claim("sasl.oauthbearer.sub.claim.name", "sub"),
                scope_claim: claim("sasl.oauthbearer.scope.claim.name", "scope"),
                required_claims,
            },
            keys: TokenKeys::from_settings(settings, jaas_users::options(settings, MODULE))?,
            principals: TokenPrincipals::from_settings(settings),
            unsafe_settings,
        })
    }

    pub(super) fn unsafe_settings(&self, image: &Image) -> impl Iterator<Item = UnsafeSetting> {
        let unreserved = self.principals.unreserved_users(image);
        self.unsafe_settings.iter().cloned().chain(unreserved)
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

/// Kafka 4.4 does not start with these settings. Strom does, because its earlier releases did.
fn unverified_claims(settings: &ListenerSettings<'_>) -> Vec<UnsafeSetting> {
    let accepts = |accepted: &str, remedy: String| UnsafeSetting {
        kind: Kind::UnverifiedClaim,
        key: settings.name(KEYS_URL),
        problem: format!(
            "the listener {} accepts {accepted}, and Kafka 4.4 would not start",
            settings.listener()
        ),
        remedy,
    };
    let mut unverified = Vec::new();
    if settings.list(AUDIENCE).is_empty() && !settings.bool(UNVERIFIED_AUDIENCE) {
        let remedy = format!(
            "set {UNVERIFIED_AUDIENCE}=true to accept any audience, and {AUDIENCE} as soon as all tokens have one"
        );
        unverified.push(accepts("only tokens without an audience", remedy));
    }
    if settings.text(ISSUER).is_none() && !settings.bool(UNVERIFIED_ISSUER) {
        let remedy = format!("set {ISSUER}, or {UNVERIFIED_ISSUER}=true to accept any value");
        unverified.push(accepts("tokens of any issuer", remedy));
    }
    unverified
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

fn public_issuer(settings: &ListenerSettings<'_>) -> Option<UnsafeSetting> {
    let is_public = |address: String| PUBLIC_ISSUERS.iter().any(|issuer| address.contains(issuer));
    let key = [ISSUER, KEYS_URL]
        .into_iter()
        .find(|key| settings.text(key).is_some_and(is_public))?;
    Some(UnsafeSetting {
        kind: Kind::PublicIssuer,
        key: settings.name(key),
        problem: format!(
            "anyone can get a token from the identity provider of the listener {} and log in",
            settings.listener()
        ),
        remedy: format!("set {REQUIRED_CLAIMS}"),
    })
}
