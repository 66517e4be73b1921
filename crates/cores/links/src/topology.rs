//! The nodes to which a process has links.

use std::collections::BTreeMap;

use strom_metadata::{Image, LINKS_LEVEL};
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, NodeId};

/// A process with a broker, a controller or both.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Peer {
    pub broker: Option<PeerBroker>,
    pub has_controller: bool,
    /// `None` if the configuration has only the controller's address.
    pub controller_id: Option<NodeId>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerBroker {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    pub rack: Option<String>,
    pub fenced: bool,
    pub demoted: bool,
}

impl Peer {
    /// Its broker, unless that is fenced.
    pub fn live_broker(&self) -> Option<&PeerBroker> {
        self.broker.as_ref().filter(|broker| !broker.fenced)
    }
}

/// The part of the metadata that links depend on. It does not keep an image alive.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Topology {
    /// 0 until the process has received metadata.
    pub index: MetadataOffset,
    pub cluster_id: String,
    /// Whether all nodes answer pings.
    pub has_pings: bool,
    /// By endpoint.
    pub peers: BTreeMap<String, Peer>,
}

impl Topology {
    /// `controllers` are the endpoints under which this process knows them, with their ids.
    pub fn new(image: &Image, controllers: impl IntoIterator<Item = (String, Option<NodeId>)>) -> Self {
        let mut peers = BTreeMap::<String, Peer>::new();
        // A new broker may have the address of one that has gone.
        let mut brokers: Vec<_> = image.brokers().collect();
        brokers.sort_by_key(|broker| (!broker.fenced, broker.epoch));
        for broker in brokers {
            peers.entry(broker.endpoint.clone()).or_default().broker = Some(PeerBroker {
                id: broker.id,
                epoch: broker.epoch,
                rack: broker.rack.clone(),
                fenced: broker.fenced,
                demoted: broker.demoted,
            });
        }
        for (endpoint, id) in controllers {
            let peer = peers.entry(endpoint).or_default();
            (peer.has_controller, peer.controller_id) = (true, id);
        }
        Topology {
            index: image.index,
            cluster_id: image.cluster_id().to_owned(),
            has_pings: image.feature_level() >= LINKS_LEVEL,
            peers,
        }
    }

    /// Removes the parts of a reply that are not from the node at `endpoint`. An outdated address can lead to another one.
    pub fn verified(&self, endpoint: &str, mut reply: v1::PingReply) -> v1::PingReply {
        let unknown = Peer::default();
        let peer = self.peers.get(endpoint).unwrap_or(&unknown);
        let is_ours = |cluster_id: &str| self.cluster_id.is_empty() || self.cluster_id == cluster_id;
        reply.broker = reply.broker.filter(|found| {
            let expected = peer
                .broker
                .as_ref()
                .map(|broker| (broker.id.get(), broker.epoch.get()));
            is_ours(&found.cluster_id) && expected == Some((found.broker_id, found.broker_epoch))
        });
        reply.controller = reply.controller.filter(|found| {
            let is_expected = peer.controller_id.is_none_or(|id| id.get() == found.node_id);
            is_ours(&found.cluster_id) && peer.has_controller && is_expected
        });
        reply
    }

    pub(crate) fn describe(&self, endpoint: &str) -> v1::LinkPeer {
        let peer = self.peers.get(endpoint);
        v1::LinkPeer {
            endpoint: endpoint.to_owned(),
            broker_id: peer.and_then(|peer| Some(peer.broker.as_ref()?.id.get())),
            controller_id: peer.and_then(|peer| Some(peer.controller_id?.get())),
        }
    }
}
