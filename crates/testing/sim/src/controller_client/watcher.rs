//! The metadata watch of a broker or a gateway: `MetadataWatcher` as a state machine.

use strom_grpc_client::{KnownControllers, MetadataChange, WatchError, WatchState};
use strom_links::LinkReport;
use strom_metadata::Image;
use strom_types::{BrokerEpoch, MetadataOffset, Mono};

use super::endpoints;
use crate::message::{Addr, Body, ControllerRequest, Updates};
use crate::mutants::Mutant;
use crate::network::Link;
use crate::node_context::NodeContext;

pub(crate) struct Watcher {
    state: WatchState,
    /// The open stream, or the time of the next attempt to open one.
    stream: Result<(u64, Link), Mono>,
}

impl Watcher {
    pub(crate) fn new(ctx: &mut NodeContext, now: Mono, controllers: usize) -> Self {
        let first = super::endpoint(ctx.rng.index(controllers));
        Watcher {
            state: WatchState::new(ctx.times.watch, endpoints(controllers), first),
            stream: Err(now),
        }
    }

    pub(crate) fn image(&self) -> &Image {
        self.state.image()
    }

    pub(crate) fn applied(&self) -> MetadataOffset {
        self.state.applied()
    }

    /// The controllers in the metadata, if there are any. The watch uses their addresses from then on.
    pub(crate) fn controllers(&mut self) -> Option<KnownControllers> {
        let known = KnownControllers::of(self.state.image(), None)?;
        self.state.follow(known.members.clone());
        Some(known)
    }

    pub(crate) fn knows_controllers(&self) -> bool {
        self.state.knows_controllers()
    }

    /// This hides most faults of the replicas' rule E2, so the mutant of E2 switches off both.
    pub(crate) fn begin_at_registration(&mut self, ctx: &NodeContext, epoch: BrokerEpoch) {
        if !ctx.is_without(Mutant::WatchRegistration) && ctx.rules.act_only_when_registered {
            self.state.begin_at_registration(epoch);
        }
    }

    pub(crate) fn promise(&mut self, timeline: u64) {
        self.state.promise(timeline);
    }

    pub(crate) fn committed(&mut self, ctx: &NodeContext, own: Addr, index: MetadataOffset) {
        if !ctx.is_without(Mutant::WatchQuorum) {
            self.state.committed(ctx.mono(own), index);
        }
    }

    pub(crate) fn advance(&mut self, ctx: &mut NodeContext, own: Addr, links: &LinkReport) {
        let now = ctx.mono(own);
        let is_over = self.stream.is_ok()
            && (self.state.check_link(links).is_err() || self.state.overdue(now).is_some());
        match self.stream {
            Ok((_, link)) if is_over || ctx.is_broken(link) => self.ended(now),
            Err(due) if now >= due => {
                let request = self.state.begin(now, "");
                let to = Addr::at(self.state.endpoint());
                let Some(link) = ctx.connect(own, to) else {
                    return self.ended(now);
                };
                let call = ctx.number();
                let request = ControllerRequest::Watch(request);
                ctx.send(own, to, Body::ControllerRequest { call, request });
                self.stream = Ok((call, link));
            }
            _ => {}
        }
    }

    fn ended(&mut self, now: Mono) {
        self.stream = Err(now + self.state.ended());
    }

    /// Handles updates of the current stream.
    pub(crate) fn handle_updates(
        &mut self,
        ctx: &mut NodeContext,
        own: Addr,
        call: u64,
        updates: Updates,
    ) -> Vec<MetadataChange> {
        let now = ctx.mono(own);
        let mut changes = Vec::new();
        if !self.stream.is_ok_and(|(open, _)| open == call) {
            return changes;
        }
        for update in updates {
            match self.state.take(now, update) {
                Ok(change) => changes.extend(change),
                Err(WatchError::BeforeRegistration(_) | WatchError::EarlierTimeline) => {
                    self.ended(now);
                    break;
                }
                Err(error) => ctx.invariants.fail(format!("metadata watch of {own:?}: {error}")),
            }
        }
        changes
    }

    /// Handles the end of a stream.
    pub(crate) fn refused(&mut self, ctx: &NodeContext, own: Addr, call: u64) {
        if self.stream.is_ok_and(|(open, _)| open == call) {
            self.ended(ctx.mono(own));
        }
    }
}
