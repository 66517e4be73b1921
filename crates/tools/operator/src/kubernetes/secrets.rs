//! Reads and writes single Secrets.

use k8s_openapi::api::core::v1::Secret;
use kube::core::Request;
use kube::core::params::{GetParams, PostParams};
use kube::core::request::Error::SerializeBody;
use serde::de::IgnoredAny;

use super::client::KubernetesClient;
use super::error::{KubernetesError, if_found};

impl KubernetesClient {
    fn secrets(&self) -> Request {
        Request::new(format!("/api/v1/namespaces/{}/secrets", self.namespace))
    }

    pub(crate) async fn secret(&self, name: &str) -> Result<Option<Secret>, KubernetesError> {
        if_found(self.call(self.secrets().get(name, &GetParams::default())?).await)
    }

    /// Replaces a Secret that was read before, or creates a new one.
    pub(crate) async fn write_secret(&self, secret: &Secret) -> Result<(), KubernetesError> {
        let (params, body) = (
            PostParams::default(),
            serde_json::to_vec(secret).map_err(SerializeBody)?,
        );
        let request = match (&secret.metadata.name, &secret.metadata.resource_version) {
            (Some(name), Some(_)) => self.secrets().replace(name, &params, body)?,
            _ => self.secrets().create(&params, body)?,
        };
        self.call(request).await.map(|IgnoredAny| ())
    }
}
