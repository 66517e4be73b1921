//! HTTP requests to the identity provider.

use std::time::Duration;

use http::StatusCode;
use http::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder};
use rustls::ClientConfig;
use strom_types::root_cause;

const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 1 << 20;
const FORM: &str = "application/x-www-form-urlencoded";
const AGENT: &str = concat!("strom/", env!("CARGO_PKG_VERSION"));

pub(super) struct HttpClient(Client);

pub(super) struct HttpResponse {
    pub(super) status: StatusCode,
    pub(super) body: Vec<u8>,
}

impl HttpClient {
    /// Uses the proxy in `HTTPS_PROXY` or `HTTP_PROXY`, except for the hosts in `NO_PROXY`. Does not follow redirects, so
    /// that secrets only reach the provider.
    pub(super) fn new(tls: ClientConfig) -> Result<Self, String> {
        let client = Client::builder()
            .tls_backend_preconfigured(tls)
            .redirect(Policy::none())
            .timeout(TIMEOUT)
            // Requests are rare, and an idle connection could be closed by then.
            .pool_max_idle_per_host(0)
            .user_agent(AGENT)
            .build();
        client.map(HttpClient).map_err(|error| cause(&error))
    }

    pub(super) async fn get(&self, url: &str) -> Result<HttpResponse, String> {
        send(self.0.get(url)).await
    }

    /// `login` is the name and password of the client.
    pub(super) async fn post_form(
        &self,
        url: &str,
        form: String,
        login: Option<(String, String)>,
    ) -> Result<HttpResponse, String> {
        let request = self.0.post(url).header(CONTENT_TYPE, FORM).body(form);
        let request = match login {
            Some((name, password)) => request.basic_auth(name, Some(password)),
            None => request,
        };
        send(request).await
    }
}

async fn send(request: RequestBuilder) -> Result<HttpResponse, String> {
    let sent = request.header(ACCEPT, "application/json").send().await;
    let mut response = sent.map_err(|error| cause(&error))?;
    let (status, mut body) = (response.status(), Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(|error| cause(&error))? {
        if body.len() + chunk.len() > BODY_BYTES_MAX {
            return Err(format!("the response is longer than {BODY_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(HttpResponse { status, body })
}

/// The innermost error, such as "connection refused". The outer ones only repeat the URL.
fn cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("no response within {TIMEOUT:?}");
    }
    root_cause(error).to_string()
}
