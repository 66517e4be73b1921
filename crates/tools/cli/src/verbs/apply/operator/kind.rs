//! Strimzi's kinds of resources, and the label that assigns a resource to a cluster.

use clap::ValueEnum;
use strom_declarations::{TOPIC, USER};
use strom_kubernetes_client::CustomKind;

pub(super) const CLUSTER_LABEL: &str = "strimzi.io/cluster";

/// A kind of resources that the operator applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ResourceKind {
    /// KafkaTopic resources
    Topics,
    /// KafkaUser resources
    Users,
}

impl ResourceKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Topics => TOPIC,
            Self::Users => USER,
        }
    }

    pub(super) fn in_kubernetes(self) -> CustomKind {
        CustomKind {
            group: "kafka.strimzi.io",
            // Where both are served, v1 hides the deprecated fields of v1beta2, such as `operation` of an ACL.
            versions: &["v1beta2", "v1"],
            plural: match self {
                Self::Topics => "kafkatopics",
                Self::Users => "kafkausers",
            },
        }
    }
}
