//! Creates events, which `kubectl describe` shows with their object.

use kube::core::Request;
use kube::core::params::PostParams;
use serde::de::IgnoredAny;
use serde_json::json;

use super::client::KubernetesClient;
use super::error::KubernetesError;
use super::objects::Object;
use super::workloads::CoreKind;

#[derive(Debug)]
pub(crate) struct NewEvent<'a> {
    pub(crate) reason: &'a str,
    pub(crate) message: &'a str,
    pub(crate) is_warning: bool,
    /// In the format of RFC 3339.
    pub(crate) time: &'a str,
}

impl KubernetesClient {
    pub(crate) async fn create_event(
        &self,
        kind: CoreKind,
        object: &Object,
        event: &NewEvent<'_>,
    ) -> Result<(), KubernetesError> {
        let (namespace, (api_version, kind)) = (&self.namespace, kind.type_meta());
        let body = json!({
            "metadata": {"generateName": format!("{}-", object.name())},
            "involvedObject": {
                "apiVersion": api_version, "kind": kind, "namespace": namespace, "name": object.name(), "uid": object.uid(),
            },
            "type": if event.is_warning { "Warning" } else { "Normal" },
            "reason": event.reason,
            "message": event.message,
            "source": {"component": "strom-operator"},
            "firstTimestamp": event.time,
            "lastTimestamp": event.time,
            "count": 1,
        });
        let events = Request::new(format!("/api/v1/namespaces/{namespace}/events"));
        let request = events.create(&PostParams::default(), body.to_string().into_bytes())?;
        self.call(request).await.map(|IgnoredAny| ())
    }
}
