//! Logins at the identity provider, which all clusters of a console share.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::HeaderMap;
use futures::{StreamExt, stream};
use serde::Deserialize;
use strom_tasks::{Clock, Shutdown};

use super::account::Account;
use super::identity_provider::{IdentityProvider, LoginSecrets};
use super::settings::OidcConfig;
use crate::cookies::{cookie, cookie_values, expired_cookie};
use crate::error::{ApiError, ErrorKind};
use crate::logins::Logins;

const ACCOUNT_COOKIE: &str = "strom_console_account";
/// Each login has its own cookie, because users may log in from several tabs. Its name ends with the `state` parameter.
const LOGIN_COOKIE: &str = "strom_console_login_";
/// How long users have for the login page of the provider.
const LOGIN_SECONDS: u32 = 600;
/// Number of tokens that are renewed at the same time.
const RENEWALS_MAX: usize = 8;

pub(crate) struct SingleSignOn {
    provider: IdentityProvider,
    pub(crate) accounts: Logins<Account>,
    clock: Clock,
    /// Whether the provider did not respond to the last renewals.
    is_failing: AtomicBool,
}

/// The parameters with which the provider returns a user to the console.
#[derive(Deserialize)]
pub(crate) struct AuthorizationResponse {
    state: String,
    code: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// A successful login.
pub(crate) struct CompletedLogin {
    pub(crate) user: String,
    /// Values of `Set-Cookie` headers.
    pub(crate) cookies: [String; 2],
}

impl SingleSignOn {
    pub(crate) fn new(config: OidcConfig, clock: Clock) -> Result<Self, String> {
        Ok(SingleSignOn {
            provider: IdentityProvider::new(config, clock.clone())?,
            accounts: Logins::new(ACCOUNT_COOKIE),
            clock,
            is_failing: AtomicBool::new(false),
        })
    }

    /// The provider's host, for users.
    pub(crate) fn provider_name(&self) -> String {
        self.provider.name()
    }

    /// Begins a login. Returns the provider's login page and the value of a `Set-Cookie` header.
    pub(crate) async fn begin(&self) -> Result<(String, String), ApiError> {
        let request = self.provider.authorization_request().await?;
        let name = format!("{LOGIN_COOKIE}{}", request.state);
        let value = format!("{}.{}", request.secrets.nonce, request.secrets.verifier);
        let attributes = format!("{}; Max-Age={LOGIN_SECONDS}", self.provider.cookie_attributes());
        Ok((request.url, cookie(&name, &value, &attributes)))
    }

    /// Completes a login that the same browser has begun. It ends with `end`.
    pub(crate) async fn complete(
        &self,
        response: &AuthorizationResponse,
        headers: &HeaderMap,
        end: Shutdown,
    ) -> Result<CompletedLogin, ApiError> {
        let login_cookie = format!("{LOGIN_COOKIE}{}", response.state);
        // Otherwise, another site could log the browser in as another user.
        let secrets = cookie_values(headers, &login_cookie).find_map(|value| {
            let (nonce, verifier) = value.split_once('.')?;
            let (nonce, verifier) = (nonce.to_owned(), verifier.to_owned());
            Some(LoginSecrets { nonce, verifier })
        });
        let secrets = secrets.ok_or_else(|| {
            let message = "this login was begun in another browser or at another address, or took too long";
            ApiError::new(ErrorKind::LoginFailed, message)
        })?;
        let code = response.code.as_deref().ok_or_else(|| {
            let error = response.error.as_deref().unwrap_or("no code");
            self.provider
                .refused(error, response.error_description.as_deref())
        })?;
        let tokens = self.provider.tokens(code, &secrets).await?;
        let subject = tokens.identity.subject.clone();
        let account = Account::new(tokens, self.clock.clone(), end.clone());
        self.accounts.close(headers);
        let user = account.name.clone();
        let secret = self.accounts.open(&subject, account, end, self.clock.mono());
        let attributes = self.provider.cookie_attributes();
        Ok(CompletedLogin {
            user,
            cookies: [
                cookie(ACCOUNT_COOKIE, &secret, attributes),
                expired_cookie(&login_cookie, attributes),
            ],
        })
    }

    /// Ends the login of a browser. Returns the page on which the user can log out of the provider as well.
    pub(crate) async fn log_out(&self, headers: &HeaderMap) -> Option<String> {
        let account = self.accounts.find(headers, self.clock.mono())?;
        self.accounts.close(headers);
        self.provider.logout_url(&account.id_token()).await
    }

    pub(crate) fn sweep(&self) {
        self.accounts.sweep(self.clock.mono(), Account::is_over);
    }

    /// Renews the tokens that expire soon. Requests never wait for this.
    pub(crate) async fn renew_tokens(&self) {
        let accounts = self.accounts.all(self.clock.mono()).into_iter();
        let renewals = accounts.filter(|account| account.is_due());
        let renewals = renewals.map(|account| async move { account.renew(&self.provider).await });
        let results: Vec<_> = stream::iter(renewals)
            .buffer_unordered(RENEWALS_MAX)
            .collect()
            .await;
        let Some(last) = results.last() else {
            return;
        };
        let was_failing = self.is_failing.swap(last.is_err(), Ordering::Relaxed);
        match last {
            Err(error) if !was_failing => {
                tracing::warn!(
                    error = error.message,
                    "cannot renew the logins of users, retrying"
                );
            }
            Ok(()) if was_failing => tracing::info!("the logins of users are renewed again"),
            _ => {}
        }
    }
}
