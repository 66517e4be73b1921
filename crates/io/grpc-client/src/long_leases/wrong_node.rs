//! The node that replies if a controller's address is outdated.

use std::fmt;

use strom_proto::convert::error_code;
use strom_proto::status::from_status;
use strom_types::{ErrorCode, NodeId};
use tonic::Status;

/// A node that has replied in place of the controller that was called.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WrongNode {
    OtherController(NodeId),
    OtherCluster,
}

impl WrongNode {
    /// The wrong node that has ended a heartbeat stream with `status`, if the status shows one.
    pub fn from_status(status: &Status) -> Option<Self> {
        (error_code(from_status(status).code) == ErrorCode::InconsistentClusterId)
            .then_some(Self::OtherCluster)
    }
}

impl fmt::Display for WrongNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherController(node) => write!(f, "another controller, {}", node.get()),
            Self::OtherCluster => f.write_str("another cluster"),
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::convert::service_error;
    use strom_proto::status::to_status;

    use super::*;

    #[test]
    fn only_another_cluster_id_shows_another_cluster() {
        let refusal = |code| WrongNode::from_status(&to_status(&service_error(code, "refused")));
        assert_eq!(
            refusal(ErrorCode::InconsistentClusterId),
            Some(WrongNode::OtherCluster)
        );
        assert_eq!(refusal(ErrorCode::ClusterAuthorizationFailed), None);
        assert_eq!(WrongNode::from_status(&Status::unavailable("starting")), None);
    }
}
