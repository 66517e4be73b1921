//! Decides what to do with each resource, from the metadata and status of all resources.

use std::collections::HashMap;

use serde_json::Value;

use crate::kind::{CLUSTER_LABEL, ResourceKind};
use crate::kubernetes::Object;
use crate::status::{Failure, Reason};

const MANAGED: &str = "strimzi.io/managed";
const PAUSED: &str = "strimzi.io/pause-reconciliation";

/// Which resources the operator applies, and what it must not change.
#[derive(Debug)]
pub struct Policy {
    /// The value of the label `strimzi.io/cluster`.
    pub cluster: String,
    /// Whether a topic is deleted with its resource.
    pub deletes_topics: bool,
    /// Users that no resource may change.
    pub reserved_users: Vec<String>,
}

/// What a resource needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Change the topic or user with this name to match the spec.
    Apply(String),
    /// The resource is deleted. Delete the topic or user with this name, too.
    Delete(String),
    /// The resource is deleted, and its topic or user stays.
    Abandon,
    /// The resource belongs to another cluster, but it may still have the finalizer of this one.
    Release,
    ReportPaused,
    ReportUnmanaged,
    Refuse(Failure),
}

/// The names of a `KafkaUser` in Kafka: without and with a certificate.
pub(crate) fn user_names(name: &str) -> [String; 2] {
    [name.to_owned(), format!("CN={name}")]
}

impl Policy {
    /// Contains the cluster, because the operators of several clusters can share a namespace.
    pub(crate) fn finalizer(&self) -> String {
        format!("operator.strom/{}", self.cluster)
    }

    /// Whether a topic or user is deleted with its resource. Only then does the resource need the finalizer.
    pub(crate) fn deletes(&self, kind: ResourceKind) -> bool {
        kind == ResourceKind::Users || self.deletes_topics
    }

    pub(crate) fn selects(&self, resource: &Object) -> bool {
        resource.label(CLUSTER_LABEL) == Some(self.cluster.as_str())
    }

    /// The tasks of all resources of a kind, in the same order.
    pub(crate) fn tasks(&self, kind: ResourceKind, resources: &[Object]) -> Vec<Task> {
        let owners = match kind {
            ResourceKind::Topics => self.topic_owners(resources),
            ResourceKind::Users => HashMap::new(),
        };
        let task = |resource: &Object| {
            if !self.selects(resource) {
                Task::Release
            } else if resource.is_terminating() {
                let name = self.name_to_delete(kind, resource, &owners);
                name.map_or(Task::Abandon, |name| Task::Delete(name.to_owned()))
            } else if is_unmanaged(resource) {
                Task::ReportUnmanaged
            } else if is_paused(resource) {
                Task::ReportPaused
            } else {
                let name = match kind {
                    ResourceKind::Topics => topic_to_apply(resource, &owners),
                    ResourceKind::Users => self.user_to_apply(resource),
                };
                name.map_or_else(Task::Refuse, |name| Task::Apply(name.to_owned()))
            }
        };
        resources.iter().map(task).collect()
    }

    /// The resource that manages each topic: the one that has already applied it, or else the oldest one. An unmanaged
    /// resource comes last. It only protects its topic from being deleted.
    fn topic_owners<'a>(&self, resources: &'a [Object]) -> HashMap<&'a str, &'a Object> {
        let mut candidates: Vec<&Object> = resources.iter().collect();
        candidates.retain(|resource| self.selects(resource) && !resource.is_terminating());
        candidates.sort_by_key(|&resource| {
            let created = &resource.metadata.creation_timestamp;
            (
                is_unmanaged(resource),
                applied_topic(resource).is_none(),
                created,
                resource.name(),
            )
        });
        let mut owners = HashMap::new();
        for resource in candidates {
            let topic = applied_topic(resource).unwrap_or_else(|| declared_topic(resource));
            owners.entry(topic).or_insert(resource);
        }
        owners
    }

    fn name_to_delete<'a>(
        &self,
        kind: ResourceKind,
        resource: &'a Object,
        owners: &HashMap<&str, &Object>,
    ) -> Option<&'a str> {
        let was_applied = resource.finalizers().contains(&self.finalizer());
        if !was_applied || !self.deletes(kind) || is_unmanaged(resource) || is_paused(resource) {
            return None;
        }
        match kind {
            ResourceKind::Topics => applied_topic(resource).filter(|topic| !owners.contains_key(topic)),
            ResourceKind::Users => self.user_to_apply(resource).ok(),
        }
    }

    fn user_to_apply<'a>(&self, resource: &'a Object) -> Result<&'a str, Failure> {
        let names = user_names(resource.name());
        match names.iter().find(|name| self.reserved_users.contains(name)) {
            Some(user) => Err(Reason::ResourceConflict.because(format!(
                "user {user} is reserved: the operator logs in with it, or it is in sasl.users of the Helm chart"
            ))),
            None => Ok(resource.name()),
        }
    }
}

fn topic_to_apply<'a>(resource: &'a Object, owners: &HashMap<&str, &Object>) -> Result<&'a str, Failure> {
    let topic = declared_topic(resource);
    if let Some(applied) = applied_topic(resource).filter(|applied| *applied != topic) {
        return Err(Reason::NotSupported.because(format!(
            "topic {applied} cannot be renamed to {topic}; restore spec.topicName, and create another KafkaTopic"
        )));
    }
    if topic.starts_with("__") {
        return Err(Reason::NotSupported.because(format!(
            "topic {topic} is internal, because its name starts with __; delete this KafkaTopic"
        )));
    }
    match owners.get(topic).filter(|owner| owner.name() != resource.name()) {
        Some(owner) => Err(Reason::ResourceConflict.because(format!(
            "topic {topic} is managed by the KafkaTopic {}",
            owner.name()
        ))),
        None => Ok(topic),
    }
}

pub(crate) fn declared_topic(resource: &Object) -> &str {
    let in_spec = resource.spec.get("topicName").and_then(Value::as_str);
    in_spec.unwrap_or_else(|| resource.name())
}

fn applied_topic(resource: &Object) -> Option<&str> {
    resource.status.get("topicName")?.as_str()
}

fn is_unmanaged(resource: &Object) -> bool {
    resource
        .annotation(MANAGED)
        .is_some_and(|value| value.eq_ignore_ascii_case("false"))
}

fn is_paused(resource: &Object) -> bool {
    resource
        .annotation(PAUSED)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
