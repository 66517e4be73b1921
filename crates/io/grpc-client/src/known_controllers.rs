//! The controllers' endpoints: the configured ones, until the metadata has them.

use strom_metadata::{ControllerImage, Image};
use strom_types::{MetadataOffset, NodeId};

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

    /// Whether a reply from `node` is that of the controller at `endpoint`. If the host name is outdated, another
    /// controller can reply. Without both ids, the reply cannot be checked and counts.
    pub fn is_reply_of(&self, endpoint: &str, node: Option<NodeId>) -> bool {
        let expected = || {
            self.ids
                .iter()
                .filter(|(_, at)| at == endpoint)
                .map(|(id, _)| *id)
        };
        expected().next().is_none() || node.is_none_or(|node| expected().any(|id| id == node))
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
        let counts = |node: Option<i32>| known.is_reply_of("a:1", node.map(NodeId));
        assert_eq!(
            [Some(1), Some(2), Some(3), None].map(counts),
            [true, false, false, true]
        );
        assert!(known.is_reply_of("no-id:1", Some(NodeId(3))));
    }
}
