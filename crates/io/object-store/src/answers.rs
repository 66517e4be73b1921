//! The HTTP client of all services. It turns an answer that reports an error into an [`ErrorAnswer`], which the
//! `object_store` crate passes on as the source of its own errors.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode, response};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use thiserror::Error;

use crate::network::NetworkConnector;
use crate::progress::CountedBody;

/// Bytes of an answer that are read to look for an error.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// A page of Azure has up to 5,000 objects, with names of up to 1 KiB.
const LISTING_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Characters of a service's message that are passed on.
const MESSAGE_CHARS_MAX: usize = 300;
pub(crate) const NO_SUCH_KEY: &str = "NoSuchKey";

/// An answer that reports an error.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{status} {code} {message}")]
pub(crate) struct ErrorAnswer {
    pub(crate) status: StatusCode,
    /// The service's error code, such as `NoSuchBucket`. Empty if it is unknown.
    pub(crate) code: String,
    pub(crate) message: String,
    /// Where the bucket is, if S3 says so.
    pub(crate) region: Option<String>,
}

impl ErrorAnswer {
    fn new(parts: &response::Parts, body: &[u8]) -> Self {
        let text = String::from_utf8_lossy(body);
        let header = |name: &'static str| parts.headers.get(name)?.to_str().ok();
        let code = element(&text, "Code").or_else(|| header("x-ms-error-code"));
        // Services for credentials answer in JSON.
        let message = element(&text, "Message").unwrap_or(if code.is_none() { &text } else { "" });
        ErrorAnswer {
            status: parts.status,
            code: printable(code.unwrap_or_default()),
            message: printable(message),
            region: header("x-amz-bucket-region").map(printable),
        }
    }
}

/// The text of the first XML element with this name.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    Some(rest.split_once(&format!("</{name}>"))?.0)
}

fn printable(text: &str) -> String {
    let characters = text.chars().filter(|c| !c.is_control());
    characters.take(MESSAGE_CHARS_MAX).collect()
}

/// Connects clients that check answers. `object_store` uses one client for credentials and one for objects.
#[derive(Clone, Debug)]
pub(crate) struct CheckedConnector(Arc<dyn HttpConnector>);

impl CheckedConnector {
    pub(crate) fn new(connector: impl HttpConnector) -> Self {
        CheckedConnector(Arc::new(connector))
    }

    pub(crate) fn over_network() -> Self {
        CheckedConnector::new(NetworkConnector)
    }
}

impl HttpConnector for CheckedConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(CheckedClient(self.0.connect(options)?)))
    }
}

#[derive(Debug)]
struct CheckedClient(HttpClient);

#[async_trait]
impl HttpService for CheckedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // S3 reports some errors with the status 200, but only for POST requests and copies. Their answers are small.
        let may_hide_error =
            request.method() == Method::POST || request.headers().contains_key("x-amz-copy-source");
        let is_head = request.method() == Method::HEAD;
        let listing_root = listing_root(&request);
        let (parts, body) = self.0.execute(request).await?.into_parts();
        let body = HttpResponseBody::new(CountedBody::new(body));
        let is_success = parts.status.is_success() && !(is_head && is_web_page(&parts));
        if let Some(root) = listing_root.filter(|_| is_success) {
            return check_listing(parts, read(body, LISTING_BYTES_MAX).await?, root);
        }
        if is_success && !may_hide_error {
            return Ok(HttpResponse::from_parts(parts, body));
        }
        let body = match read(body, ANSWER_BYTES_MAX).await {
            Err(error) if is_success => return Err(error),
            body => body.unwrap_or_default(),
        };
        if is_success && !String::from_utf8_lossy(&body).contains("<Error>") {
            return Ok(HttpResponse::from_parts(parts, body.into()));
        }
        let mut answer = ErrorAnswer::new(&parts, &body);
        // Answers to HEAD have no body, and so no code. `ObjectStore::size` confirms this guess.
        if is_head && answer.status == StatusCode::NOT_FOUND && answer.code.is_empty() {
            answer.code = NO_SUCH_KEY.to_owned();
        }
        // `Unknown` is never retried by `object_store`.
        Err(HttpError::new(HttpErrorKind::Unknown, answer))
    }
}

/// No object is a web page. For HEAD, nothing else distinguishes the page of a proxy from an object that exists.
fn is_web_page(parts: &response::Parts) -> bool {
    let content_type = parts
        .headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    content_type.is_some_and(|value| value.to_ascii_lowercase().starts_with("text/html"))
}

/// The root element of the answer, if the request is a listing.
fn listing_root(request: &HttpRequest) -> Option<&'static str> {
    let mut parameters = request.uri().query()?.split('&');
    parameters.find_map(|parameter| match parameter {
        "list-type=2" => Some("ListBucketResult"),
        "comp=list" => Some("EnumerationResults"),
        _ => None,
    })
}

/// `object_store` reads any XML document as an empty listing, such as an error or the page of a proxy.
fn check_listing(parts: response::Parts, body: Bytes, root: &str) -> Result<HttpResponse, HttpError> {
    if body.trim_ascii_end().ends_with(format!("</{root}>").as_bytes()) {
        return Ok(HttpResponse::from_parts(parts, body.into()));
    }
    let mut answer = ErrorAnswer::new(&parts, &body);
    answer.message.insert_str(0, "(not a complete listing) ");
    Err(HttpError::new(HttpErrorKind::Unknown, answer))
}

async fn read(mut body: HttpResponseBody, bytes_max: usize) -> Result<Bytes, HttpError> {
    let mut read = BytesMut::new();
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame?.into_data() {
            read.extend_from_slice(&data);
        }
        if read.len() >= bytes_max {
            break;
        }
    }
    Ok(read.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(body: &str) -> ErrorAnswer {
        let response = http::Response::builder().status(StatusCode::FORBIDDEN).body(());
        ErrorAnswer::new(&response.unwrap().into_parts().0, body.as_bytes())
    }

    #[test]
    fn codes_and_messages_are_found() {
        let xml = "<?xml version=\"1.0\"?>\n<Error><Code>AccessDenied</Code><Message>No.</Message></Error>";
        assert_eq!(answer(xml).to_string(), "403 Forbidden AccessDenied No.");
        let json = "{\"error\":\n\"invalid_grant\"}";
        assert_eq!(answer(json).message, "{\"error\":\"invalid_grant\"}");
        assert_eq!(answer("<Code>A</Code>").message, "");
    }

    #[test]
    fn only_a_complete_listing_is_one() {
        let is_listing = |body: &'static str| {
            let parts = http::Response::new(()).into_parts().0;
            check_listing(parts, body.into(), "ListBucketResult").is_ok()
        };
        assert!(is_listing(
            "<?xml?><ListBucketResult xmlns=\"x\"></ListBucketResult>\n"
        ));
        for other in [
            "",
            "<html><p>Maintenance</p></html>",
            "<Error></Error>",
            "<ListBucketResult><Contents>",
        ] {
            assert!(!is_listing(other), "{other}");
        }
    }

    #[test]
    fn messages_are_short_and_printable() {
        let long = format!("\u{1b}[31m{}", "é".repeat(5_000));
        let message = answer(&long).message;
        assert!(message.starts_with("[31mé"), "{message}");
        assert_eq!(message.chars().count(), MESSAGE_CHARS_MAX);
    }
}
