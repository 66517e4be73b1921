//! Output of a raft member in one turn.

use strom_raft_node::{
    IncomingSnapshot, Outbox, OutgoingSnapshot, PeerUnreachable, ProposalId, ProposeError, RaftId, ReadError,
    ReadId,
};

use crate::clock::MS;
use crate::message::{Addr, Body};
use crate::network::SimEvent;
use crate::node_context::NodeContext;

fn controller_index(id: RaftId) -> usize {
    id.node()
        .and_then(|node| usize::try_from(node.get()).ok())
        .unwrap_or(0)
}

pub(super) fn send_all(ctx: &mut NodeContext, from: usize, out: &mut TurnOutput) {
    for (to, body) in std::mem::take(&mut out.packets) {
        ctx.send(Addr::Controller(from), Addr::Controller(to), body);
    }
    for (to, snapshot) in std::mem::take(&mut out.snapshots) {
        // Raft must learn the outcome in any case: after some time the snapshot counts as lost.
        let peer = RaftId::from_raft(snapshot.envelope.to);
        ctx.send(
            Addr::Controller(from),
            Addr::Controller(to),
            Body::Snapshot(snapshot),
        );
        if let Some(peer) = peer {
            let packet = Body::SnapshotFate {
                peer,
                delivered: false,
            };
            let later = ctx.now + 500 * MS;
            let incarnation = ctx.incarnation(Addr::Controller(from));
            let own = Addr::Controller(from);
            ctx.net.schedule(
                later,
                SimEvent::Packet(Box::new(crate::network::Packet::local(own, incarnation, packet))),
            );
        }
    }
}

/// Collects the output by kind.
#[derive(Default)]
pub(super) struct TurnOutput {
    packets: Vec<(usize, Body)>,
    snapshots: Vec<(usize, IncomingSnapshot)>,
    pub(super) proposed: Vec<(ProposalId, Result<u64, ProposeError>)>,
    pub(super) read: Vec<(ReadId, bool)>,
}

impl Outbox for TurnOutput {
    fn send(&mut self, to: RaftId, envelope: strom_proto::v1::RaftEnvelope) -> Result<(), PeerUnreachable> {
        self.packets.push((controller_index(to), Body::Raft(envelope)));
        Ok(())
    }

    fn send_snapshot(&mut self, snapshot: OutgoingSnapshot) {
        let mut chunks = Vec::new();
        while let Ok(Some(chunk)) = snapshot
            .source
            .chunk(u32::try_from(chunks.len()).unwrap_or(u32::MAX))
        {
            chunks.push(chunk);
        }
        let incoming = IncomingSnapshot {
            envelope: snapshot.envelope,
            chunks,
        };
        self.snapshots.push((controller_index(snapshot.to), incoming));
    }

    fn proposed(&mut self, id: ProposalId, outcome: Result<u64, ProposeError>) {
        self.proposed.push((id, outcome));
    }

    fn read_ready(&mut self, id: ReadId, outcome: Result<u64, ReadError>) {
        self.read.push((id, outcome.is_ok()));
    }
}
