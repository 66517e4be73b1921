//! The loop that lists the resources of a kind, and reconciles those that are due.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::kubernetes::{Listing, Object, ObjectMeta};
use crate::reconcile::Reconciler;
use crate::secret;
use crate::status::Reason;
use crate::task::Task;

/// Number of resources that are reconciled at the same time.
const RESOURCES_AT_ONCE: usize = 8;
/// Changes within this time are handled together.
const BATCH_DELAY: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// Passwords cannot be compared, and setting one is a write to the metadata. So only some resyncs set them again.
const RESYNCS_PER_PASSWORD_RESET: u64 = 30;

/// The last reconciliation of a resource.
struct Attempt {
    /// Those after the operator's own changes, which therefore cause no further work.
    inputs: Inputs,
    needs_retry: bool,
}

/// Everything whose change makes a resource due. Another operator may report its own result in the status, and the two
/// would overwrite each other without end. So conditions are only corrected by retries and resyncs.
#[derive(Debug, PartialEq)]
struct Inputs {
    /// Its generation stands for the spec.
    metadata: ObjectMeta,
    secret: String,
    /// It also depends on other resources.
    task: Task,
}

impl Inputs {
    fn of(resource: &Object, task: &Task) -> Self {
        Inputs {
            metadata: ObjectMeta {
                resource_version: None,
                managed_fields: None,
                ..resource.metadata.clone()
            },
            secret: secret::name_of(resource).to_owned(),
            task: task.clone(),
        }
    }
}

/// The attempts, by the uid of the resource. A resource without an attempt is due.
type Attempts = HashMap<String, Attempt>;

/// Never returns. Errors are logged and retried.
pub(crate) async fn run(reconciler: Reconciler<'_>, resync_interval: Duration) {
    let (kubernetes, kind) = (reconciler.kubernetes, reconciler.kind.in_kubernetes());
    let subject = format!("resources in namespace {}", kubernetes.namespace());
    reconciler.log(
        &subject,
        &format!("watching those of cluster {}", reconciler.policy.cluster),
    );
    let mut attempts = Attempts::new();
    let (mut resyncs, mut resync_at) = (0_u64, Instant::now() + resync_interval);
    let (mut retry, mut list_retry) = (Backoff::default(), Backoff::default());
    loop {
        let now = Instant::now();
        if now >= resync_at {
            attempts.clear();
            (resyncs, resync_at) = (resyncs + 1, now + resync_interval);
            if resyncs.is_multiple_of(RESYNCS_PER_PASSWORD_RESET) {
                reconciler.passwords.borrow_mut().clear();
            }
        }
        if retry.at.take_if(|at| now >= *at).is_some() {
            attempts.retain(|_, attempt| !attempt.needs_retry);
        }
        let watched = match kubernetes.list(kind).await {
            Ok(Some(mut listing)) => {
                reconcile_due(&reconciler, &mut listing, &mut attempts).await;
                let wake_at = if attempts.values().any(|attempt| attempt.needs_retry) {
                    retry.schedule().min(resync_at)
                } else {
                    retry = Backoff::default();
                    resync_at
                };
                let changed = timeout_at(wake_at, kubernetes.wait_for_change(&listing)).await;
                changed.unwrap_or(Ok(())).map_err(|error| error.to_string())
            }
            Ok(None) => Err(
                "their CustomResourceDefinition is missing; install it (resources.installCrds)".to_owned(),
            ),
            Err(error) => Err(error.to_string()),
        };
        match watched {
            Ok(()) => list_retry = Backoff::default(),
            Err(message) => {
                reconciler.log(&subject, &message);
                sleep_until(list_retry.schedule()).await;
                list_retry.at = None;
            }
        }
        sleep(BATCH_DELAY).await;
    }
}

/// Reconciles the resources that have changed since their last attempt, or have none.
async fn reconcile_due(reconciler: &Reconciler<'_>, listing: &mut Listing, attempts: &mut Attempts) {
    let tasks = reconciler.policy.tasks(reconciler.kind, &listing.objects);
    let mut earlier = std::mem::take(attempts);
    let mut due: Vec<(&mut Object, &Task)> = Vec::new();
    for (resource, task) in listing.objects.iter_mut().zip(&tasks) {
        match earlier.remove_entry(resource.uid()) {
            Some((uid, last)) if last.inputs == Inputs::of(resource, task) => {
                attempts.insert(uid, last);
            }
            _ => due.push((resource, task)),
        }
    }
    let names = due.iter().filter_map(|&(_, task)| match task {
        Task::Apply(name) | Task::Delete(name) => Some(name.as_str()),
        _ => None,
    });
    let snapshot = reconciler.snapshot(&names.collect::<BTreeSet<_>>()).await;
    let snapshot = &snapshot.map_err(|error| Reason::KafkaError.because(error));
    let reconciled = stream::iter(due).map(|(resource, task)| async move {
        let needs_retry = reconciler.reconcile(resource, task, snapshot.as_ref()).await;
        let attempt = Attempt {
            inputs: Inputs::of(resource, task),
            needs_retry,
        };
        (resource.uid().to_owned(), attempt)
    });
    attempts.extend(
        reconciled
            .buffer_unordered(RESOURCES_AT_ONCE)
            .collect::<Vec<_>>()
            .await,
    );
}

/// Pauses between retries that double each time.
#[derive(Default)]
struct Backoff {
    pause: Duration,
    /// The time of the next retry, if one is scheduled.
    at: Option<Instant>,
}

impl Backoff {
    fn schedule(&mut self) -> Instant {
        *self.at.get_or_insert_with(|| {
            self.pause = (self.pause * 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            Instant::now() + self.pause
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_conditions_of_another_writer_do_not_make_a_resource_due() {
        let inputs = |version: &str, generation: i64, status: Value| {
            let metadata = json!({
                "name": "alice", "resourceVersion": version, "generation": generation,
                "managedFields": [{"manager": version}],
            });
            let resource: Object =
                serde_json::from_value(json!({"metadata": metadata, "status": status})).unwrap();
            Inputs::of(&resource, &Task::Apply("alice".to_owned()))
        };
        let own = inputs("1", 1, json!({"conditions": [{"type": "NotReady"}]}));
        assert_eq!(
            own,
            inputs(
                "2",
                1,
                json!({"conditions": [{"type": "Ready"}], "secret": "alice"})
            )
        );
        assert_ne!(own, inputs("2", 2, Value::Null));
        assert_ne!(own, inputs("2", 1, json!({"secret": "kafka-alice"})));
    }
}
