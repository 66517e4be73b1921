//! Downloads the keys for bearer tokens, with the configured certificates and proxy.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use http::header::{ACCEPT, LOCATION};
use http::uri::Scheme;
use http::{HeaderMap, StatusCode, Uri};
use reqwest::redirect::Policy;
use reqwest::{Client, Proxy, Response};
use rustls::ClientConfig;
use strom_certificates::{client_config, without_authorities};
use strom_types::root_cause;
use tokio::time::timeout;

use super::proxies::Proxies;

const BODY_BYTES_MAX: usize = 1024 * 1024;
const REDIRECTS_MAX: usize = 5;
/// For each request, and again for the body of the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const NO_ANSWER: &str = "no response in time";
/// Some firewalls refuse requests without a user agent.
const AGENT: &str = concat!("strom/", env!("CARGO_PKG_VERSION"));

pub(super) struct HttpClient {
    /// Kafka's client settings `ssl.*`, which a JAAS configuration has as options.
    tls: BTreeMap<String, String>,
    proxies: Proxies,
}

impl HttpClient {
    /// Fails if the stores are required and unusable.
    pub(super) fn new(
        address: &Uri,
        mut tls: BTreeMap<String, String>,
        proxies: Proxies,
    ) -> Result<Self, String> {
        // Kafka ignores this option and always checks the host.
        tls.remove("ssl.endpoint.identification.algorithm");
        let client = HttpClient { tls, proxies };
        client.tls_config(address)?;
        Ok(client)
    }

    /// Reads the stores for each connection, so that renewed authorities apply.
    fn tls_config(&self, address: &Uri) -> Result<ClientConfig, String> {
        match is_https(address) {
            true => client_config(|key| self.tls.get(key).map(String::as_str)),
            false => without_authorities(),
        }
    }

    /// Returns the body of a successful response.
    pub(super) async fn get(&self, address: &Uri) -> Result<Vec<u8>, String> {
        let mut address = address.clone();
        for _ in 0..=REDIRECTS_MAX {
            let answer = self.send(&address).await?;
            if answer.status().is_redirection() {
                address = location_of(&address, answer.headers())?;
                continue;
            }
            return timeout(RESPONSE_TIMEOUT, body(answer))
                .await
                .map_err(|_| NO_ANSWER)?;
        }
        Err("it redirects too often".to_owned())
    }

    /// Sends a request through the proxy, if there is one. If that fails, sends it directly: a proxy that is configured
    /// for the whole machine may not reach an internal identity provider.
    async fn send(&self, address: &Uri) -> Result<Response, String> {
        let Some(proxy) = self.proxies.of(address) else {
            return self.attempt(address, None).await;
        };
        let by_proxy = match self.attempt(address, Some(proxy)).await {
            Ok(answer) => return Ok(answer),
            Err(problem) => problem,
        };
        let direct = self.attempt(address, None).await;
        direct.map_err(|problem| {
            format!(
                "{problem}; through the proxy {}: {by_proxy}",
                host_and_port(proxy)
            )
        })
    }

    async fn attempt(&self, address: &Uri, proxy: Option<&Uri>) -> Result<Response, String> {
        let client = new_client(self.tls_config(address)?, proxy).map_err(|error| cause(&error))?;
        let sent = client
            .get(address.to_string())
            .header(ACCEPT, "application/json")
            .send();
        let answer = timeout(RESPONSE_TIMEOUT, sent).await.map_err(|_| NO_ANSWER)?;
        let answer = answer.map_err(|error| cause(&error))?;
        match answer.status() {
            StatusCode::OK => Ok(answer),
            status if status.is_redirection() => Ok(answer),
            status => Err(format!("the response is {status}")),
        }
    }
}

/// A client that uses only this proxy, not those of the environment, and leaves redirects to its caller. It sends the
/// credentials that the URLs of the request and of the proxy contain.
fn new_client(tls: ClientConfig, proxy: Option<&Uri>) -> reqwest::Result<Client> {
    let builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .user_agent(AGENT);
    match proxy {
        Some(proxy) => builder.proxy(Proxy::all(proxy.to_string())?).build(),
        None => builder.no_proxy().build(),
    }
}

fn is_https(address: &Uri) -> bool {
    address.scheme() == Some(&Scheme::HTTPS)
}

/// Returns host and port without the credentials in the URL.
fn host_and_port(address: &Uri) -> String {
    let port = address
        .port_u16()
        .unwrap_or(if is_https(address) { 443 } else { 80 });
    format!("{}:{port}", address.host().unwrap_or_default())
}

async fn body(mut answer: Response) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    loop {
        match answer.chunk().await {
            Ok(Some(chunk)) if bytes.len() + chunk.len() > BODY_BYTES_MAX => {
                return Err("the response is too long".to_owned());
            }
            Ok(Some(chunk)) => bytes.extend_from_slice(&chunk),
            Err(error) if !ends_without_notice(&error) => return Err(cause(&error)),
            Ok(None) | Err(_) => return Ok(bytes),
        }
    }
}

/// Many servers close a TLS connection without `close_notify`. A truncated response is not valid JSON, so that is safe.
fn ends_without_notice(error: &reqwest::Error) -> bool {
    let cause = root_cause(error).downcast_ref::<io::Error>();
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
}

/// Returns the target of a redirect, which must not lead from TLS to plain HTTP.
fn location_of(from: &Uri, headers: &HeaderMap) -> Result<Uri, String> {
    let location = headers.get(LOCATION).and_then(|location| location.to_str().ok());
    let location = location.ok_or("it redirects to nowhere")?;
    let whole = match location.strip_prefix('/') {
        Some(path) if !path.starts_with('/') => {
            let scheme = from.scheme_str().unwrap_or_default();
            format!("{scheme}://{}{location}", host_and_port(from))
        }
        _ => location.to_owned(),
    };
    let to: Uri = whole
        .parse()
        .map_err(|_| format!("it redirects to {location}, which is not a URL"))?;
    match to.scheme_str() {
        Some("https") => Ok(to),
        Some("http") if !is_https(from) => Ok(to),
        _ => Err(format!("it redirects to {location}, which is not followed")),
    }
}

/// The outer errors only repeat the URL.
fn cause(error: &reqwest::Error) -> String {
    match root_cause(error).to_string().as_str() {
        // reqwest does not reveal the status with which a proxy has answered CONNECT.
        "tunnel error: unsuccessful" => "it refuses to connect to this host".to_owned(),
        other => other.to_owned(),
    }
}

#[cfg(test)]
mod tests;
