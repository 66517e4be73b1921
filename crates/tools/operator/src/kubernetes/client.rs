//! Sends requests with the credentials of a service account.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http::StatusCode;
use kube::core::Status;
use kube::core::params::PatchParams;
use reqwest::redirect::Policy;
use reqwest::{Client, Response};
use serde::de::DeserializeOwned;

use super::error::KubernetesError;
use super::json;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Enough for a page of a list whose objects all have the largest size that etcd stores.
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The name of this client in `User-Agent`, and therefore in `metadata.managedFields`.
const NAME: &str = "strom";

/// A client for one namespace.
#[derive(Debug)]
pub(crate) struct KubernetesClient {
    http: Client,
    /// `https://HOST:PORT`
    server: String,
    token_file: PathBuf,
    pub(super) namespace: String,
}

impl KubernetesClient {
    /// `service_account` is a folder with `token` and `ca.crt`, as Kubernetes mounts it into pods. The default
    /// namespace is the one in its file `namespace`.
    pub(crate) fn new(
        host: &str,
        port: u16,
        service_account: &Path,
        namespace: Option<String>,
    ) -> Result<Self, KubernetesError> {
        let authority = service_account.join("ca.crt");
        let setting = |key: &str| authority.to_str().filter(|_| key == "ssl.truststore.location");
        let tls = strom_certificates::client_config(setting).map_err(KubernetesError::ServiceAccount)?;
        // Redirects could leak the token to another host, and a proxy is another host.
        let http = Client::builder()
            .tls_backend_preconfigured(tls)
            .redirect(Policy::none())
            .no_proxy()
            .user_agent(NAME)
            .connect_timeout(TIMEOUT)
            .build()?;
        Ok(KubernetesClient {
            http,
            server: match host.contains(':') {
                true => format!("https://[{host}]:{port}"),
                false => format!("https://{host}:{port}"),
            },
            token_file: service_account.join("token"),
            namespace: namespace.map_or_else(|| read(&service_account.join("namespace")), Ok)?,
        })
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the body of the response.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        request: http::Request<Vec<u8>>,
    ) -> Result<T, KubernetesError> {
        let response = self.send(request, TIMEOUT).await?;
        Ok(json::parse(&body(response).await?)?)
    }

    /// Returns the response if it is a success. `timeout` also applies to its body.
    pub(super) async fn send(
        &self,
        request: http::Request<Vec<u8>>,
        timeout: Duration,
    ) -> Result<Response, KubernetesError> {
        let (head, content) = request.into_parts();
        // Kubernetes replaces the token before it expires.
        let token = read(&self.token_file)?;
        let request = self
            .http
            .request(head.method, format!("{}{}", self.server, head.uri))
            .headers(head.headers)
            .bearer_auth(token)
            .body(content)
            .timeout(timeout);
        let response = Box::pin(request.send()).await?;
        match response.status() {
            code if code.is_success() => Ok(response),
            StatusCode::NOT_FOUND => Err(KubernetesError::NotFound),
            StatusCode::CONFLICT => Err(KubernetesError::Conflict),
            code => {
                let status: Status = json::parse(&body(response).await?).unwrap_or_default();
                Err(KubernetesError::Refused {
                    code: code.as_u16(),
                    message: status.message,
                })
            }
        }
    }
}

/// The parameters of all patches. Other definitions of a resource may lack some fields of the status.
pub(super) fn patch_params() -> PatchParams {
    PatchParams::default().validation_ignore()
}

fn read(path: &Path) -> Result<String, KubernetesError> {
    let failed = |error| KubernetesError::ServiceAccount(format!("{}: {error}", path.display()));
    Ok(fs::read_to_string(path).map_err(failed)?.trim().to_owned())
}

async fn body(mut response: Response) -> Result<Vec<u8>, KubernetesError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(KubernetesError::TooLarge(RESPONSE_BYTES_MAX));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}
