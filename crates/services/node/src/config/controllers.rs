//! Reads and validates the configured controllers.

use strom_settings::Settings;
use strom_types::NodeId;

use super::{ConfigError, LOCAL_CONTROLLER, Roles};

const KEY: &str = "strom.controller.bootstrap";
/// Kafka's keys for the controllers.
const KAFKA_KEYS: [&str; 2] = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];

/// A configured controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Voter {
    /// Always set if this process is a controller.
    pub(super) node_id: Option<NodeId>,
    pub(super) endpoint: String,
}

/// Parses the list, whose entries have the form `[ID@]ADDRESS`.
pub(super) fn from_settings(settings: &Settings) -> Result<Vec<Voter>, ConfigError> {
    let parse = |entry: String| {
        let (node_id, endpoint) = match entry.split_once('@') {
            Some((id, endpoint)) => {
                let id = id.parse().map_err(|_| ConfigError::Voter(entry.clone()))?;
                (Some(NodeId(id)), endpoint.to_owned())
            }
            None => (None, entry),
        };
        Ok(Voter { node_id, endpoint })
    };
    settings.list(KEY).into_iter().map(parse).collect()
}

/// Only a single node with its own controller may omit the controllers' addresses. Several nodes without them would
/// form separate clusters.
pub(super) fn check(
    settings: &Settings,
    voters: &[Voter],
    alone: bool,
    roles: Roles,
) -> Result<(), ConfigError> {
    let others = KAFKA_KEYS.iter().any(|key| settings.list(key).len() > 1);
    let needs_none = alone && roles.controller && !others;
    if voters.is_empty() && !needs_none {
        return Err(ConfigError::Missing {
            key: KEY,
            role: "process",
        });
    }
    match voters.iter().find(|voter| voter.node_id.is_none()) {
        Some(voter) if roles.controller => Err(ConfigError::Voter(voter.endpoint.clone())),
        _ => Ok(()),
    }
}

/// The endpoints for calls to the quorum. The controller in this process is called directly.
pub(super) fn endpoints(voters: &[Voter], me: Option<NodeId>, is_controller: bool) -> Vec<String> {
    let own = is_controller.then(|| LOCAL_CONTROLLER.to_owned());
    let others = voters
        .iter()
        .filter(|voter| !is_controller || voter.node_id != me)
        .map(|voter| voter.endpoint.clone());
    own.into_iter().chain(others).collect()
}

pub(super) fn with_ids(voters: &[Voter]) -> Vec<(NodeId, String)> {
    let with_id = |voter: &Voter| Some((voter.node_id?, voter.endpoint.clone()));
    voters.iter().filter_map(with_id).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::config;
    use super::*;

    #[test]
    fn controllers_need_the_ids_of_the_others() {
        let quorum =
            |role: &str, voters: &str| config(&format!("node.id=1 process.roles={role} {KEY}={voters}"));
        let controller = quorum("controller", "1@127.0.0.1:1,2@127.0.0.1:2").unwrap();
        assert_eq!(controller.controllers, [LOCAL_CONTROLLER, "127.0.0.1:2"]);
        let refused = quorum("controller", "127.0.0.1:1,127.0.0.1:2").unwrap_err();
        assert!(matches!(refused, ConfigError::Voter(_)), "{refused}");
        let broker = quorum("broker", "127.0.0.1:1,127.0.0.1:2").unwrap();
        assert_eq!(broker.controllers, ["127.0.0.1:1", "127.0.0.1:2"]);
    }

    #[test]
    fn only_a_single_node_may_omit_the_controllers() {
        config("node.id=0").unwrap();
        config("node.id=0 controller.quorum.voters=0@kafka:9093").unwrap();
        for set in [
            "process.roles=broker",
            "process.roles=gateway",
            "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093",
            "controller.quorum.bootstrap.servers=a:9093,b:9093",
        ] {
            let refused = config(&format!("node.id=0 {set}")).unwrap_err();
            assert!(
                matches!(refused, ConfigError::Missing { key: KEY, .. }),
                "{set}: {refused}"
            );
        }
    }
}
