//! Sends HTTP requests. The client of `object_store` does not show how much of a body it has sent, so large bodies have
//! a client of their own.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{TryStreamExt, stream};
use http::header::CONTENT_LENGTH;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService, ReqwestConnector,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Certificate, NoProxy, Proxy};

use crate::progress::CountedBody;
use crate::settings::is_true;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Larger bodies are passed to the connection in frames of this size. It takes the next frame when it has room.
const FRAME_BYTES: usize = 256 * 1024;

#[derive(Debug)]
pub(crate) struct NetworkConnector;

impl HttpConnector for NetworkConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // reqwest needs a default for the process. An error means that there is one already.
        let _ = strom_certificates::crypto_provider().install_default();
        Ok(HttpClient::new(NetworkClient {
            small: ReqwestConnector::default().connect(options)?,
            large: upload_client(options).map_err(|error| object_store::Error::Generic {
                store: "HTTP client",
                source: error.into(),
            })?,
        }))
    }
}

/// Follows the options that decide which servers are reached and trusted.
fn upload_client(options: &ClientOptions) -> reqwest::Result<reqwest::Client> {
    let value = |key| options.get_config_value(&key);
    let is_on = |key| value(key).is_some_and(|value| is_true(&value));
    let mut builder = reqwest::Client::builder()
        .user_agent("strom")
        .http1_only()
        .connect_timeout(CONNECT_TIMEOUT)
        .dns_resolver(AnyAddress)
        .https_only(!is_on(ClientConfigKey::AllowHttp))
        .danger_accept_invalid_certs(is_on(ClientConfigKey::AllowInvalidCertificates));
    if let Some(url) = value(ClientConfigKey::ProxyUrl) {
        let excluded = value(ClientConfigKey::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        if let Some(pem) = value(ClientConfigKey::ProxyCaCertificate) {
            builder = builder.tls_certs_merge([Certificate::from_pem(pem.as_bytes())?]);
        }
    }
    if is_on(ClientConfigKey::NoSystemCertificates) {
        builder = builder.tls_certs_only([]);
    }
    builder.build()
}

/// Spreads the connections over the addresses of a service.
struct AnyAddress;

impl Resolve for AnyAddress {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            let random = RandomState::new();
            addresses.sort_by_key(|address| random.hash_one(address));
            let addresses: Addrs = Box::new(addresses.into_iter());
            Ok(addresses)
        })
    }
}

#[derive(Debug)]
struct NetworkClient {
    small: HttpClient,
    large: reqwest::Client,
}

#[async_trait]
impl HttpService for NetworkClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let bytes = request.body().content_length();
        if bytes <= FRAME_BYTES {
            return self.small.execute(request).await;
        }
        let (mut parts, body) = request.into_parts();
        parts.headers.insert(CONTENT_LENGTH, bytes.into());
        let frames = body.into_data_stream().map_ok(|data| stream::iter(frames(data)));
        let body = reqwest::Body::wrap(CountedBody::new(StreamBody::new(frames.try_flatten())));
        let request = http::Request::from_parts(parts, body).try_into();
        let answer = self.large.execute(request.map_err(failed)?).await;
        let answer = http::Response::<reqwest::Body>::from(answer.map_err(failed)?);
        Ok(answer.map(|body| HttpResponseBody::new(body.map_err(failed))))
    }
}

fn frames(mut data: Bytes) -> impl Iterator<Item = Result<Frame<Bytes>, HttpError>> {
    std::iter::from_fn(move || {
        let frame = data.split_to(data.len().min(FRAME_BYTES));
        (!frame.is_empty()).then(|| Ok(Frame::data(frame)))
    })
}

/// The address can contain a token.
fn failed(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error.without_url())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;
    use crate::progress::{Progress, StallTimer};

    /// Reads one request. Returns its head, its body and its connection.
    async fn receive(listener: &TcpListener, bytes: usize) -> (String, Vec<u8>, impl AsyncWriteExt + Unpin) {
        let mut connection = BufReader::new(listener.accept().await.unwrap().0);
        let (mut head, mut body) = (String::new(), vec![0; bytes]);
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(connection.read_line(&mut head).await.unwrap(), 0);
        }
        connection.read_exact(&mut body).await.unwrap();
        (head, body, connection)
    }

    #[tokio::test]
    async fn a_large_body_arrives_whole_and_counts_as_progress() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let content: Vec<u8> = (0..3 * FRAME_BYTES + 7).map(|at| (at % 251) as u8).collect();
        let request = http::Request::put(format!("http://{}/a?b", listener.local_addr().unwrap()));
        let request = request.body(content.clone().into()).unwrap();
        let client = NetworkConnector.connect(&ClientOptions::new().with_allow_http(true));
        let client = client.unwrap();
        let server = async {
            let (head, body, mut connection) = receive(&listener, content.len()).await;
            assert!(head.starts_with("PUT /a?b "), "{head}");
            assert!(
                head.contains(&format!("content-length: {}", content.len())),
                "{head}"
            );
            assert!(body == content);
            let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
            connection.write_all(answer).await.unwrap();
        };
        let send = async { (client.execute(request).await, Progress::current().last_at()) };
        let timer = StallTimer::default();
        let (sent, ()) = tokio::join!(timer.run(Duration::from_secs(3_600), send), server);
        let (answer, progress) = sent.unwrap();
        assert!(progress.is_some());
        assert_eq!(answer.unwrap().into_body().bytes().await.unwrap(), "ok");
    }
}
