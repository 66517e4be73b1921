//! Decides what to do with each resource, from the metadata and status of all resources.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;
use strom_declarations::{
    CLUSTER_LABEL, ClaimError, Management, TopicClaim, TopicOwners, topic_owners, user_names,
};

use crate::kind::ResourceKind;
use crate::kubernetes::Object;
use crate::status::{Failure, Reason};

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

impl Policy {
    pub(crate) fn finalizer(&self) -> String {
        finalizer_of(&self.cluster)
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
            ResourceKind::Users => TopicOwners::new(),
        };
        let task = |resource: &Object| {
            if !self.selects(resource) {
                Task::Release
            } else if resource.is_terminating() {
                let name = self.name_to_delete(kind, resource, &owners);
                name.map_or(Task::Abandon, |name| Task::Delete(name.to_owned()))
            } else if management(resource) == Management::Unmanaged {
                Task::ReportUnmanaged
            } else if management(resource) == Management::Paused {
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

    fn topic_owners<'a>(&self, resources: &'a [Object]) -> TopicOwners<'a> {
        let candidates = resources
            .iter()
            .filter(|resource| self.selects(resource) && !resource.is_terminating());
        topic_owners(candidates.map(claim).collect())
    }

    fn name_to_delete<'a>(
        &self,
        kind: ResourceKind,
        resource: &'a Object,
        owners: &TopicOwners<'_>,
    ) -> Option<&'a str> {
        let was_applied = resource.finalizers().contains(&self.finalizer());
        if !was_applied || !self.deletes(kind) || management(resource) != Management::Managed {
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

/// Contains the cluster, because the operators of several clusters can share a namespace.
pub(crate) fn finalizer_of(cluster: &str) -> String {
    format!("operator.strom/{cluster}")
}

fn claim(resource: &Object) -> TopicClaim<'_, Option<&Time>> {
    TopicClaim {
        resource: resource.name(),
        created: resource.metadata.creation_timestamp.as_ref(),
        management: management(resource),
        declared: declared_topic(resource),
        applied: applied_topic(resource),
    }
}

fn topic_to_apply<'a>(resource: &'a Object, owners: &TopicOwners<'_>) -> Result<&'a str, Failure> {
    claim(resource).check(owners).map_err(|error| match error {
        ClaimError::Conflict { .. } => Reason::ResourceConflict.because(error),
        ClaimError::Renamed { .. } | ClaimError::Internal(_) => Reason::NotSupported.because(error),
    })
}

pub(crate) fn declared_topic(resource: &Object) -> &str {
    let in_spec = resource.spec.get("topicName").and_then(Value::as_str);
    in_spec.unwrap_or_else(|| resource.name())
}

fn applied_topic(resource: &Object) -> Option<&str> {
    resource.status.get("topicName")?.as_str()
}

fn management(resource: &Object) -> Management {
    Management::of(|key| resource.annotation(key))
}
