//! A login with the identity provider, and the renewal of its tokens.

use strom_kafka_client::BearerToken;
use strom_locks::Mutex;
use strom_tasks::{Clock, Shutdown};
use uuid::Uuid;

use super::identity_provider::{IdentityProvider, Tokens};
use crate::error::{ApiError, ErrorKind};

/// Tokens are renewed in the second half of their lifetime, but not earlier than this before they expire.
const RENEWAL_MS: i64 = 120_000;

pub(crate) struct Account {
    pub(crate) id: Uuid,
    /// The name to show.
    pub(crate) name: String,
    /// The token for clusters, which all connections of the user share.
    pub(crate) token: BearerToken,
    /// Is triggered when the user logs out.
    pub(crate) end: Shutdown,
    clock: Clock,
    state: Mutex<TokenState>,
}

struct TokenState {
    tokens: Tokens,
    /// When the tokens were issued, in milliseconds since 1970.
    issued_ms: i64,
    /// Why the last renewal failed.
    failure: Option<ApiError>,
}

impl Account {
    pub(super) fn new(tokens: Tokens, clock: Clock, end: Shutdown) -> Self {
        Account {
            id: Uuid::new_v4(),
            name: tokens.identity.name.clone(),
            token: BearerToken::new(&tokens.for_clusters),
            end,
            state: Mutex::new(TokenState {
                tokens,
                issued_ms: clock.wall().0,
                failure: None,
            }),
            clock,
        }
    }

    /// Fails if the token has expired. If the provider does not respond, the login works again after its renewal.
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        let state = self.state.lock();
        if self.clock.wall().0 < state.tokens.expires_ms {
            return Ok(());
        }
        if state.tokens.refresh_token.is_none() {
            return Err(ApiError::new(ErrorKind::LoginRequired, "the login has expired"));
        }
        let failure = state
            .failure
            .as_ref()
            .map(|failure| format!(": {}", failure.message));
        let message = format!("the login is being renewed{}", failure.unwrap_or_default());
        Err(ApiError::new(ErrorKind::LoginUnavailable, message))
    }

    /// Whether the token has expired and cannot be renewed.
    pub(super) fn is_over(&self) -> bool {
        self.check()
            .is_err_and(|error| error.kind == ErrorKind::LoginRequired)
    }

    /// For the provider's logout page.
    pub(super) fn id_token(&self) -> String {
        self.state.lock().tokens.id_token.clone()
    }

    /// Whether the token should be renewed.
    pub(super) fn is_due(&self) -> bool {
        let state = self.state.lock();
        let tokens = &state.tokens;
        let half = tokens.expires_ms.saturating_sub(state.issued_ms) / 2;
        let renewal_ms = tokens.expires_ms.saturating_sub(half.min(RENEWAL_MS));
        tokens.refresh_token.is_some() && self.clock.wall().0 >= renewal_ms
    }

    /// Fails if the provider does not respond. The login then remains valid.
    pub(super) async fn renew(&self, provider: &IdentityProvider) -> Result<(), ApiError> {
        let before = self.state.lock().tokens.clone();
        let Some(refresh_token) = before.refresh_token.as_deref() else {
            return Ok(());
        };
        let renewed = provider.renew(&before, refresh_token).await;
        let mut state = self.state.lock();
        match renewed {
            Ok(tokens) => {
                self.token.replace(&tokens.for_clusters);
                *state = TokenState {
                    tokens,
                    issued_ms: self.clock.wall().0,
                    failure: None,
                };
            }
            Err(error) if error.kind == ErrorKind::LoginUnavailable => {
                state.failure = Some(error.clone());
                return Err(error);
            }
            Err(error) => {
                tracing::info!(user = ?self.name, error = error.message, "the identity provider has ended a login");
                state.tokens.refresh_token = None;
            }
        }
        Ok(())
    }
}
