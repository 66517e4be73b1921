//! Replies to heartbeats wait until this node has confirmed that it still leads, as in
//! `crates/services/controller/src/active/heartbeat_confirmations.rs`.

use std::collections::BTreeMap;

use strom_metadata::unconfirmed_heartbeat;
use strom_proto::v1;
use strom_raft_node::ReadId;
use strom_types::{MetadataOffset, Mono};

use super::Raft;
use crate::feature_level::FeatureLevel;
use crate::message::{Addr, Body, ControllerReply};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

/// Replies with their receivers and calls.
type Replies = Vec<((Addr, u64), v1::BrokerHeartbeatReply)>;

pub(super) struct HeartbeatReplies {
    own: Addr,
    /// These share the next confirmation.
    queued: Replies,
    next_confirmation: Mono,
    confirming: BTreeMap<ReadId, Replies>,
    /// The metadata index at which this node has become the active controller.
    pub(super) leads_from: MetadataOffset,
}

impl HeartbeatReplies {
    pub(super) fn new(own: Addr) -> Self {
        HeartbeatReplies {
            own,
            queued: Vec::new(),
            next_confirmation: Mono(0),
            confirming: BTreeMap::new(),
            leads_from: MetadataOffset(0),
        }
    }

    pub(super) fn add(&mut self, ctx: &NodeContext, to: (Addr, u64), mut reply: v1::BrokerHeartbeatReply) {
        let is_inherited = reply.deposed_at == Some(self.leads_from.get());
        if ctx.is_without(Mutant::DeposedAt) || (is_inherited && ctx.is_without(Mutant::SnapshotDeposes)) {
            reply.deposed_at = reply.deposed_at.map(|_| 0);
        } else if ctx.level == FeatureLevel::Previous {
            reply.deposed_at = None;
        }
        self.queued.push((to, reply));
    }

    pub(super) fn advance(&mut self, ctx: &mut NodeContext, raft: &mut Raft, read: &[(ReadId, bool)]) {
        for (id, is_confirmed) in read {
            if let Some(replies) = self.confirming.remove(id) {
                self.send(ctx, replies, *is_confirmed);
            }
        }
        let now = ctx.mono(self.own);
        if self.queued.is_empty() || now < self.next_confirmation {
            return;
        }
        self.next_confirmation = now + ctx.times.confirmation_pause;
        let replies = std::mem::take(&mut self.queued);
        match raft.read_index() {
            Ok(id) => drop(self.confirming.insert(id, replies)),
            Err(_) => self.send(ctx, replies, false),
        }
    }

    /// The leadership has ended.
    pub(super) fn fail_all(&mut self, ctx: &mut NodeContext) {
        let confirming = std::mem::take(&mut self.confirming).into_values().flatten();
        let replies = confirming.chain(self.queued.drain(..)).collect();
        self.send(ctx, replies, false);
    }

    fn send(&self, ctx: &mut NodeContext, replies: Replies, is_confirmed: bool) {
        for ((to, call), reply) in replies {
            let reply = ControllerReply::Heartbeat(match is_confirmed {
                true => reply,
                false => unconfirmed_heartbeat(&reply),
            });
            ctx.send(self.own, to, Body::ControllerReply { call, reply });
        }
    }
}
