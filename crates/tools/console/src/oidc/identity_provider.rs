//! The requests of the authorization code flow: the login page, the exchange of a code for tokens, and their renewal.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use strom_security::oauth_bearer::{KeySet, TokenVerifier, code_challenge};
use strom_tasks::Clock;
use tokio::time::timeout;
use uuid::Uuid;

use super::http::{HttpClient, HttpResponse};
use super::settings::{ClusterToken, OidcConfig};
use crate::cached::Cached;
use crate::error::{ApiError, ErrorKind};

/// The claims that can contain a name to show, the best one first.
const NAME_CLAIMS: [&str; 4] = ["preferred_username", "email", "name", "sub"];
/// Some providers do not decode the client's secret, so it is only encoded where this is necessary.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// How long a logout waits for the provider.
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(2);

/// The endpoints of a provider (OpenID Connect Discovery 1.0).
#[derive(Debug, Deserialize)]
struct Endpoints {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    end_session_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The response of the token endpoint.
#[derive(Deserialize)]
struct TokenResponse {
    access_token: Option<String>,
    id_token: Option<String>,
    refresh_token: Option<String>,
    /// In seconds. Some providers return a string.
    expires_in: Option<Value>,
}

#[derive(Deserialize)]
struct Refusal {
    error: String,
    error_description: Option<String>,
}

/// A login that a browser begins. The secrets stay in that browser, so that only it can complete the login.
pub(super) struct AuthorizationRequest {
    /// The login page of the provider.
    pub(super) url: String,
    pub(super) state: String,
    pub(super) secrets: LoginSecrets,
}

pub(super) struct LoginSecrets {
    /// The ID token must contain it.
    pub(super) nonce: String,
    /// Proves to the provider that this console has begun the login.
    pub(super) verifier: String,
}

/// The user that an ID token names.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    /// For people.
    pub(super) name: String,
    /// Identifies the user at the provider.
    pub(super) subject: String,
}

/// The tokens of a user.
#[derive(Clone)]
pub(super) struct Tokens {
    pub(super) identity: Identity,
    /// The token that clusters get.
    pub(super) for_clusters: String,
    /// When that token expires, in milliseconds since 1970.
    pub(super) expires_ms: i64,
    pub(super) refresh_token: Option<String>,
    pub(super) id_token: String,
}

/// The valid claims of an ID token.
struct IdToken {
    identity: Identity,
    nonce: Option<String>,
    expires_ms: i64,
}

pub(super) struct IdentityProvider {
    config: OidcConfig,
    http: HttpClient,
    clock: Clock,
    endpoints: Cached<Endpoints>,
    keys: Cached<KeySet>,
}

impl IdentityProvider {
    pub(super) fn new(config: OidcConfig, clock: Clock) -> Result<Self, String> {
        Ok(IdentityProvider {
            http: HttpClient::new(config.tls.as_ref().clone())?,
            config,
            endpoints: Cached::new(clock.clone()),
            keys: Cached::new(clock.clone()),
            clock,
        })
    }

    /// The provider's host, for users.
    pub(super) fn name(&self) -> String {
        self.config.provider_name()
    }

    /// The attributes of cookies that all pages of the console share.
    pub(super) fn cookie_attributes(&self) -> &str {
        &self.config.cookie_attributes
    }

    pub(super) async fn authorization_request(&self) -> Result<AuthorizationRequest, ApiError> {
        let endpoints = self.endpoints().await?;
        let [state, nonce, verifier] = std::array::from_fn(|_| secret());
        let query = [
            ("response_type", "code"),
            ("client_id", &self.config.client_id),
            ("redirect_uri", &self.config.redirect_url),
            ("scope", &self.config.scope),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &code_challenge(&verifier)),
            ("code_challenge_method", "S256"),
        ];
        let mut url = with_query(&endpoints.authorization_endpoint, &query);
        if let Some(parameters) = &self.config.parameters {
            url.push('&');
            url.push_str(parameters);
        }
        Ok(AuthorizationRequest {
            url,
            state,
            secrets: LoginSecrets { nonce, verifier },
        })
    }

    /// Exchanges the code that the provider has returned to the browser.
    pub(super) async fn tokens(&self, code: &str, secrets: &LoginSecrets) -> Result<Tokens, ApiError> {
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.config.redirect_url),
            ("code_verifier", &secrets.verifier),
        ];
        let response = self.request_tokens(&form).await?;
        let id_token = response.id_token.as_deref();
        let id_token = id_token.ok_or_else(|| self.invalid("no ID token"))?;
        let valid = self.verify(id_token).await?;
        if valid.nonce.as_ref() != Some(&secrets.nonce) {
            return Err(self.invalid("the ID token of another login"));
        }
        self.tokens_of(response, valid.identity, Some(valid.expires_ms))
    }

    /// Requests new tokens with a refresh token. The provider may omit tokens that have not changed.
    pub(super) async fn renew(&self, before: &Tokens, refresh_token: &str) -> Result<Tokens, ApiError> {
        let form = [("grant_type", "refresh_token"), ("refresh_token", refresh_token)];
        let mut response = self.request_tokens(&form).await?;
        response
            .refresh_token
            .get_or_insert_with(|| refresh_token.to_owned());
        let Some(id_token) = &response.id_token else {
            if self.config.cluster_token == ClusterToken::Id {
                return Err(self.invalid("no ID token"));
            }
            response.id_token = Some(before.id_token.clone());
            return self.tokens_of(response, before.identity.clone(), None);
        };
        let valid = self.verify(id_token).await?;
        if valid.identity.subject != before.identity.subject {
            return Err(self.invalid("the ID token of another user"));
        }
        self.tokens_of(response, valid.identity, Some(valid.expires_ms))
    }

    /// The page on which users log out of the provider. `None` if it has none.
    pub(super) async fn logout_url(&self, id_token: &str) -> Option<String> {
        let endpoints = timeout(LOGOUT_TIMEOUT, self.endpoints()).await.ok()?.ok()?;
        let page = endpoints.end_session_endpoint.as_deref()?;
        let query = [
            ("client_id", self.config.client_id.as_str()),
            ("id_token_hint", id_token),
        ];
        Some(with_query(page, &query))
    }

    fn tokens_of(
        &self,
        response: TokenResponse,
        identity: Identity,
        id_token_expires_ms: Option<i64>,
    ) -> Result<Tokens, ApiError> {
        let (for_clusters, expires_ms) = match self.config.cluster_token {
            ClusterToken::Id => (response.id_token.clone(), id_token_expires_ms),
            ClusterToken::Access => {
                let lifetime = response.expires_in.as_ref().and_then(seconds);
                let expires = lifetime.map(|seconds| self.clock.wall().0.saturating_add(seconds * 1000));
                (response.access_token, expires.or(id_token_expires_ms))
            }
        };
        Ok(Tokens {
            identity,
            for_clusters: for_clusters.ok_or_else(|| self.invalid("no access token"))?,
            expires_ms: expires_ms.ok_or_else(|| self.invalid("a token without a lifetime"))?,
            refresh_token: response.refresh_token,
            id_token: response.id_token.unwrap_or_default(),
        })
    }

    async fn verify(&self, id_token: &str) -> Result<IdToken, ApiError> {
        let verifier = TokenVerifier {
            issuer: Some(self.config.issuer.clone()),
            audience: vec![self.config.client_id.clone()],
            ..TokenVerifier::default()
        };
        let refused = |error| self.invalid(&format!("an ID token that is not valid: {error}"));
        let claims = self.keys().await?.claims(id_token).map_err(refused)?;
        let token = verifier.check(&claims, self.clock.wall().0).map_err(refused)?;
        let text = |claim: &str| claims.get(claim).and_then(Value::as_str);
        let mut names = NAME_CLAIMS.iter().filter_map(|claim| text(claim));
        Ok(IdToken {
            identity: Identity {
                name: names.find(|name| !name.is_empty()).unwrap_or_default().to_owned(),
                subject: token.principal,
            },
            nonce: text("nonce").map(str::to_owned),
            expires_ms: token.expires_ms,
        })
    }

    async fn request_tokens(&self, form: &[(&str, &str)]) -> Result<TokenResponse, ApiError> {
        let endpoints = self.endpoints().await?;
        let url = &endpoints.token_endpoint;
        let (client_id, secret) = (&self.config.client_id, self.config.client_secret.as_deref());
        let methods = endpoints.token_endpoint_auth_methods_supported.as_deref();
        // The default if the provider does not list any methods.
        let accepts_header =
            methods.is_none_or(|methods| methods.iter().any(|one| one == "client_secret_basic"));
        let mut form = form.to_vec();
        let login = match secret {
            Some(secret) if accepts_header => Some((encoded(client_id), encoded(secret))),
            secret => {
                form.push(("client_id", client_id));
                form.extend(secret.map(|secret| ("client_secret", secret)));
                None
            }
        };
        let response = self.http.post_form(url, query(&form), login).await;
        let response = response.map_err(|problem| self.unusable(url, &problem))?;
        // Too many requests are a temporary problem, which must not end the login.
        if response.status.is_client_error()
            && response.status != StatusCode::TOO_MANY_REQUESTS
            && let Ok(refusal) = serde_json::from_slice::<Refusal>(&response.body)
        {
            return Err(self.refused(&refusal.error, refusal.error_description.as_deref()));
        }
        self.parse(url, &response)
    }

    async fn endpoints(&self) -> Result<Arc<Endpoints>, ApiError> {
        self.endpoints.get(false, self.discover()).await
    }

    async fn discover(&self) -> Result<Endpoints, ApiError> {
        let issuer = &self.config.issuer;
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let found: Endpoints = self.fetch(&url).await?;
        if found.issuer != *issuer {
            let problem = format!(
                "the issuer is {:.200}; set oidc.issuer to exactly this URL",
                found.issuer
            );
            return Err(self.unusable(&url, &problem));
        }
        let protocol = match issuer.starts_with("https://") {
            true => "https://",
            false => "http",
        };
        let endpoints = [
            &found.authorization_endpoint,
            &found.token_endpoint,
            &found.jwks_uri,
        ];
        let other = endpoints
            .into_iter()
            .chain(&found.end_session_endpoint)
            .find(|endpoint| !endpoint.starts_with(protocol))
            .map(|endpoint| format!("{endpoint:.200} does not start with {protocol}"));
        match other {
            Some(problem) => Err(self.unusable(&url, &problem)),
            None => Ok(found),
        }
    }

    async fn keys(&self) -> Result<Arc<KeySet>, ApiError> {
        let fetch = async {
            let endpoints = self.endpoints().await?;
            let url = &endpoints.jwks_uri;
            let keys: Value = self.fetch(url).await?;
            KeySet::parse(&keys.to_string()).map_err(|error| self.unusable(url, &error))
        };
        self.keys.get(false, fetch).await
    }

    async fn fetch<T: DeserializeOwned>(&self, url: &str) -> Result<T, ApiError> {
        let response = self.http.get(url).await;
        let response = response.map_err(|problem| self.unusable(url, &problem))?;
        self.parse(url, &response)
    }

    fn parse<T: DeserializeOwned>(&self, url: &str, response: &HttpResponse) -> Result<T, ApiError> {
        if response.status != StatusCode::OK {
            return Err(self.unusable(url, &format!("the response is {}", response.status)));
        }
        serde_json::from_slice(&response.body)
            .map_err(|error| self.unusable(url, &format!("unexpected response: {error}")))
    }

    /// The provider has refused a login.
    pub(super) fn refused(&self, error: &str, description: Option<&str>) -> ApiError {
        let description = description.map(|text| format!(": {text:.500}"));
        let description = description.unwrap_or_default();
        let message = format!("{} refused the login: {error:.100}{description}", self.name());
        ApiError::new(ErrorKind::LoginFailed, message)
    }

    fn unusable(&self, url: &str, problem: &dyn Display) -> ApiError {
        ApiError::new(ErrorKind::LoginUnavailable, format!("{url}: {problem}"))
    }

    fn invalid(&self, what: &str) -> ApiError {
        let message = format!("{} returned {what}", self.name());
        ApiError::new(ErrorKind::LoginFailed, message)
    }
}

/// 244 random bits.
fn secret() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

fn query(pairs: &[(&str, &str)]) -> String {
    let pairs = pairs
        .iter()
        .map(|(name, value)| format!("{name}={}", encoded(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// The URL may have a query already.
fn with_query(url: &str, pairs: &[(&str, &str)]) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}{}", query(pairs))
}

fn seconds(value: &Value) -> Option<i64> {
    let number = value.as_i64().or_else(|| value.as_str()?.parse().ok());
    number.filter(|seconds| (0..=i64::from(i32::MAX)).contains(seconds))
}
