//! GET requests to the admin port of a node.

use std::io;
use std::time::Duration;

use http::header::{CONNECTION, DATE};
use reqwest::{RequestBuilder, Url};
use strom_certificates::without_authorities;
use strom_types::datetime::http_date;
use strom_types::root_cause;
use thiserror::Error;
use tokio::time::timeout;

use crate::client::{Limits, direct};

/// A reply with any status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdminReply {
    pub status: u16,
    /// The standard reason phrase of the status, such as `Not Found`.
    pub reason: &'static str,
    /// The time of the server's clock, in milliseconds since the Unix epoch. It is precise to a second.
    pub date_ms: Option<i64>,
    pub body: String,
    /// Whether the body was longer than the limit, so that its end is missing.
    pub is_truncated: bool,
}

impl AdminReply {
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// Why there is no reply.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AdminError {
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    #[error("the host name is invalid")]
    InvalidHost,
    #[error("the reply is not HTTP")]
    NotHttp,
    #[error("{0}")]
    Failed(String),
}

impl From<reqwest::Error> for AdminError {
    fn from(error: reqwest::Error) -> Self {
        let cause = root_cause(&error);
        // The connection has worked, but no response could be parsed.
        if error.is_request() && !error.is_connect() && !cause.is::<io::Error>() {
            return Self::NotHttp;
        }
        Self::Failed(cause.to_string())
    }
}

/// Fetches `path` from `server`, which is HOST:PORT, with a new connection. `token` is the server's
/// `strom.admin.token`.
pub async fn get(
    server: &str,
    path: &str,
    token: Option<&str>,
    limits: Limits,
) -> Result<AdminReply, AdminError> {
    let exchange = Box::pin(send(request(server, path, token)?, limits.bytes));
    let reply = timeout(limits.time, exchange).await;
    reply.map_err(|_| AdminError::Timeout(limits.time))?
}

fn request(server: &str, path: &str, token: Option<&str>) -> Result<RequestBuilder, AdminError> {
    // With a character such as @ or / in the host name, the URL would name another server.
    let url = Url::parse(&format!("http://{server}{path}")).ok();
    let url = url.filter(|url| url.username().is_empty() && url.path() == path);
    let url = url.ok_or(AdminError::InvalidHost)?;
    let tls = without_authorities().map_err(AdminError::Failed)?;
    let client = direct(tls).http1_title_case_headers().build()?;
    let request = client.get(url).header(CONNECTION, "close");
    Ok(match token {
        Some(token) => request.bearer_auth(token),
        None => request,
    })
}

async fn send(request: RequestBuilder, bytes_max: usize) -> Result<AdminReply, AdminError> {
    let mut response = request.send().await?;
    let (mut body, mut is_truncated) = (Vec::new(), false);
    while !is_truncated && let Some(mut chunk) = response.chunk().await? {
        let bytes_left = bytes_max - body.len();
        is_truncated = chunk.len() > bytes_left;
        chunk.truncate(bytes_left);
        body.extend_from_slice(&chunk);
    }
    let date = response.headers().get(DATE).and_then(|date| date.to_str().ok());
    Ok(AdminReply {
        status: response.status().as_u16(),
        reason: response.status().canonical_reason().unwrap_or_default(),
        date_ms: date.and_then(http_date),
        body: String::from_utf8_lossy(&body).into_owned(),
        is_truncated,
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const LIMITS: Limits = Limits {
        time: Duration::from_secs(20),
        bytes: 4,
    };

    /// The result of a request to a server that accepts one connection and sends this text.
    async fn reply_to(text: &'static str) -> Result<AdminReply, AdminError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(text.as_bytes()).await.unwrap();
        });
        get(&server, "/status", Some("token"), LIMITS).await
    }

    #[tokio::test]
    async fn replies_have_the_reason_and_the_time_of_the_server() {
        let text = "HTTP/1.1 503 Service Unavailable\r\nDate: Sun, 06 Nov 1994 08:49:37 GMT\r\n\r\n";
        let reply = reply_to(text).await.unwrap();
        assert_eq!(
            (reply.status, reply.reason, reply.date_ms),
            (503, "Service Unavailable", Some(784_111_777_000))
        );
    }

    #[tokio::test]
    async fn long_replies_are_truncated() {
        for (text, is_truncated) in [
            ("HTTP/1.1 200 OK\r\n\r\nabcd", false),
            ("HTTP/1.1 200 OK\r\n\r\nabcde", true),
        ] {
            let reply = reply_to(text).await.unwrap();
            assert_eq!((reply.body.as_str(), reply.is_truncated), ("abcd", is_truncated));
        }
    }

    #[tokio::test]
    async fn redirects_are_not_followed() {
        let reply = reply_to("HTTP/1.1 302 Found\r\nLocation: /other\r\n\r\n").await;
        assert_eq!(reply.unwrap().status, 302);
    }

    #[tokio::test]
    async fn errors_name_the_cause() {
        for text in ["", "SSH-2.0-x\r\n"] {
            assert_eq!(reply_to(text).await, Err(AdminError::NotHttp), "{text:?}");
        }
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = silent.local_addr().unwrap().to_string();
        let time = Duration::from_millis(100);
        let late = get(&server, "/status", None, Limits { time, ..LIMITS }).await;
        assert_eq!(late, Err(AdminError::Timeout(time)));
        for invalid in [format!("a@{server}"), format!("{server}/a")] {
            let error = request(&invalid, "/status", None).unwrap_err();
            assert_eq!(error, AdminError::InvalidHost, "{invalid}");
        }
    }
}
