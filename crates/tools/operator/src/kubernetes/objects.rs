//! Lists, watches and changes custom resources.

use std::time::Duration;

use kube::core::params::{GetParams, ListParams, Patch, WatchParams};
use kube::core::{ListMeta, ObjectMeta, Request};
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::{KubernetesClient, patch_params};
use super::error::{KubernetesError, if_found};

const OBJECTS_PER_PAGE: u32 = 150;
/// The server ends a watch after this time. A connection that broke silently is noticed a little later.
const WATCH_S: u32 = 240;
const WATCH_TIMEOUT: Duration = Duration::from_secs(270);

/// A kind of custom resources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CustomKind {
    pub(crate) group: &'static str,
    /// The first one that the server has is used.
    pub(crate) versions: &'static [&'static str],
    pub(crate) plural: &'static str,
}

/// An object whose `spec` and `status` may have any content. They are null if they are missing.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Object {
    pub(crate) api_version: String,
    pub(crate) metadata: ObjectMeta,
    pub(crate) spec: Value,
    pub(crate) status: Value,
}

/// All objects of a kind at one moment.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) objects: Vec<Object>,
    collection: Request,
    resource_version: String,
}

#[derive(Deserialize)]
struct Page {
    metadata: ListMeta,
    items: Vec<Object>,
}

impl Object {
    pub(crate) fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    pub(crate) fn uid(&self) -> &str {
        self.metadata.uid.as_deref().unwrap_or_default()
    }

    pub(crate) fn label(&self, key: &str) -> Option<&str> {
        self.metadata.labels.as_ref()?.get(key).map(String::as_str)
    }

    pub(crate) fn annotation(&self, key: &str) -> Option<&str> {
        self.metadata.annotations.as_ref()?.get(key).map(String::as_str)
    }

    /// The Secret that the status of a `KafkaUser` names.
    pub(crate) fn reported_secret(&self) -> Option<&str> {
        self.status.get("secret")?.as_str()
    }

    pub(crate) fn finalizers(&self) -> &[String] {
        self.metadata.finalizers.as_deref().unwrap_or_default()
    }

    /// Whether the object is deleted, and only waits for its finalizers.
    pub(crate) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }
}

impl KubernetesClient {
    fn collection(&self, api_version: &str, kind: CustomKind) -> Request {
        let namespace = &self.namespace;
        Request::new(format!(
            "/apis/{api_version}/namespaces/{namespace}/{}",
            kind.plural
        ))
    }

    /// Returns `None` if the kind is not defined.
    pub(crate) async fn list(&self, kind: CustomKind) -> Result<Option<Listing>, KubernetesError> {
        for version in kind.versions {
            let collection = self.collection(&format!("{}/{version}", kind.group), kind);
            if let Some(listing) = if_found(self.list_pages(collection).await)? {
                return Ok(Some(listing));
            }
        }
        Ok(None)
    }

    async fn list_pages(&self, collection: Request) -> Result<Listing, KubernetesError> {
        let mut params = ListParams::default().limit(OBJECTS_PER_PAGE);
        let mut objects = Vec::new();
        loop {
            let page: Page = self.call(collection.list(&params)?).await?;
            objects.extend(page.items);
            params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if params.continue_token.is_none() {
                return Ok(Listing {
                    objects,
                    collection,
                    resource_version: page.metadata.resource_version.unwrap_or_default(),
                });
            }
        }
    }

    /// Waits until the listing may be outdated: an object has changed, or the server has ended the watch.
    pub(crate) async fn wait_for_change(&self, listing: &Listing) -> Result<(), KubernetesError> {
        let params = WatchParams::default().timeout(WATCH_S).disable_bookmarks();
        let request = listing.collection.watch(&params, &listing.resource_version)?;
        self.send(request, WATCH_TIMEOUT).await?.chunk().await?;
        Ok(())
    }

    /// Merges a field such as `finalizers` into the metadata of an object, and updates `object`.
    pub(crate) async fn merge_metadata(
        &self,
        kind: CustomKind,
        object: &mut Object,
        field: &str,
        value: &Value,
    ) -> Result<(), KubernetesError> {
        let version = &object.metadata.resource_version;
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": version, field: value}}));
        let collection = self.collection(&object.api_version, kind);
        let request = collection.patch(object.name(), &patch_params(), &patch)?;
        *object = self.call(request).await?;
        Ok(())
    }

    /// Merges fields into the status of an object, and updates `object`. Null removes a field.
    pub(crate) async fn merge_status(
        &self,
        kind: CustomKind,
        object: &mut Object,
        status: &Value,
    ) -> Result<(), KubernetesError> {
        let version = &object.metadata.resource_version;
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": version}, "status": status}));
        let collection = self.collection(&object.api_version, kind);
        let request = collection.patch_subresource("status", object.name(), &patch_params(), &patch)?;
        *object = self.call(request).await?;
        Ok(())
    }

    /// Whether Kubernetes is deleting all objects of a kind, because their namespace or their definition is deleted.
    pub(crate) async fn is_deleting_all(&self, kind: CustomKind) -> Result<bool, KubernetesError> {
        let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        let definition = format!("{}.{}", kind.plural, kind.group);
        for (collection, name) in [
            ("/api/v1/namespaces", &self.namespace),
            (definitions, &definition),
        ] {
            let request = Request::new(collection).get(name, &GetParams::default())?;
            let found: Option<Object> = if_found(self.call(request).await)?;
            if found.is_none_or(|object| object.is_terminating()) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
