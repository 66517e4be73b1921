//! Removes the finalizers of an operator that was uninstalled. They would block the deletion of their resources forever.
//!
//! This has no client of the cluster, so it cannot delete a topic or user.

use serde_json::json;

use crate::kind::ResourceKind;
use crate::task::finalizer_of;
use crate::{ApiServer, Error};

/// Removes the finalizer of `cluster` from all resources in a namespace, and leaves other finalizers. Fails if a
/// resource changes at the same time.
pub async fn remove_finalizers(
    api_server: &ApiServer,
    namespace: String,
    cluster: &str,
) -> Result<(), Error> {
    let kubernetes = api_server.client(Some(namespace)).map_err(Error)?;
    let own = finalizer_of(cluster);
    for kind in [ResourceKind::Topics, ResourceKind::Users].map(ResourceKind::in_kubernetes) {
        let listing = kubernetes.list(kind).await.map_err(Error)?;
        for mut resource in listing.map(|listing| listing.objects).unwrap_or_default() {
            let mut others = resource.finalizers().to_vec();
            others.retain(|name| *name != own);
            if others != resource.finalizers() {
                kubernetes
                    .merge_metadata(kind, &mut resource, "finalizers", &json!(others))
                    .await
                    .map_err(Error)?;
            }
        }
    }
    Ok(())
}
