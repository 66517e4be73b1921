//! The balancer of the active controller, with the waits of its task.

use strom_metadata::{Balancer, Command, Image, RequestId};
use strom_types::Mono;

use crate::node_context::NodeContext;
use crate::scenario::Scenario;

pub(super) struct Balancing {
    pub(super) balancer: Balancer,
    /// The command whose answer the next step waits for.
    pub(super) submitted: Option<RequestId>,
    due: Mono,
}

impl Balancing {
    pub(super) fn new(scenario: Scenario, now: Mono) -> Option<Self> {
        (scenario == Scenario::Balancer).then(|| Balancing {
            balancer: Balancer::new(scenario.controller_configs(), now),
            submitted: None,
            due: now,
        })
    }

    pub(super) fn step(&mut self, ctx: &mut NodeContext, image: &Image, now: Mono) -> Option<Command> {
        if self.submitted.is_some() || now < self.due || ctx.balancer_paused {
            return None;
        }
        let moves = self.balancer.step(image, now);
        self.due = now + self.balancer.pause();
        for planned in &moves {
            ctx.trace.line(ctx.now, format_args!("balancer: {planned:?}"));
            ctx.balancer_moves.push(ctx.now);
        }
        match moves.is_empty() {
            true => self.balancer.updated_record(image).map(Command::UpdateMoves),
            false => Some(Command::Balance(moves)),
        }
    }
}
