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
}

impl KnownControllers {
    pub fn configured(endpoints: Vec<String>) -> Self {
        KnownControllers {
            published: false,
            voters: endpoints.clone(),
            members: endpoints,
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
        })
    }

    /// Whether `image` lists every controller that may lead. A controller is added to the metadata before it may
    /// lead. By then every broker has applied that, unless it was out of service and is still behind.
    pub fn are_all_known(image: &Image, applied: MetadataOffset, committed: MetadataOffset) -> bool {
        image.controllers().next().is_none() || applied >= committed
    }
}
