//! Membership changes of the quorum, as in the controller service: one request at a time, step by step.

use std::collections::BTreeMap;

use strom_controller::{QuorumChange, QuorumRequest, QuorumStep, QuorumView};
use strom_metadata::Command;
use strom_raft_node::{Driver, OpenError, QuorumDescription, StorageId};
use strom_types::NodeId;

use super::outbox::TurnOutput;
use super::{ControllerNode, Raft, Running, node_id};
use crate::controller_client::endpoint;
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

impl ControllerNode {
    pub(crate) fn quorum(&self) -> Option<QuorumDescription> {
        self.running.as_ref().map(|running| running.raft.describe())
    }

    /// The id of the controller's disk. A new disk has a new id.
    pub(crate) fn storage(&self) -> StorageId {
        self.storage
    }

    /// Begins a membership change, unless one is in progress.
    pub(crate) fn change_quorum(&mut self, request: QuorumRequest) {
        if let Some(running) = &mut self.running {
            running.changing.get_or_insert_with(|| QuorumChange::new(request));
        }
    }

    /// Restarts Raft as a new member, after the quorum has admitted the controller's disk with this generation.
    pub(crate) fn admitted(&mut self, ctx: &mut NodeContext, generation: u32) {
        self.reopen(ctx, |raft| raft.join(generation));
    }

    /// Fails the requests that wait for Raft, and continues as another member.
    pub(super) fn reopen(
        &mut self,
        ctx: &mut NodeContext,
        open: impl FnOnce(Raft) -> Result<Raft, OpenError>,
    ) {
        if ctx.now < self.hangs_until {
            return;
        }
        let Some(mut running) = self.running.take() else {
            return;
        };
        let mut out = TurnOutput::default();
        running.raft.abandon(&mut out);
        running.watchers.handle_reads(&out.read);
        match open(running.raft) {
            Ok(mut raft) => {
                running.active.advance(ctx, &mut raft, &out.proposed, &out.read);
                ctx.trace.line(
                    ctx.now,
                    format_args!("controller {} is member {:?}", self.index, raft.id()),
                );
                self.running = Some(Running { raft, ..running });
            }
            Err(error) => self.broken(ctx, &error.to_string()),
        }
    }

    /// Crashes the controller and replaces its disk with an empty one.
    pub(crate) fn wipe(&mut self, ctx: &mut NodeContext) {
        self.crash(ctx);
        self.disk = strom_raft_node::store::MemoryDisk::new();
        if self.voters == 1 {
            // A controller that is configured as the only voter would form a new quorum.
            self.voters = 0;
        }
        self.stale = None;
        if !ctx.is_without(Mutant::NewDisk) {
            self.storage = StorageId::from_u128(u128::from(ctx.quorum_rng.next()) + 1);
        }
    }

    pub(super) fn advance_quorum_change(&mut self, ctx: &mut NodeContext) {
        let Some(Running {
            raft,
            active,
            changing,
            ..
        }) = &mut self.running
        else {
            return;
        };
        if !active.is_leading() {
            *changing = None;
        }
        let Some(change) = changing.as_mut().filter(|_| !active.is_writing()) else {
            return;
        };
        let founders = 0..self.voters;
        let configured: BTreeMap<NodeId, String> = founders.map(|at| (node_id(at), endpoint(at))).collect();
        let (quorum, image) = (raft.describe(), raft.machine().image().clone());
        let view = QuorumView {
            image: &image,
            quorum: &quorum,
            configured: &configured,
        };
        let mut step = change.next(&view);
        if let Ok(QuorumStep::Change(wanted)) = &step {
            match raft.change_members(wanted) {
                Ok(()) => ctx
                    .trace
                    .line(ctx.now, format_args!("controller {}: {wanted:?}", self.index)),
                Err(refused) => step = change.refused(&refused),
            }
        }
        match step {
            Ok(QuorumStep::Write(records)) => active.write(Command::ChangeControllers(records)),
            Ok(QuorumStep::AwaitBrokers(index)) => {
                if active.is_seen_by_brokers(index) {
                    change.seen_by_brokers();
                }
            }
            Ok(QuorumStep::HandOver) => {
                if let Some(next) = quorum.successor {
                    // If this fails, the operator repeats the request.
                    let _ = raft.transfer_leadership(next);
                }
                *changing = None;
            }
            Ok(QuorumStep::Change(_) | QuorumStep::Wait(_)) => {}
            Ok(QuorumStep::Done) | Err(_) => *changing = None,
        }
        self.act(ctx, |_: &mut Driver<_, _>| Ok(()));
    }
}
