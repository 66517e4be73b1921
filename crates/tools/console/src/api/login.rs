//! `api/session`, `api/single-sign-on`, `api/login` and `api/logout`.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde::{Deserialize, Serialize};
use strom_types::ErrorCode;

use super::EmptyBody;
use crate::app::{App, SESSION_COOKIE};
use crate::cookies::cookie;
use crate::error::{ApiError, ErrorKind, Json};
use crate::input::Input;
use crate::oidc::AuthorizationResponse;
use crate::sessions::{Credentials, Session};
use crate::tls::Https;

#[derive(Serialize)]
pub(super) struct SessionInfo {
    login: &'static str,
    /// The host of the identity provider. `None` if users log in with a password, or need no login.
    single_sign_on: Option<String>,
    user: Option<String>,
    may_change: bool,
    bootstrap: String,
    cluster: String,
    clusters: Vec<String>,
    version: &'static str,
    /// The services besides the cluster that this console knows: `schemas` and `connect`.
    services: Vec<&'static str>,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum LoginInput {
    Password { user: String, password: String },
    SingleSignOn(AuthorizationResponse),
}

async fn session_info(app: &App, session: Option<&Session>) -> Json<SessionInfo> {
    let services = app.services(session).await;
    let provider = app.identity_provider();
    Json(SessionInfo {
        login: if app.needs_login() { "required" } else { "none" },
        single_sign_on: provider.map(|provider| provider.provider_name()),
        user: session.and_then(|session| session.user.clone()),
        may_change: app.config.may_change(),
        bootstrap: app.config.bootstrap.to_string(),
        cluster: app.config.name.clone(),
        clusters: app.cluster_names.to_vec(),
        version: env!("CARGO_PKG_VERSION"),
        services,
    })
}

pub(super) async fn session(State(app): State<Arc<App>>, headers: HeaderMap) -> Json<SessionInfo> {
    let session = app.session(&headers);
    session_info(&app, session.as_deref()).await
}

#[derive(Serialize)]
struct ProviderPage {
    url: String,
}

#[derive(Serialize)]
struct SignedOnUser {
    user: String,
}

/// Begins a login at the identity provider.
pub(super) async fn begin_single_sign_on(
    State(app): State<Arc<App>>,
    Input(_): Input<EmptyBody>,
) -> Result<Response, ApiError> {
    let without = || ApiError::bad_request("this cluster has no single sign-on");
    let (url, cookie) = app.identity_provider().ok_or_else(without)?.begin().await?;
    Ok(([(header::SET_COOKIE, cookie)], Json(ProviderPage { url })).into_response())
}

pub(super) async fn log_in(
    State(app): State<Arc<App>>,
    https: Option<Extension<Https>>,
    headers: HeaderMap,
    Input(given): Input<LoginInput>,
) -> Result<Response, ApiError> {
    match (given, &app.single_sign_on) {
        // The provider returns users to the first cluster, also if that one has passwords.
        (LoginInput::SingleSignOn(response), Some(single_sign_on)) => {
            let end = app.shutdown.child();
            let login = single_sign_on.complete(&response, &headers, end).await?;
            let cookies = login.cookies.map(|cookie| (header::SET_COOKIE, cookie));
            Ok((AppendHeaders(cookies), Json(SignedOnUser { user: login.user })).into_response())
        }
        (LoginInput::Password { user, password }, _)
            if app.needs_login() && app.identity_provider().is_none() =>
        {
            let has_https_proxy = headers
                .get("x-forwarded-proto")
                .is_some_and(|proto| proto == "https");
            let uses_tls = https.is_some() || has_https_proxy;
            log_in_with_password(&app, &headers, uses_tls, user, &password).await
        }
        _ => Err(ApiError::bad_request("this cluster does not use this login")),
    }
}

/// The cluster checks the credentials, when the session opens its first connection.
async fn log_in_with_password(
    app: &App,
    headers: &HeaderMap,
    uses_tls: bool,
    user: String,
    password: &str,
) -> Result<Response, ApiError> {
    let credentials = Credentials::Password {
        user: &user,
        password,
    };
    let end = app.shutdown.child();
    let session = Session::new(&app.config, credentials, &app.clock, end.clone());
    if let Err(error) = session.client.any(session.client.deadline()).await {
        return Err(match error.code() {
            Some(ErrorCode::SaslAuthenticationFailed) => {
                tracing::info!(?user, "the cluster refused a login to the console");
                ApiError::new(ErrorKind::LoginFailed, "Wrong name or password.")
            }
            _ => error.into(),
        });
    }
    let info = session_info(app, Some(&session)).await;
    app.sessions.close(headers);
    let secret = app.sessions.open(&user, session, end, app.clock.mono());
    let cookie = [(header::SET_COOKIE, session_cookie(&secret, uses_tls))];
    Ok((cookie, info).into_response())
}

/// The cookie has no path, so browsers send it to `api/`, also if a proxy adds a prefix to the path.
fn session_cookie(secret: &str, uses_tls: bool) -> String {
    cookie(SESSION_COOKIE, secret, if uses_tls { "; Secure" } else { "" })
}

/// With single sign-on, returns the page on which the user can log out of the provider as well.
pub(super) async fn log_out(State(app): State<Arc<App>>, headers: HeaderMap) -> Response {
    app.sessions.close(&headers);
    let page = match app.identity_provider() {
        Some(single_sign_on) => single_sign_on.log_out(&headers).await,
        None => None,
    };
    match page {
        Some(url) => Json(ProviderPage { url }).into_response(),
        None => StatusCode::NO_CONTENT.into_response(),
    }
}
