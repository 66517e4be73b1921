//! Applies the `KafkaTopic` and `KafkaUser` resources of a Kubernetes namespace to a Kafka cluster continuously. A
//! separate loop in `volumes` grows and replaces the volumes. `generated_secret`, `claim_protection` and `finalizers`
//! do the work of the Helm chart's jobs.
//!
//! `watch` lists the resources of a kind whenever one changes. `task` decides what each one needs, `spec` translates it
//! to the declarations of `strom apply`, and `secret` and `status` compute what to write back. `adoption` refuses changes
//! that would lose records. These five do no I/O. `reconcile` carries the tasks out, and `kubernetes` calls the API server.
//!
//! The resources are listed after each change instead of being cached, so that a topic is never deleted because of an
//! outdated view. `tests/deploy/operator/run` tests the operator with a real API server.

mod adoption;
mod claim_protection;
mod finalizers;
mod generated_secret;
mod kind;
mod kubernetes;
mod reconcile;
mod secret;
mod spec;
mod status;
mod task;
mod volumes;
mod watch;

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use strom_kafka_client::Client;
use strom_types::WallMs;

pub use claim_protection::protect_claims;
pub use finalizers::remove_finalizers;
pub use generated_secret::{ExistingKeys, fill_secret};
pub use kind::ResourceKind;
pub use task::Policy;
pub use volumes::{InvalidQuantity, Quantity, StorageTier, VolumePolicy};

use kubernetes::{KubernetesClient, KubernetesError};
use reconcile::Reconciler;
use volumes::VolumeLoop;

/// How a pod reaches Kubernetes.
#[derive(Debug)]
pub struct ApiServer {
    pub host: String,
    pub port: u16,
    /// The directory with the files `token`, `ca.crt` and `namespace`.
    pub service_account: PathBuf,
}

impl ApiServer {
    /// `None` selects the namespace of the service account.
    fn client(&self, namespace: Option<String>) -> Result<KubernetesClient, KubernetesError> {
        KubernetesClient::new(&self.host, self.port, &self.service_account, namespace)
    }
}

/// What the operator looks after.
#[derive(Debug)]
pub struct Config {
    pub api_server: ApiServer,
    pub resources: Option<ResourceConfig>,
    pub volumes: Vec<VolumePolicy>,
}

/// Where the operator finds its resources, and which of them it applies.
#[derive(Debug)]
pub struct ResourceConfig {
    /// `None` selects the namespace of the service account.
    pub namespace: Option<String>,
    /// `None` selects both kinds.
    pub only: Option<ResourceKind>,
    pub policy: Policy,
    /// Time between two comparisons of all resources with the cluster.
    pub resync_interval: Duration,
}

/// The service account cannot be read, or a request to Kubernetes has failed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Error(KubernetesError);

/// Runs the operator until the future is dropped. That is safe at any time, because every step can be repeated.
///
/// `connect` creates a client of the cluster. `log_line` receives each change and each error, with the time in front.
/// The future is not `Send`.
pub async fn run(
    config: Config,
    connect: impl Fn() -> Client,
    clock: fn() -> WallMs,
    log_line: impl Fn(&str),
) -> Result<(), Error> {
    let client_for = |namespace| config.api_server.client(namespace).map_err(Error);
    // Each loop has its own connections to the cluster, so that one does not delay the others.
    let kubernetes;
    let mut loops = Vec::new();
    if let Some(resources) = &config.resources {
        kubernetes = client_for(resources.namespace.clone())?;
        let kinds = [ResourceKind::Topics, ResourceKind::Users].into_iter();
        for kind in kinds.filter(|kind| resources.only.is_none_or(|only| only == *kind)) {
            let reconciler = Reconciler {
                kind,
                policy: &resources.policy,
                kubernetes: &kubernetes,
                kafka: connect(),
                passwords: RefCell::default(),
                clock,
                log_line: &log_line,
            };
            loops.push(watch::run(reconciler, resources.resync_interval).boxed_local());
        }
    }
    for policy in &config.volumes {
        let volumes = VolumeLoop {
            kubernetes: client_for(Some(policy.namespace.clone()))?,
            policy: policy.clone(),
            kafka: connect(),
            clock,
            log_line: &log_line,
        };
        loops.push(volumes.run().boxed_local());
    }
    join_all(loops).await;
    Ok(())
}
