//! The SASL settings of one listener, checked when the node starts.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;
use strom_metadata::Image;
use strom_security::delegation_token::TokenSecret;
use strom_security::jaas::JaasError;
use strom_security::oauth_bearer::{Token, TokenError};
use strom_security::plain::PlainUsers;
use strom_security::scram::{ScramCredential, ScramMechanism};
use strom_security::{Principal, SASL_MESSAGE_BYTES_MAX};
use strom_tasks::Shutdown;
use thiserror::Error;

use super::bearer::Bearer;
use super::exchange::Exchange;
use super::jaas_users::{self, Users};
use crate::listener_settings::ListenerSettings;
use crate::unsafe_settings::UnsafeSetting;

const PLAIN: &str = "PLAIN";
const OAUTHBEARER: &str = "OAUTHBEARER";
/// Size of the request around a SASL message.
const REQUEST_BYTES: usize = 1024;
/// Number of delegation tokens whose credentials are cached.
const TOKENS_MAX: usize = 1000;

#[derive(Debug, Error)]
pub enum SaslError {
    #[error(
        "the listener {listener}: sasl.enabled.mechanisms: {name:?} is not supported; use PLAIN, SCRAM-SHA-256, \
         SCRAM-SHA-512 or OAUTHBEARER"
    )]
    Mechanism { listener: String, name: String },
    #[error(
        "the listener {listener} offers PLAIN but has no users: add them to \
         listener.name.{}.plain.sasl.jaas.config", .listener.to_ascii_lowercase()
    )]
    NoUsers { listener: String },
    #[error("{key}: {source}")]
    Jaas { key: String, source: JaasError },
    #[error("strom.jaas.file: cannot read {path}: {source}")]
    JaasFile { path: String, source: std::io::Error },
    #[error(
        "the listener {listener} offers OAUTHBEARER: set sasl.oauthbearer.jwks.endpoint.url, without which no token \
         can be checked"
    )]
    NoTokenKeys { listener: String },
    #[error("sasl.oauthbearer.jwks.endpoint.url: {url}: {problem}")]
    TokenKeys { url: String, problem: String },
    #[error("strom.oauthbearer.required.claims: expected NAME=VALUE, such as hd=example.com, but got {0:?}")]
    RequiredClaim(String),
}

/// The mechanisms of one listener, with their users and keys.
pub(crate) struct Sasl {
    mechanisms: Vec<(&'static str, Mechanism)>,
    plain_users: PlainUsers,
    scram_users: BTreeMap<(ScramMechanism, String), ScramCredential>,
    bearer: Option<Arc<Bearer>>,
    token_secret: Option<TokenSecret>,
    token_credentials: Mutex<HashMap<(ScramMechanism, String), ScramCredential>>,
    /// Salts for unknown users are derived from this, or from the cluster id if there is no secret.
    decoy_secret: Option<String>,
    /// How long a login is valid, by mechanism, if it expires.
    sessions: BTreeMap<&'static str, Duration>,
    failure_delay: Duration,
    message_bytes_max: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    Bearer,
}

impl Mechanism {
    fn named(name: &str) -> Option<(&'static str, Self)> {
        match name {
            PLAIN => Some((PLAIN, Mechanism::Plain)),
            OAUTHBEARER => Some((OAUTHBEARER, Mechanism::Bearer)),
            other => ScramMechanism::from_name(other).map(|scram| (scram.name(), Mechanism::Scram(scram))),
        }
    }
}

impl Sasl {
    pub(crate) fn from_settings(settings: &ListenerSettings<'_>) -> Result<Self, SaslError> {
        let listener = || settings.listener().to_owned();
        let mechanism = |name: String| {
            Mechanism::named(&name).ok_or_else(|| SaslError::Mechanism {
                listener: listener(),
                name,
            })
        };
        let named = settings.list("sasl.enabled.mechanisms").into_iter();
        let mechanisms: Vec<_> = named.map(mechanism).collect::<Result<_, _>>()?;
        let mut plain_users = Users::new();
        let mut scram_users = BTreeMap::new();
        let mut bearer = None;
        let mut sessions = BTreeMap::new();
        let millis = |number: i64| u64::try_from(number).ok().map(Duration::from_millis);
        for (name, mechanism) in &mechanisms {
            let settings = settings.of_mechanism(name);
            match mechanism {
                Mechanism::Plain => plain_users = jaas_users::read(&settings, name)?,
                Mechanism::Scram(scram) => {
                    let users = jaas_users::read(&settings, name)?;
                    scram_users.extend(jaas_users::scram_credentials(*scram, users));
                }
                Mechanism::Bearer => bearer = Some(Arc::new(Bearer::from_settings(&settings)?)),
            }
            let longest = millis(settings.int("connections.max.reauth.ms"));
            sessions.extend(
                longest
                    .filter(|longest| !longest.is_zero())
                    .map(|longest| (*name, longest)),
            );
        }
        if plain_users.is_empty() && mechanisms.iter().any(|(name, _)| *name == PLAIN) {
            return Err(SaslError::NoUsers { listener: listener() });
        }
        // As in Kafka, an empty secret means none. With an empty one, anyone could compute the tokens' passwords.
        let secret = settings.text("delegation.token.secret.key");
        let failure_delay = millis(settings.int("connection.failed.authentication.delay.ms"));
        Ok(Sasl {
            sessions,
            mechanisms,
            plain_users: plain_users.into_iter().collect(),
            scram_users,
            bearer,
            token_secret: secret.as_deref().map(TokenSecret::new),
            token_credentials: Mutex::default(),
            decoy_secret: secret,
            failure_delay: failure_delay.unwrap_or_default(),
            message_bytes_max: usize::try_from(settings.int("sasl.server.max.receive.size"))
                .unwrap_or(0)
                .min(SASL_MESSAGE_BYTES_MAX + REQUEST_BYTES),
        })
    }

    pub(crate) fn unsafe_settings(&self, image: &Image) -> Vec<UnsafeSetting> {
        let bearer = self.bearer.iter();
        bearer.flat_map(|bearer| bearer.unsafe_settings(image)).collect()
    }

    /// The users with a password in the configuration, once for each mechanism.
    pub(crate) fn jaas_users(&self) -> impl Iterator<Item = &String> {
        let scram_users = self.scram_users.keys().map(|(_, name)| name);
        self.plain_users.names().chain(scram_users)
    }

    /// The names of the mechanisms that clients can use.
    pub(crate) fn mechanisms(&self) -> impl Iterator<Item = &'static str> {
        self.mechanisms.iter().map(|(name, _)| *name)
    }

    /// Starts a login with a mechanism, or returns `None` if it is not offered.
    pub(super) fn exchange(&self, name: &str) -> Option<(&'static str, Exchange)> {
        let (name, mechanism) = self.mechanisms.iter().find(|(offered, _)| *offered == name)?;
        let exchange = match mechanism {
            Mechanism::Plain => Exchange::Plain,
            Mechanism::Scram(scram) => Exchange::ScramFirst(*scram),
            Mechanism::Bearer => Exchange::Bearer,
        };
        Some((name, exchange))
    }

    pub(super) fn plain_users(&self) -> &PlainUsers {
        &self.plain_users
    }

    /// Returns the credential of a user in the configuration.
    pub(super) fn scram_credential(&self, mechanism: ScramMechanism, user: &str) -> Option<&ScramCredential> {
        self.scram_users.get(&(mechanism, user.to_owned()))
    }

    pub(super) fn verify_bearer(&self, token: &str, now_ms: i64) -> Result<Token, TokenError> {
        let bearer = self.bearer.as_ref().ok_or(TokenError::UnknownKey)?;
        bearer.verify(token, now_ms)
    }

    /// Returns the principal for the name in a bearer token, unless it is reserved.
    pub(super) fn bearer_principal(&self, name: &str, image: &Image) -> Option<Principal> {
        self.bearer.as_ref()?.principals.of(name, image)
    }

    /// Returns the SCRAM credential of a delegation token. It is cached, because it takes milliseconds to compute and
    /// programs log in with the same token again and again.
    pub(super) fn token_credential(&self, mechanism: ScramMechanism, id: &str) -> Option<ScramCredential> {
        let secret = self.token_secret.as_ref()?;
        let token = (mechanism, id.to_owned());
        if let Some(known) = self.token_credentials.lock().get(&token) {
            return Some(known.clone());
        }
        let credential = secret.scram_credential(mechanism, id);
        let mut known = self.token_credentials.lock();
        if known.len() >= TOKENS_MAX {
            known.clear();
        }
        known.insert(token, credential.clone());
        Some(credential)
    }

    pub(super) fn decoy_secret<'a>(&'a self, cluster_id: &'a str) -> &'a [u8] {
        self.decoy_secret.as_deref().unwrap_or(cluster_id).as_bytes()
    }

    pub(super) fn session_max(&self, mechanism: &str) -> Option<Duration> {
        self.sessions.get(mechanism).copied()
    }

    /// How long the reply to a failed login is delayed.
    pub(crate) fn failure_delay(&self) -> Duration {
        self.failure_delay
    }

    /// Maximum size of a request before the login is complete.
    pub(crate) fn message_bytes_max(&self) -> usize {
        self.message_bytes_max
    }

    /// Fetches the keys for bearer tokens. Without them nobody could log in, so the listener does not open.
    pub(crate) async fn prepare(&self) -> Result<(), SaslError> {
        match &self.bearer {
            Some(bearer) => bearer.keys().fetch_first().await,
            None => Ok(()),
        }
    }

    /// Refreshes the keys until shutdown.
    pub(crate) async fn watch(self: Arc<Self>, shutdown: Shutdown) {
        if let Some(bearer) = &self.bearer {
            bearer.keys().watch(shutdown).await;
        }
    }
}
