//! Addresses of the other controllers, and the requests with which this controller joins a running quorum.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_metadata::{ControllerImage, FeatureRange, Image};
use strom_proto::v1;
use strom_proto::v1::change_quorum_request::Kind;
use strom_raft_node::transport::grpc::GrpcTransport;
use strom_raft_node::{QuorumDescription, RaftHandle, RaftId};
use strom_tasks::Shutdown;
use strom_types::NodeId;
use tracing::{info, warn};

use crate::recovery::ControllerRecovery;
use crate::state_machine::MetadataLog;

type Peers = BTreeMap<RaftId, Vec<String>>;

/// Keeps the transport's addresses up to date with the metadata.
pub(crate) async fn follow(
    node: NodeId,
    configured: BTreeMap<NodeId, String>,
    transport: Arc<GrpcTransport>,
    log: MetadataLog,
    stop: Shutdown,
) {
    let (mut changes, mut known) = (log.changes(), Peers::new());
    loop {
        changes.mark_unchanged();
        let peers = peers(&log.image(), node, &configured);
        if !peers.is_empty() && peers != known {
            set_peers(&transport, peers.clone());
        }
        known = peers;
        tokio::select! {
            () = stop.cancelled() => return,
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

fn set_peers(transport: &GrpcTransport, peers: Peers) {
    if let Err(error) = transport.set_peers(peers) {
        warn!(%error, "the metadata contains an invalid controller address");
    }
}

/// Includes the configured addresses: an address may change while there is no leader that could record it.
fn peers(image: &Image, node: NodeId, configured: &BTreeMap<NodeId, String>) -> Peers {
    let others = image.controllers().filter(|known| known.id.node != node);
    let peer = others.filter_map(|known| {
        let mut endpoints = vec![known.endpoint.clone()];
        let also = configured.get(&known.id.node);
        endpoints.extend(also.filter(|also| **also != known.endpoint).cloned());
        Some((RaftId::new(known.id.node, known.id.generation)?, endpoints))
    });
    peer.collect()
}

/// The steps with which this controller becomes a member.
#[derive(Clone)]
pub struct Admission {
    pub(crate) recovery: ControllerRecovery,
    pub(crate) features: FeatureRange,
    pub(crate) raft: RaftHandle,
    pub(crate) transport: Arc<GrpcTransport>,
}

impl Admission {
    /// The request to join, or `None` if this node is a member, knows a leader and has not changed its address.
    pub async fn join_request(&self) -> Option<v1::JoinQuorumRequest> {
        let quorum = self.raft.describe().await.ok()?;
        let takes_part = quorum.is_admitted && quorum.status.is_member;
        if takes_part && quorum.status.leader.is_some() && !self.has_moved(&quorum) {
            return None;
        }
        Some(v1::JoinQuorumRequest {
            cluster_id: self.recovery.cluster_id().to_owned(),
            node_id: self.recovery.node().get(),
            storage_id: storage(&quorum),
            endpoint: self.recovery.endpoint().to_owned(),
            features: Some(self.features.to_proto()),
            timeline: self.recovery.timeline(),
        })
    }

    /// The metadata that this controller has applied. It may be old.
    pub fn image(&self) -> Image {
        self.recovery.image()
    }

    pub fn recovery(&self) -> &ControllerRecovery {
        &self.recovery
    }

    /// Whether the metadata lets this member vote, although raft may not yet.
    pub async fn may_vote(&self) -> bool {
        let quorum = self.raft.describe().await;
        quorum.is_ok_and(|quorum| self.own_record(&quorum).is_some_and(|own| own.voter))
    }

    fn has_moved(&self, quorum: &QuorumDescription) -> bool {
        self.own_record(quorum)
            .is_some_and(|own| own.endpoint != self.recovery.endpoint())
    }

    fn own_record(&self, quorum: &QuorumDescription) -> Option<ControllerImage> {
        let image = self.recovery.image();
        let mut all = image.controllers();
        let own = all.find(|known| RaftId::new(known.id.node, known.id.generation) == Some(quorum.id));
        own.cloned()
    }

    /// Handles the leader's reply to a join request.
    pub async fn admitted(&self, reply: &v1::JoinQuorumReply) {
        let Ok(quorum) = self.raft.describe().await else {
            return;
        };
        if reply.generation == 0 {
            return;
        }
        let joins = RaftId::new(self.recovery.node(), reply.generation) != Some(quorum.id);
        if joins {
            info!(
                generation = reply.generation,
                "joining the quorum as a new member, with an empty log"
            );
            // This fails only if raft is stopping.
            let _ = self.raft.join(reply.generation);
        }
        if joins || self.recovery.image().controllers().next().is_none() {
            // These addresses are used until the first snapshot arrives.
            let others = reply
                .members
                .iter()
                .filter(|member| member.node_id != self.recovery.node().get());
            let peer = |member: &v1::QuorumMember| {
                let id = RaftId::new(NodeId(member.node_id), member.generation)?;
                Some((id, vec![member.endpoint.clone()]))
            };
            set_peers(&self.transport, others.filter_map(peer).collect());
        }
    }

    /// The request to become a voter, if this node is a learner.
    pub async fn vote_request(&self, timeout_ms: u32) -> Option<v1::ChangeQuorumRequest> {
        let quorum = self.raft.describe().await.ok()?;
        let learns = quorum.learners.iter().any(|member| member.raft_id == quorum.id);
        learns.then(|| v1::ChangeQuorumRequest {
            cluster_id: self.recovery.cluster_id().to_owned(),
            kind: Kind::Replace.into(),
            node_id: self.recovery.node().get(),
            storage_id: storage(&quorum),
            timeout_ms,
        })
    }
}

fn storage(quorum: &QuorumDescription) -> bytes::Bytes {
    let storage = quorum.storage.map(|storage| storage.as_bytes().to_vec());
    storage.unwrap_or_default().into()
}
