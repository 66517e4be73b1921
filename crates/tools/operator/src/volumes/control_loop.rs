//! The loop that checks the volumes, and carries out the steps.

use std::time::Duration;

use serde_json::Value;
use strom_kafka_client::Client;
use strom_types::datetime::rfc3339;
use strom_types::{Mono, WallMs};
use tokio::time::{Instant, sleep};

use super::event::{Event, Reason, RecentEvents};
use super::growth::Growth;
use super::replacement::{Replacement, Replicas, Step};
use super::storage_pod::StoragePod;
use super::zone::{ZONE_ANNOTATION, ZONE_LABEL};
use super::{VolumePolicy, survey};
use crate::claim_protection::PROTECTION;
use crate::kubernetes::{CoreKind, KubernetesClient, KubernetesError, NewEvent, Object};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct VolumeLoop<'a> {
    pub(crate) policy: VolumePolicy,
    pub(crate) kubernetes: KubernetesClient,
    pub(crate) kafka: Client,
    pub(crate) clock: fn() -> WallMs,
    pub(crate) log_line: &'a dyn Fn(&str),
}

/// One check of all volumes.
struct Round {
    now: Mono,
    stateful_set: Object,
    /// Each with the object that it is about.
    events: Vec<(CoreKind, Object, Event)>,
}

impl Round {
    fn add(&mut self, kind: CoreKind, object: &Object, event: Event) {
        self.events.push((kind, object.clone(), event));
    }

    fn add_failure(&mut self, message: String) {
        let event = Reason::CheckFailed.because(message);
        self.events
            .push((CoreKind::StatefulSet, self.stateful_set.clone(), event));
    }
}

impl VolumeLoop<'_> {
    /// Never returns. Errors are reported and retried.
    pub(crate) async fn run(self) {
        self.log(&self.policy.stateful_set, "watching the volumes of its pods");
        let mut growth = self.policy.size_max.map(Growth::new);
        let mut replacement = self.policy.replace_after.map(Replacement::new);
        let (started, mut recent) = (Instant::now(), RecentEvents::default());
        loop {
            let mut round = Round {
                now: Mono(0) + started.elapsed(),
                stateful_set: Object::default(),
                events: Vec::new(),
            };
            let pods = Box::pin(self.storage_pods(&mut round)).await;
            if let Some(growth) = &mut growth {
                Box::pin(self.grow(growth, &pods, &mut round)).await;
            }
            if let Some(replacement) = &mut replacement {
                Box::pin(self.replace(replacement, &pods, &mut round)).await;
            }
            for pod in &pods {
                match Box::pin(self.annotate(pod)).await {
                    Ok(()) | Err(KubernetesError::Conflict) => {}
                    Err(error) => round.add_failure(format!(
                        "cannot annotate the claim of pod {}: {error}",
                        pod.ordinal
                    )),
                }
            }
            recent.begin_round();
            for (kind, object, event) in &round.events {
                if recent.is_due(object.uid(), event, round.now) {
                    self.report(*kind, object, event).await;
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Reads the StatefulSet, and returns those of its pods that can be read.
    async fn storage_pods(&self, round: &mut Round) -> Vec<StoragePod> {
        let name = &self.policy.stateful_set;
        round.stateful_set.metadata.name = Some(name.clone());
        let found = self.kubernetes.get(CoreKind::StatefulSet, name).await;
        match found.and_then(|found| found.ok_or(KubernetesError::NotFound)) {
            Ok(found) => round.stateful_set = found,
            Err(error) => round.add_failure(format!("cannot read the StatefulSet: {error}")),
        }
        let replicas = round.stateful_set.spec.get("replicas").and_then(Value::as_i64);
        let mut pods = Vec::new();
        for ordinal in 0..replicas.and_then(|count| count.try_into().ok()).unwrap_or(0) {
            match survey::storage_pod(&self.kubernetes, &self.policy, ordinal).await {
                Ok(pod) => pods.push(pod),
                Err(error) => round.add_failure(format!(
                    "cannot check the volume of pod {name}-{ordinal}: {error}"
                )),
            }
        }
        pods
    }

    /// Records the zone while the node exists. Also protects the claim, since no job of the chart follows a replacement.
    async fn annotate(&self, pod: &StoragePod) -> Result<(), KubernetesError> {
        if let (Some(host), Some(claim)) = (&pod.host, &pod.claim)
            && let Some(node) = self.kubernetes.node(host).await?
        {
            let mut annotations = PROTECTION.to_vec();
            annotations.extend(node.label(ZONE_LABEL).map(|zone| (ZONE_ANNOTATION, zone)));
            self.kubernetes.annotate_claim(claim, &annotations).await?;
        }
        Ok(())
    }

    async fn grow(&self, growth: &mut Growth, pods: &[StoragePod], round: &mut Round) {
        let disks = survey::disks(&self.kafka).await.unwrap_or_else(|error| {
            round.add_failure(format!("cannot read the usage of the disks: {error}"));
            Default::default()
        });
        for step in growth.steps(pods, &disks, round.now, (self.clock)()) {
            let (claim, mut event) = (step.claim.object, step.event);
            if let Some(size) = step.size {
                match self.kubernetes.request_storage(claim, &size.to_string()).await {
                    Ok(()) => {}
                    Err(KubernetesError::Conflict) => continue,
                    Err(error) => {
                        event = Reason::CannotGrow.because(format!("cannot request {size}: {error}"));
                    }
                }
            }
            round.add(CoreKind::Claim, claim, event);
        }
    }

    async fn replace(&self, replacement: &mut Replacement, pods: &[StoragePod], round: &mut Round) {
        let replicas = match pods.iter().any(|pod| pod.lost_volume().is_some()) {
            // An earlier connection may lead to a gateway that is cut off from the controllers.
            true => survey::replicas(&self.kafka.with_own_connections(Duration::MAX)).await,
            false => Ok(Replicas::default()),
        };
        let replicas = replicas.map_err(|error| format!("the state of the cluster is unknown: {error}"));
        for step in replacement.steps(pods, replicas.as_ref().map_err(String::as_str), round.now) {
            let (kind, object, event, done) = match step {
                Step::Wait(claim, event) => (CoreKind::Claim, claim, event, Ok(())),
                Step::DeleteClaim(pod, claim, event) => {
                    (CoreKind::Claim, claim, event, self.delete_claim(pod, claim).await)
                }
                Step::DeletePod(pod) => {
                    let event = Reason::Replaced.because("the pod is deleted, so that it gets a new claim");
                    (
                        CoreKind::Pod,
                        pod,
                        event,
                        self.kubernetes.delete(CoreKind::Pod, pod).await,
                    )
                }
            };
            match done {
                Ok(()) => round.add(kind, object, event),
                Err(KubernetesError::Conflict | KubernetesError::NotFound) => {}
                Err(error) => round.add(
                    kind,
                    object,
                    Reason::NotReplaced.because(format!("cannot delete it: {error}")),
                ),
            }
        }
    }

    /// Checks the pod and the node again. The node may have returned while the cluster was asked, and the claim's
    /// version would not show that.
    async fn delete_claim(&self, pod: &StoragePod, claim: &Object) -> Result<(), KubernetesError> {
        let again = survey::storage_pod(&self.kubernetes, &self.policy, pod.ordinal).await?;
        again.lost_volume().ok_or(KubernetesError::Conflict)?;
        self.kubernetes.delete(CoreKind::Claim, claim).await
    }

    async fn report(&self, kind: CoreKind, object: &Object, event: &Event) {
        self.log(object.name(), &event.message);
        let event = NewEvent {
            reason: &event.reason.name(),
            message: &event.message,
            is_warning: event.reason.is_warning(),
            time: &rfc3339((self.clock)().0),
        };
        if let Err(error) = self.kubernetes.create_event(kind, object, &event).await {
            self.log(object.name(), &format!("cannot create an event: {error}"));
        }
    }

    fn log(&self, subject: &str, text: &str) {
        (self.log_line)(&format!("{} {subject}: {text}", rfc3339((self.clock)().0)));
    }
}
