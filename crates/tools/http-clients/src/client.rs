//! Sends requests to the servers of one service, with deadlines and limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::Method;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response};
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use serde_json::Value;
use strom_types::root_cause;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::error::{ErrorBody, RestError};
use crate::login::Login;

/// Number of requests to a service at the same time.
const REQUESTS_MAX: usize = 16;
/// Larger error messages are cut.
const ERROR_BYTES_MAX: usize = 1 << 20;
/// Characters that never need an escape in a path (RFC 3986).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// How long a response may take, and how large it may be.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Time after which the next server is tried.
    pub time: Duration,
    pub bytes: usize,
}

/// A client for one service. Clones share their connections.
#[derive(Clone)]
pub struct RestClient {
    http: Client,
    /// URLs of the servers, without a trailing slash.
    servers: Vec<String>,
    pub(crate) login: Login,
    /// Index of the server that responded last. It is tried first.
    preferred: Arc<AtomicUsize>,
    requests: Arc<Semaphore>,
}

impl std::fmt::Debug for RestClient {
    /// Omits the credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.servers).finish()
    }
}

impl RestClient {
    pub(crate) fn new(http: Client, servers: Vec<String>, login: Login) -> Self {
        RestClient {
            http,
            servers,
            login,
            preferred: Arc::default(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
        }
    }

    /// Returns the response to a GET request.
    pub async fn get<T: DeserializeOwned>(&self, path: &str, limits: Limits) -> Result<T, RestError> {
        let body = self.send(Method::GET, path, None, limits).await?;
        serde_json::from_slice(&body).map_err(|_| RestError::Malformed)
    }

    /// Sends a request and returns the body of the response. Without a response, only a GET request is repeated at the
    /// next server, because the server may have carried out a change.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        limits: Limits,
    ) -> Result<Bytes, RestError> {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failure = RestError::NoResponse;
        for at in (first..self.servers.len()).chain(0..first) {
            let Some(server) = self.servers.get(at) else {
                continue;
            };
            let attempt = Box::pin(self.send_to(server, method.clone(), path, body, limits));
            let result = timeout(limits.time, attempt).await;
            failure = match result.unwrap_or(Err(RestError::NoResponse)) {
                Err(error) if error.is_outage() => error,
                result => {
                    self.preferred.store(at, Ordering::Relaxed);
                    return result;
                }
            };
            let was_sent = !matches!(failure, RestError::Unreachable(_));
            if was_sent && method != Method::GET {
                break;
            }
        }
        Err(failure)
    }

    async fn send_to(
        &self,
        server: &str,
        method: Method,
        path: &str,
        body: Option<&Value>,
        limits: Limits,
    ) -> Result<Bytes, RestError> {
        let _permit = self.requests.acquire().await;
        // Registries prefer their own type, but all of them accept plain JSON.
        let mut request = self
            .http
            .request(method, format!("{server}{path}"))
            .header(ACCEPT, "application/json");
        if let Some(authorization) = self.login.header()? {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(body) = body {
            request = request
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string());
        }
        let response = request.send().await.map_err(|error| {
            self.login
                .tls_refusal(&error)
                .unwrap_or_else(|| failure(server, &error))
        })?;
        let status = response.status();
        if status.is_success() {
            return read(response, limits.bytes).await;
        }
        let body = read(response, ERROR_BYTES_MAX).await.unwrap_or_default();
        Err(self.login.refusal(status, ErrorBody::parse(&body)))
    }
}

/// A client that only calls the given URLs. Redirects could leak credentials to another host, and a proxy is another
/// host.
pub(crate) fn direct(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .no_proxy()
}

/// A request that could not be sent is `Unreachable`. Otherwise, the server may have received it.
fn failure(server: &str, error: &reqwest::Error) -> RestError {
    if !error.is_connect() && !error.is_builder() {
        return RestError::NoResponse;
    }
    RestError::Unreachable(format!("{server}: {}", root_cause(error)))
}

async fn read(mut response: Response, bytes_max: usize) -> Result<Bytes, RestError> {
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await.map_err(|_| RestError::NoResponse)? {
        if body.len() + chunk.len() > bytes_max {
            return Err(RestError::TooLarge(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

/// Escapes a name for a path. URLs cannot contain "." and ".." as names, even if they are escaped. With a space added,
/// the service reports that they do not exist.
pub(crate) fn segment(name: &str) -> String {
    let escaped = utf8_percent_encode(name, ESCAPED);
    match name {
        "." | ".." => format!("{escaped}%20"),
        _ => escaped.to_string(),
    }
}
