//! The controllers' endpoints: the configured ones, until the metadata has them.

use strom_metadata::{ControllerImage, Image};
use strom_types::{MetadataOffset, NodeId};

use crate::WrongNode;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KnownControllers {
    /// Whether the endpoints come from the metadata.
    pub published: bool,
    pub members: Vec<String>,
    /// The members that may lead.
    pub voters: Vec<String>,
    /// The id and endpoint of each member whose id is known.
    pub(crate) ids: Vec<(NodeId, String)>,
}

impl KnownControllers {
    pub fn configured(endpoints: Vec<String>) -> Self {
        KnownControllers {
            published: false,
            voters: endpoints.clone(),
            members: endpoints,
            ids: Vec::new(),
        }
    }

    /// The endpoints in the metadata. `None` if it has none. The controller `local` of this process is replaced by
    /// its local endpoint.
    pub fn of(image: &Image, local: Option<&(NodeId, String)>) -> Option<Self> {
        let endpoint = |known: &ControllerImage| match local {
            Some((node, name)) if *node == known.id.node => name.clone(),
            _ => known.endpoint.clone(),
        };
        let voters: Vec<String> = image
            .controllers()
            .filter(|known| known.voter)
            .map(endpoint)
            .collect();
        let mut members: Vec<String> = image.controllers().map(endpoint).collect();
        // A node whose disk was replaced may be listed twice.
        members.dedup();
        (!voters.is_empty()).then_some(KnownControllers {
            published: true,
            members,
            voters,
            ids: image
                .controllers()
                .map(|known| (known.id.node, endpoint(known)))
                .collect(),
        })
    }

    /// The members' endpoints, each with its id if that is known.
    pub fn with_ids(&self) -> impl Iterator<Item = (String, Option<NodeId>)> {
        self.members.iter().map(|endpoint| {
            let known = self.ids.iter().rfind(|(_, at)| at == endpoint);
            (endpoint.clone(), known.map(|(id, _)| *id))
        })
    }

    /// Checks that `replier` is the controller at `endpoint`. If the host name is outdated, another controller can
    /// reply. Without both ids, the reply cannot be checked and counts.
    pub fn wrong_node(&self, endpoint: &str, replier: Option<NodeId>) -> Option<WrongNode> {
        let replier = replier?;
        let mut expected = self.ids.iter().filter(|(_, at)| at == endpoint).peekable();
        (expected.peek().is_some() && expected.all(|(id, _)| *id != replier))
            .then_some(WrongNode::OtherController(replier))
    }

    /// Whether `image` lists every controller that may lead. A controller is added to the metadata before it may
    /// lead. By then every broker has applied that, unless it was out of service and is still behind.
    pub fn are_all_known(image: &Image, applied: MetadataOffset, committed: MetadataOffset) -> bool {
        image.controllers().next().is_none() || applied >= committed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_cannot_reply_for_another_one() {
        let known = KnownControllers {
            ids: vec![(NodeId(1), "a:1".into()), (NodeId(2), "b:1".into())],
            ..KnownControllers::configured(vec!["a:1".into(), "b:1".into(), "no-id:1".into()])
        };
        let counts = |node: Option<i32>| known.wrong_node("a:1", node.map(NodeId)).is_none();
        assert_eq!(
            [Some(1), Some(2), Some(3), None].map(counts),
            [true, false, false, true]
        );
        assert_eq!(known.wrong_node("no-id:1", Some(NodeId(3))), None);
    }
}
