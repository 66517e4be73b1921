//! Annotates volume claims so that Argo CD never deletes them.
//!
//! Claims inherit the label by which Argo CD may track its objects. The chart cannot add the annotations itself, because
//! the claim template of a StatefulSet cannot change.

use crate::kubernetes::{CoreKind, KubernetesError};
use crate::{ApiServer, Error};

pub(crate) const PROTECTION: [(&str, &str); 2] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
];

/// Annotates claims in the namespace of the service account. Fails if one does not exist, or changes at the same time.
pub async fn protect_claims(api_server: &ApiServer, names: &[String]) -> Result<(), Error> {
    let kubernetes = api_server.client(None).map_err(Error)?;
    for name in names {
        let found = kubernetes.get(CoreKind::Claim, name).await.map_err(Error)?;
        let claim = found.ok_or(Error(KubernetesError::NotFound))?;
        kubernetes
            .annotate_claim(&claim, &PROTECTION)
            .await
            .map_err(Error)?;
    }
    Ok(())
}
