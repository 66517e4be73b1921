//! The rules by which `strom apply` and the operator choose the resources to apply.

use std::collections::HashMap;

/// Assigns a resource to the operator of a cluster.
pub const CLUSTER_LABEL: &str = "strimzi.io/cluster";

/// Whether the annotations of a resource allow changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Management {
    Managed,
    Paused,
    /// Another resource can take over the topic.
    Unmanaged,
}

impl Management {
    /// `annotation` returns the value of an annotation of the resource.
    pub fn of<'a>(annotation: impl Fn(&str) -> Option<&'a str>) -> Self {
        let is =
            |key: &str, word: &str| annotation(key).is_some_and(|value| value.eq_ignore_ascii_case(word));
        if is("strimzi.io/managed", "false") {
            Self::Unmanaged
        } else if is("strimzi.io/pause-reconciliation", "true") {
            Self::Paused
        } else {
            Self::Managed
        }
    }
}

/// The names of a `KafkaUser` in Kafka: without and with a certificate.
pub fn user_names(name: &str) -> [String; 2] {
    [name.to_owned(), format!("CN={name}")]
}

/// The claim of a `KafkaTopic` to its topic. `T` is a time.
#[derive(Debug)]
pub struct TopicClaim<'a, T> {
    /// The name of the resource.
    pub resource: &'a str,
    pub created: T,
    pub management: Management,
    /// The topic in its spec.
    pub declared: &'a str,
    /// The topic in its status.
    pub applied: Option<&'a str>,
}

/// Why a `KafkaTopic` is not applied.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error("topic {from} cannot be renamed to {to}; restore spec.topicName, and create another KafkaTopic")]
    Renamed { from: String, to: String },
    #[error("topic {0} is internal, because its name starts with __; delete this KafkaTopic")]
    Internal(String),
    #[error("topic {topic} is managed by the KafkaTopic {owner}")]
    Conflict { topic: String, owner: String },
}

/// The name of the resource that manages each topic.
pub type TopicOwners<'a> = HashMap<&'a str, &'a str>;

/// A topic belongs to the resource that has already applied it, or else to the oldest one. An unmanaged resource comes
/// last. It only protects its topic from being deleted.
pub fn topic_owners<T: Ord>(mut claims: Vec<TopicClaim<'_, T>>) -> TopicOwners<'_> {
    claims.sort_by(|a, b| a.precedence().cmp(&b.precedence()));
    let mut owners = HashMap::new();
    for claim in claims {
        owners
            .entry(claim.applied.unwrap_or(claim.declared))
            .or_insert(claim.resource);
    }
    owners
}

impl<'a, T> TopicClaim<'a, T> {
    fn precedence(&self) -> (bool, bool, &T, &str) {
        let is_unmanaged = self.management == Management::Unmanaged;
        (is_unmanaged, self.applied.is_none(), &self.created, self.resource)
    }

    /// The topic that this resource may change.
    pub fn check(&self, owners: &TopicOwners<'_>) -> Result<&'a str, ClaimError> {
        let topic = self.declared;
        if let Some(applied) = self.applied.filter(|applied| *applied != topic) {
            return Err(ClaimError::Renamed {
                from: applied.to_owned(),
                to: topic.to_owned(),
            });
        }
        if topic.starts_with("__") {
            return Err(ClaimError::Internal(topic.to_owned()));
        }
        match owners.get(topic) {
            Some(&owner) if owner != self.resource => Err(ClaimError::Conflict {
                topic: topic.to_owned(),
                owner: owner.to_owned(),
            }),
            _ => Ok(topic),
        }
    }
}
