//! The result of a task, and the status of a resource that reports it in Strimzi's format.

use std::fmt;

use serde::Serialize;
use serde_json::{Value, json};
use strom_declarations::Error;

use crate::kubernetes::{KubernetesError, Object};

/// Messages can quote the resource, which must not become too large to store.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// The `reason` of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Reason {
    InvalidResource,
    NotSupported,
    ResourceConflict,
    /// A mirror still copies the topic.
    Mirrored,
    /// Adopting the topic could delete its records earlier.
    RetentionShortened,
    /// The Secret that the resource refers to has no usable password.
    PasswordMissing,
    /// The user may not read or change a Secret.
    SecretNotAllowed,
    KafkaError,
    KubernetesError,
}

/// Why a resource is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

/// What the status of a resource reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Topic { name: String, id: String },
    User { name: String, secret: Option<String> },
    Paused,
    Unmanaged,
    Failed(Failure),
}

impl Reason {
    pub(crate) fn because(self, message: impl fmt::Display) -> Failure {
        Failure {
            reason: self,
            message: message.to_string().chars().take(MESSAGE_CHARS_MAX).collect(),
        }
    }

    /// Fails if there are errors.
    pub(crate) fn unless_empty(self, errors: &[Error]) -> Result<(), Failure> {
        let messages: Vec<String> = errors.iter().map(Error::to_string).collect();
        match messages.is_empty() {
            true => Ok(()),
            false => Err(self.because(messages.join("; "))),
        }
    }

    /// Whether the cause can disappear without a change of the resources.
    pub(crate) fn is_retriable(self) -> bool {
        !matches!(self, Self::InvalidResource | Self::NotSupported)
    }
}

impl From<KubernetesError> for Failure {
    fn from(error: KubernetesError) -> Self {
        Reason::KubernetesError.because(error)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic { .. } | Self::User { .. } => f.write_str("ready"),
            Self::Paused => f.write_str("paused"),
            Self::Unmanaged => f.write_str("unmanaged"),
            Self::Failed(failure) => write!(f, "not ready: {}", failure.message),
        }
    }
}

impl Outcome {
    /// The fields to merge into the status, or `None` if it has them already.
    pub(crate) fn status_change(&self, resource: &Object, now: &str) -> Option<Value> {
        let condition = |kind: &str, status: &str| {
            let since = transition_time(resource, kind, status).unwrap_or(now);
            let mut condition = json!({"type": kind, "status": status, "lastTransitionTime": since});
            if let (Self::Failed(failure), Some(fields)) = (self, condition.as_object_mut()) {
                fields.insert("reason".to_owned(), json!(failure.reason));
                fields.insert("message".to_owned(), json!(failure.message));
            }
            condition
        };
        let ready = [condition("Ready", "True")];
        let mut status = match self {
            Self::Topic { name, id } => json!({"conditions": ready, "topicName": name, "topicId": id}),
            Self::User { name, secret } => json!({"conditions": ready, "username": name, "secret": secret}),
            Self::Paused => json!({"conditions": [condition("ReconciliationPaused", "True")]}),
            Self::Unmanaged => {
                json!({"conditions": [condition("Unmanaged", "True")], "topicName": null, "topicId": null})
            }
            // kubectl shows Ready, and the health check of Argo CD looks for NotReady.
            Self::Failed(_) => {
                json!({"conditions": [condition("Ready", "False"), condition("NotReady", "True")]})
            }
        };
        let fields = status.as_object_mut()?;
        fields.insert(
            "observedGeneration".to_owned(),
            json!(resource.metadata.generation),
        );
        let differs =
            |(key, value): (&String, &Value)| resource.status.get(key).unwrap_or(&Value::Null) != value;
        fields.iter().any(differs).then_some(status)
    }
}

/// Whether an operator has applied the current spec.
pub(crate) fn is_ready(resource: &Object) -> bool {
    let observed = resource.status.get("observedGeneration").and_then(Value::as_i64);
    observed.is_some()
        && observed == resource.metadata.generation
        && find_condition(resource, "Ready", "True").is_some()
}

/// Whether the resource was applied to the topic with this id, and not only to a namesake in another cluster.
pub(crate) fn reports_topic_id(resource: &Object, id: &str) -> bool {
    resource.status.get("topicId").and_then(Value::as_str) == Some(id)
}

/// Since when the resource has this condition.
fn transition_time<'a>(resource: &'a Object, kind: &str, status: &str) -> Option<&'a str> {
    find_condition(resource, kind, status)?
        .get("lastTransitionTime")?
        .as_str()
}

fn find_condition<'a>(resource: &'a Object, kind: &str, status: &str) -> Option<&'a Value> {
    let text = |condition: &'a Value, key: &str| condition.get(key)?.as_str();
    let mut conditions = resource.status.get("conditions")?.as_array()?.iter();
    conditions.find(|has| text(has, "type") == Some(kind) && text(has, "status") == Some(status))
}
