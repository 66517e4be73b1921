//! The loss of a broker, which the balancer must repair.

use super::World;
use crate::broker_node::broker_id;
use crate::clock::SECOND;
use crate::message::Addr;

const REPAIR_MAX: u64 = 30 * SECOND;
/// The balancer is at rest after this time without a move. Brokers count as unstable for 6 s.
const REST: u64 = 8 * SECOND;

impl World {
    /// Keeps a broker down until others have all replicas that can move. After its return, the moves must end.
    pub(crate) fn lose_broker(&mut self) -> Result<(), String> {
        self.until(
            REPAIR_MAX,
            "all replicas are in sync",
            World::is_everything_in_sync,
        )?;
        let at = self.ctx.rng.index(self.brokers.len());
        self.crash_broker(at, true);
        self.restarts.insert(Addr::Broker(at), u64::MAX);
        self.until(REPAIR_MAX, "other brokers have the lost replicas", |world| {
            world.ctx.invariants.image.partitions().all(|(_, state)| {
                let cannot_move = state.leader.is_none() || state.replicas.len() == world.brokers.len();
                cannot_move || !state.replicas.contains(&broker_id(at))
            })
        })?;
        self.restarts.remove(&Addr::Broker(at));
        let returned = self.ctx.now;
        self.until(REPAIR_MAX, "the balancer is at rest", |world| {
            let last = world
                .ctx
                .balancer_moves
                .last()
                .map_or(returned, |last| returned.max(*last));
            world.ctx.now >= last + REST
        })
    }
}
