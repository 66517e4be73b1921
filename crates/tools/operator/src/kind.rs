//! Strimzi's kinds of resources.

use strom_declarations::{TOPIC, USER};

use crate::kubernetes::CustomKind;

/// A kind of resources that the operator applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceKind {
    /// `KafkaTopic` resources.
    Topics,
    /// `KafkaUser` resources.
    Users,
}

impl ResourceKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Topics => TOPIC,
            Self::Users => USER,
        }
    }

    pub(crate) fn in_kubernetes(self) -> CustomKind {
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
