//! The identity of a connection's client: known from the start, or authenticated by SASL for a limited time.

mod authorization_header;
mod bearer;
mod exchange;
mod http;
mod jaas_users;
mod proxies;
mod sasl;
mod token_keys;
mod token_principals;

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use strom_certificates::former_subject;
use strom_kafka_codec::ApiKey;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_security::Principal;
use strom_security::authorizer::{Client, FormerName};
use strom_tasks::Clock;
use strom_types::{ErrorCode, Mono, WallMs};
use thiserror::Error;

pub(crate) use self::exchange::LoginFailure;
use self::exchange::{Exchange, LoginContext, Step};
pub(crate) use self::sasl::Sasl;
pub(crate) use self::sasl::SaslError;

/// The only requests that are allowed before the login.
pub(crate) const FOR_LOGIN: [ApiKey; 3] = [
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
];
/// From this version of the handshake on, SASL messages are sent in Kafka requests. Before, they have no header.
const REQUESTS_SINCE_HANDSHAKE: i16 = 1;
/// Minimum time between two re-authentications. As in Kafka, the first login does not count.
const REPEATED_AFTER: Duration = Duration::from_secs(1);

/// The client is not logged in, so its request closes the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub(crate) enum NotLoggedIn {
    #[error("{0} was sent before the client had authenticated")]
    TooEarly(ApiKey),
    #[error("the client has not authenticated again in time")]
    Expired,
}

pub(crate) struct Login {
    /// `None` = clients do not log in by SASL.
    sasl: Option<Arc<Sasl>>,
    /// The client before its login.
    anonymous: Client,
    client: OnceLock<Client>,
    state: Mutex<State>,
}

enum State {
    /// The client has not chosen a mechanism yet.
    Begun,
    Exchange {
        mechanism: &'static str,
        exchange: Exchange,
        is_bare: bool,
        repeated: Option<Mono>,
    },
    Done(Session),
    Failed,
}

#[derive(Clone, Copy, Debug)]
struct Session {
    mechanism: &'static str,
    /// When the client last started to re-authenticate.
    repeated: Option<Mono>,
    /// The client must re-authenticate before this time.
    expires: Option<Mono>,
    by_token: bool,
}

impl Session {
    fn may_repeat(&self, now: Mono) -> bool {
        let is_rested = |repeated| now.since(repeated) >= REPEATED_AFTER;
        self.expires.is_some() && self.repeated.is_none_or(is_rested)
    }
}

/// A reply in the SASL exchange.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SaslReply {
    pub message: Vec<u8>,
    /// 0 = the login is not complete, or does not expire.
    pub session_lifetime_ms: i64,
}

impl Login {
    /// A client that need not log in. It may be anonymous.
    pub(crate) fn without_sasl(client: Client) -> Self {
        Login {
            sasl: None,
            anonymous: client,
            client: OnceLock::new(),
            state: Mutex::new(State::Begun),
        }
    }

    /// A client that must log in.
    pub(crate) fn with_sasl(sasl: Arc<Sasl>, host: IpAddr) -> Self {
        Login {
            sasl: Some(sasl),
            ..Login::without_sasl(Client::new(Principal::anonymous(), host))
        }
    }

    pub(crate) fn client(&self) -> &Client {
        self.client.get().unwrap_or(&self.anonymous)
    }

    /// Whether the client has logged in, or need not.
    pub(crate) fn is_done(&self) -> bool {
        self.sasl.is_none() || self.client.get().is_some()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.sasl.is_some() && matches!(*self.state.lock(), State::Failed)
    }

    /// Whether the client has logged in with a delegation token.
    pub(crate) fn is_by_token(&self) -> bool {
        matches!(*self.state.lock(), State::Done(Session { by_token: true, .. }))
    }

    pub(crate) fn sasl(&self) -> Option<&Arc<Sasl>> {
        self.sasl.as_ref()
    }

    /// Whether the next frame is a SASL message without a Kafka header.
    pub(crate) fn awaits_bare_message(&self) -> bool {
        self.sasl.is_some() && matches!(*self.state.lock(), State::Exchange { is_bare: true, .. })
    }

    /// Refuses requests before the login and after it has expired.
    pub(crate) fn admit(&self, api: ApiKey, clock: &Clock) -> Result<(), NotLoggedIn> {
        if self.sasl.is_none() {
            return Ok(());
        }
        match &*self.state.lock() {
            State::Done(session) => match session.expires {
                Some(expires) if api != ApiKey::SaslHandshake && clock.mono() >= expires => {
                    Err(NotLoggedIn::Expired)
                }
                _ => Ok(()),
            },
            _ if FOR_LOGIN.contains(&api) => Ok(()),
            _ => Err(NotLoggedIn::TooEarly(api)),
        }
    }

    /// Chooses the mechanism for a login or a re-authentication.
    pub(crate) fn choose_mechanism(&self, mechanism: &str, version: i16, now: Mono) -> Result<(), ErrorCode> {
        let sasl = self.sasl.as_ref().ok_or(ErrorCode::IllegalSaslState)?;
        let mut state = self.state.lock();
        let chosen = sasl.exchange(mechanism);
        let (chosen, repeated) = match &*state {
            State::Begun => (chosen, None),
            State::Done(session) if session.may_repeat(now) => {
                (chosen.filter(|(same, _)| *same == session.mechanism), Some(now))
            }
            State::Done(_) => return Err(ErrorCode::IllegalSaslState),
            State::Exchange { .. } | State::Failed => {
                *state = State::Failed;
                return Err(ErrorCode::IllegalSaslState);
            }
        };
        let Some((mechanism, exchange)) = chosen else {
            *state = State::Failed;
            return Err(ErrorCode::UnsupportedSaslMechanism);
        };
        *state = State::Exchange {
            mechanism,
            exchange,
            is_bare: version < REQUESTS_SINCE_HANDSHAKE,
            repeated,
        };
        Ok(())
    }

    /// Handles a SASL message. `Ok(None)` = no message was expected.
    pub(crate) fn step(
        &self,
        message: &[u8],
        image: &Image,
        clock: &Clock,
    ) -> Result<Option<SaslReply>, LoginFailure> {
        let Some(sasl) = &self.sasl else {
            return Ok(None);
        };
        let mut state = self.state.lock();
        if matches!(*state, State::Done(_)) {
            return Ok(None);
        }
        let State::Exchange {
            mechanism,
            exchange,
            is_bare,
            repeated,
        } = std::mem::replace(&mut *state, State::Failed)
        else {
            return Ok(None);
        };
        let now = clock.wall();
        let context = LoginContext { sasl, image, now };
        let client = match exchange.step(message, &context)? {
            Step::Challenge(message, exchange) => {
                *state = State::Exchange {
                    mechanism,
                    exchange,
                    is_bare,
                    repeated,
                };
                return Ok(Some(SaslReply {
                    message,
                    session_lifetime_ms: 0,
                }));
            }
            Step::Done(client) => client,
        };
        let host = self.anonymous.host;
        let principal = client.principal;
        let known = self.client.get_or_init(|| Client {
            former: client.by_token.then(|| denied_before(&principal)).flatten(),
            ..Client::new(principal.clone(), host)
        });
        if known.principal != principal {
            let client_message = format!(
                "Cannot change principals during re-authentication from {}: {principal}",
                known.principal
            );
            return Err(LoginFailure::disclosed(client_message, Some(principal.name())));
        }
        let lifetime = lifetime(sasl.session_max(mechanism), client.expires_ms, now);
        *state = State::Done(Session {
            mechanism,
            repeated,
            expires: lifetime.map(|lifetime| clock.mono() + lifetime),
            by_token: client.by_token,
        });
        Ok(Some(SaslReply {
            message: client.message,
            session_lifetime_ms: lifetime.map_or(0, |lifetime| {
                i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX)
            }),
        }))
    }
}

/// The former name of a token's owner. Earlier releases may have stored denials for it if the owner uses a certificate.
fn denied_before(owner: &Principal) -> Option<FormerName> {
    let former = former_subject(owner.name());
    (former != owner.name()).then(|| FormerName {
        principal: Principal::user(&former),
        is_same: false,
    })
}

/// How long a login is valid: the listener's limit, and no longer than the credential.
fn lifetime(allowed: Option<Duration>, credential_expires_ms: Option<i64>, now: WallMs) -> Option<Duration> {
    let credential = credential_expires_ms
        .map(|expires| Duration::from_millis(u64::try_from(expires.saturating_sub(now.0)).unwrap_or(0)));
    allowed.into_iter().chain(credential).min()
}

#[cfg(test)]
mod tests;
