//! Checks what a demotion does to the partitions.

use strom_metadata::{BrokerSessions, Command, Context, ControllerSettings, Demotion, Image, evaluate};
use strom_types::{Mono, WallMs};

use crate::invariants::CheckResult;
use crate::node_context::NodeContext;

/// HarmlessDemotion: no partition loses its leader without a successor, and no ISR falls below its minimum. The command
/// is evaluated alone, because its entry may have other changes too.
pub(super) fn check_demotion(ctx: &NodeContext, image: &Image, demotion: Demotion) -> CheckResult {
    let context = Context {
        settings: &ControllerSettings::default(),
        sessions: &BrokerSessions::new(ctx.times.session),
        now: Mono(0),
        wall: WallMs(0),
    };
    let demoted = evaluate(Command::DemoteBroker(demotion), image, &context).image;
    for (key, before) in image.partitions() {
        let least = usize::try_from(before.min_isr_in_force()).map_or(0, |min| min.min(before.isr.len()));
        let after = demoted.partition(key);
        if !after.is_some_and(|after| {
            after.isr.len() >= least && (after.leader.is_some() || before.leader.is_none())
        }) {
            return Err(format!(
                "HarmlessDemotion: {key} changes from {before:?} to {after:?}"
            ));
        }
    }
    Ok(())
}
