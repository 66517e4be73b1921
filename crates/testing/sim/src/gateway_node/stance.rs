//! Lets a gateway step aside while it has lost the cluster, as in `crates/services/gateway/src/stance.rs`.

use strom_links::GatewayStance;

use super::Running;
use crate::message::Addr;
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

impl Running {
    pub(super) fn follow_stance(&mut self, ctx: &mut NodeContext, own: Addr) {
        let (report, now) = (&self.links.report, ctx.mono(own));
        let (image, own_id) = (self.watcher.image(), &self.registration.request.gateway_id);
        let has_alternative = image.gateways().any(|other| *own_id != other.id.as_bytes()[..]);
        let next = GatewayStance::new(report, has_alternative);
        if next == self.stance || ctx.is_without(Mutant::StepAside) {
            self.catch_up = None;
            return;
        }
        if next == GatewayStance::Serving {
            let first = (report.metadata_offset, now + ctx.times.watch.lag_max);
            let (index, deadline) = *self.catch_up.get_or_insert(first);
            self.watcher.committed(ctx, own, index);
            if self.watcher.applied() < index && now < deadline {
                return;
            }
        }
        ctx.trace.line(ctx.now, format_args!("{own:?} is {next:?}"));
        self.stance = next;
        if next == GatewayStance::SteppedAside {
            self.close_ports(ctx, own);
        } else {
            ctx.net.routes.closed_ports.remove(&own);
        }
    }

    /// The calls of its clients end with their connections.
    fn close_ports(&mut self, ctx: &mut NodeContext, own: Addr) {
        ctx.net.routes.closed_ports.insert(own);
        for other in ctx.processes.keys() {
            if matches!(other, Addr::Client(_) | Addr::Broker(_)) {
                ctx.net.break_connection(own, *other);
            }
        }
        self.pending.clear();
        self.orders.clear();
        self.replies.clear();
    }
}
