//! The run of `Scenario::Network`: clients must continue during one fault that is never repaired.

use super::World;
use super::network_faults::NetworkBreaker;
use crate::clients::{ClientNode, Prober};
use crate::clock::{MS, SECOND};
use crate::invariants::PartitionFacts;
use crate::message::Addr;

/// The longest time without a success for any kind of request.
const PAUSE_MAX: u64 = 10 * SECOND;
/// The cluster has no fault for this time. Reports about links count only after some seconds.
const HEALTHY: u64 = 5 * SECOND;
/// Leaders may change for this time after the fault has begun.
const UNSETTLED: u64 = 15 * SECOND;
/// Longer than a demotion, so that one that ends and begins again is noticed.
const SETTLED: u64 = 15 * SECOND;
const STEP: u64 = 100 * MS;

impl World {
    pub(crate) fn continue_during_fault(&mut self) -> Result<(), String> {
        self.until(PAUSE_MAX, "every kind of request has succeeded", |world| {
            world.probers().all(Prober::has_begun)
        })?;
        let disturbances = self.disturbances();
        let healthy = HEALTHY + self.ctx.rng.below(SECOND);
        self.expect_progress(healthy, "no fault")?;
        if self.disturbances() != disturbances {
            let what = format!("{:?}, before {disturbances:?}", self.disturbances());
            return Err(self.describe(&format!("Undisturbed: tunnels, demotions and errors are {what}")));
        }
        let fault = format!("{} in {:?}", self.inject_lasting_fault(), self.ctx.layout);
        self.faults_injected += 1;
        self.expect_progress(UNSETTLED, &fault)?;
        let epochs = self.leader_epochs();
        self.expect_progress(SETTLED, &fault)?;
        match self.leader_epochs() == epochs {
            true => Ok(()),
            false => Err(self.describe(&format!("Settled: leaders still change during {fault}"))),
        }
    }

    /// Returns its description.
    fn inject_lasting_fault(&mut self) -> String {
        if self.ctx.rng.one_in(12) {
            let survivor = self.ctx.rng.index(self.controllers.len());
            for lost in (0..self.controllers.len()).filter(|at| *at != survivor) {
                self.crash(Addr::Controller(lost), true);
                self.restarts.insert(Addr::Controller(lost), u64::MAX);
            }
            return "the loss of the quorum".to_owned();
        }
        let mut breaker = NetworkBreaker { world: self };
        let fault = breaker.draw_network_fault();
        fault.iter().for_each(|fault| breaker.break_network(fault));
        fault.map(|fault| format!("{fault:?}")).unwrap_or_default()
    }

    fn expect_progress(&mut self, duration: u64, fault: &str) -> Result<(), String> {
        let end = self.ctx.now + duration;
        while self.ctx.now < end {
            self.run_to(self.ctx.now + STEP)?;
            let mut oldest = self.clients.iter().filter_map(ClientNode::oldest_success);
            if let Some((_, what)) = oldest.find(|(at, _)| self.ctx.now - at > PAUSE_MAX) {
                return Err(self.describe(&format!("Progress: {what} pauses during {fault}")));
            }
        }
        Ok(())
    }

    fn probers(&self) -> impl Iterator<Item = &Prober> {
        self.clients.iter().filter_map(|client| match client {
            ClientNode::Prober(prober) => Some(prober),
            _ => None,
        })
    }

    fn disturbances(&self) -> [u64; 3] {
        let errors = self.probers().map(|prober| prober.errors).sum();
        [self.ctx.tunnels, self.ctx.demotions, errors]
    }

    pub(crate) fn leader_epochs(&self) -> u64 {
        self.ctx
            .invariants
            .facts
            .values()
            .map(PartitionFacts::leader_epochs)
            .sum()
    }
}
