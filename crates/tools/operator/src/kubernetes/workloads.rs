//! Reads and changes a StatefulSet's pods and their storage.

use std::collections::BTreeMap;

use kube::core::Request;
use kube::core::params::{DeleteParams, GetParams, ListParams, Patch, Preconditions};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::client::{KubernetesClient, patch_params};
use super::error::{KubernetesError, if_found};
use super::objects::Object;

/// A kind that is built into Kubernetes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CoreKind {
    StatefulSet,
    Pod,
    Claim,
    Volume,
}

#[derive(Deserialize)]
struct Nodes {
    items: Vec<Object>,
}

impl CoreKind {
    /// The fields `apiVersion` and `kind`.
    pub(super) fn type_meta(self) -> (&'static str, &'static str) {
        match self {
            CoreKind::StatefulSet => ("apps/v1", "StatefulSet"),
            CoreKind::Pod => ("v1", "Pod"),
            CoreKind::Claim => ("v1", "PersistentVolumeClaim"),
            CoreKind::Volume => ("v1", "PersistentVolume"),
        }
    }

    fn collection(self, namespace: &str) -> Request {
        Request::new(match self {
            CoreKind::StatefulSet => format!("/apis/apps/v1/namespaces/{namespace}/statefulsets"),
            CoreKind::Pod => format!("/api/v1/namespaces/{namespace}/pods"),
            CoreKind::Claim => format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims"),
            CoreKind::Volume => "/api/v1/persistentvolumes".to_owned(),
        })
    }
}

impl KubernetesClient {
    pub(crate) async fn get(&self, kind: CoreKind, name: &str) -> Result<Option<Object>, KubernetesError> {
        let request = kind
            .collection(&self.namespace)
            .get(name, &GetParams::default())?;
        if_found(self.call(request).await)
    }

    /// Deletes exactly this version of the object, and never a successor with its name.
    pub(crate) async fn delete(&self, kind: CoreKind, object: &Object) -> Result<(), KubernetesError> {
        let params = DeleteParams::default().preconditions(Preconditions {
            uid: Some(object.uid().to_owned()),
            resource_version: object.metadata.resource_version.clone(),
        });
        let request = kind.collection(&self.namespace).delete(object.name(), &params)?;
        self.call(request).await.map(|IgnoredAny| ())
    }

    pub(crate) async fn request_storage(&self, claim: &Object, size: &str) -> Result<(), KubernetesError> {
        let patch = Patch::Merge(json!({
            "metadata": {"resourceVersion": claim.metadata.resource_version},
            "spec": {"resources": {"requests": {"storage": size}}},
        }));
        let claims = CoreKind::Claim.collection(&self.namespace);
        let request = claims.patch(claim.name(), &patch_params(), &patch)?;
        self.call(request).await.map(|IgnoredAny| ())
    }

    /// Sends no request if the claim has these annotations.
    pub(crate) async fn annotate_claim(
        &self,
        claim: &Object,
        annotations: &[(&str, &str)],
    ) -> Result<(), KubernetesError> {
        if annotations
            .iter()
            .all(|(key, value)| claim.annotation(key) == Some(*value))
        {
            return Ok(());
        }
        let annotations: BTreeMap<&str, &str> = annotations.iter().copied().collect();
        let patch = Patch::Merge(json!({
            "metadata": {"resourceVersion": claim.metadata.resource_version, "annotations": annotations},
        }));
        let claims = CoreKind::Claim.collection(&self.namespace);
        let request = claims.patch(claim.name(), &patch_params(), &patch)?;
        self.call(request).await.map(|IgnoredAny| ())
    }

    /// Whether a node has this label, or the label's value as its name. A node that has joined again gets the labels
    /// of a storage driver only later.
    pub(crate) async fn has_node(&self, label: &str, value: &str) -> Result<bool, KubernetesError> {
        let labelled = self.nodes_with(&format!("{label}={value}")).await?;
        Ok(!labelled.is_empty() || self.node(value).await?.is_some())
    }

    /// This lists nodes, because a 404 could also come from a proxy.
    pub(crate) async fn node(&self, name: &str) -> Result<Option<Object>, KubernetesError> {
        let params = ListParams::default().fields(&format!("metadata.name={name}"));
        Ok(self.nodes(&params).await?.pop())
    }

    pub(crate) async fn nodes_with(&self, labels: &str) -> Result<Vec<Object>, KubernetesError> {
        self.nodes(&ListParams::default().labels(labels)).await
    }

    async fn nodes(&self, params: &ListParams) -> Result<Vec<Object>, KubernetesError> {
        let nodes: Nodes = self.call(Request::new("/api/v1/nodes").list(params)?).await?;
        Ok(nodes.items)
    }
}
