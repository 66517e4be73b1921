//! Downloads the keys for bearer tokens, with the configured certificates and proxy.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, HOST, HeaderName, LOCATION, PROXY_AUTHORIZATION, USER_AGENT};
use http::request::Builder;
use http::uri::{Authority, Scheme};
use http::{HeaderMap, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use strom_certificates::client_config;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::proxies::Proxies;

const BODY_BYTES_MAX: usize = 1024 * 1024;
const REDIRECTS_MAX: usize = 5;
const ANSWER_MAX: Duration = Duration::from_secs(10);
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
        if is_https(address) {
            client.connector()?;
        }
        Ok(client)
    }

    /// Reads the stores for each connection, so that renewed authorities apply.
    fn connector(&self) -> Result<TlsConnector, String> {
        let config = client_config(|key| self.tls.get(key).map(String::as_str))?;
        Ok(TlsConnector::from(Arc::new(config)))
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
            return timeout(ANSWER_MAX, body(answer)).await.map_err(|_| NO_ANSWER)?;
        }
        Err("it redirects too often".to_owned())
    }

    /// Sends a request through the proxy, if there is one. If that fails, sends it directly: a proxy that is configured
    /// for the whole machine may not reach an internal identity provider.
    async fn send(&self, address: &Uri) -> Result<Response<Incoming>, String> {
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

    async fn attempt(&self, address: &Uri, proxy: Option<&Uri>) -> Result<Response<Incoming>, String> {
        let answer = timeout(ANSWER_MAX, self.exchange(address, proxy)).await;
        let answer = answer.map_err(|_| NO_ANSWER)??;
        match answer.status() {
            StatusCode::OK => Ok(answer),
            status if status.is_redirection() => Ok(answer),
            status => Err(format!("the response is {status}")),
        }
    }

    async fn exchange(&self, address: &Uri, proxy: Option<&Uri>) -> Result<Response<Incoming>, String> {
        let socket = TcpStream::connect(host_and_port(proxy.unwrap_or(address)));
        let socket = socket.await.map_err(text)?;
        let path = address.path_and_query().map_or("/", |path| path.as_str());
        if !is_https(address) {
            return match proxy {
                None => send(request(address, path), socket).await,
                Some(proxy) => {
                    let whole = request(address, &format!("http://{}{path}", host_and_port(address)));
                    send(with_login(whole, PROXY_AUTHORIZATION, proxy), socket).await
                }
            };
        }
        let host = address.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(text)?;
        let connector = self.connector()?;
        let request = request(address, path);
        match proxy {
            None => send(request, connector.connect(name, socket).await.map_err(text)?).await,
            Some(proxy) => {
                let tunnel = tunnel(address, proxy, socket).await?;
                send(request, connector.connect(name, tunnel).await.map_err(text)?).await
            }
        }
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

fn request(address: &Uri, target: &str) -> Builder {
    let host = match address.port() {
        Some(port) => format!("{}:{port}", address.host().unwrap_or_default()),
        None => address.host().unwrap_or_default().to_owned(),
    };
    let request = Request::get(target)
        .header(HOST, host)
        .header(USER_AGENT, AGENT)
        .header(ACCEPT, "application/json");
    with_login(request, AUTHORIZATION, address)
}

/// Adds the credentials in the URL, if there are any.
fn with_login(request: Builder, header: HeaderName, address: &Uri) -> Builder {
    let authority = address.authority().map_or("", Authority::as_str);
    let Some((login, _)) = authority.rsplit_once('@') else {
        return request;
    };
    let login: Vec<u8> = percent_decode_str(login).collect();
    request.header(header, format!("Basic {}", STANDARD.encode(login)))
}

/// Opens a tunnel through a proxy.
async fn tunnel(address: &Uri, proxy: &Uri, socket: TcpStream) -> Result<TokioIo<Upgraded>, String> {
    let target = host_and_port(address);
    let request = Request::connect(&target)
        .header(HOST, &target)
        .header(USER_AGENT, AGENT);
    let answer = send(with_login(request, PROXY_AUTHORIZATION, proxy), socket).await?;
    match answer.status() {
        StatusCode::OK => Ok(TokioIo::new(hyper::upgrade::on(answer).await.map_err(text)?)),
        status => Err(format!("its response is {status}")),
    }
}

async fn send<S>(request: Builder, stream: S) -> Result<Response<Incoming>, String>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let request = request.body(Empty::<Bytes>::new()).map_err(text)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(text)?;
    // This task ends with the response body, or when the connection fails, which the response shows.
    tokio::spawn(async move { connection.with_upgrades().await.ok() });
    sender.send_request(request).await.map_err(text)
}

async fn body(answer: Response<Incoming>) -> Result<Vec<u8>, String> {
    let (mut body, mut bytes) = (answer.into_body(), Vec::new());
    while let Some(frame) = body.frame().await {
        match frame {
            Ok(frame) => bytes.extend(frame.into_data().unwrap_or_default()),
            Err(error) if ends_without_notice(&error) => break,
            Err(error) => return Err(text(error)),
        }
        if bytes.len() > BODY_BYTES_MAX {
            return Err("the response is too long".to_owned());
        }
    }
    Ok(bytes)
}

/// Many servers close a TLS connection without `close_notify`. A truncated response is not valid JSON, so that is safe.
fn ends_without_notice(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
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

fn text(error: impl Into<Box<dyn Error + Send + Sync>>) -> String {
    error.into().to_string()
}

#[cfg(test)]
mod tests;
