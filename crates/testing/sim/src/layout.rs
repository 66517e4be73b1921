//! Which processes share a machine or a zone. Network faults never separate the processes of one machine.

use crate::message::Addr;
use crate::rng::Rng;
use crate::scenario::Scenario;

const ZONES: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Roles {
    /// Each process has a machine of its own.
    Separate,
    GatewaysInBrokers,
    /// Three machines, each with a controller, a broker and a gateway.
    AllOnThreeMachines,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub roles: Roles,
    /// Whether brokers register their zones as racks.
    pub has_racks: bool,
}

impl Layout {
    pub(crate) fn draw(rng: &mut Rng, scenario: Scenario) -> Self {
        // More gateways make a run slower, so other scenarios have them less often.
        let choices = if scenario == Scenario::Network { 3 } else { 10 };
        let is_fixed = scenario == Scenario::Balancer;
        Layout {
            roles: match rng.below(choices) {
                0 if !is_fixed => Roles::GatewaysInBrokers,
                1 if !is_fixed => Roles::AllOnThreeMachines,
                _ => Roles::Separate,
            },
            has_racks: !is_fixed && rng.one_in(2),
        }
    }

    /// The first process on the machine of `addr`.
    pub(crate) fn machine(self, addr: Addr) -> Addr {
        match (self.roles, addr) {
            (Roles::GatewaysInBrokers, Addr::Gateway(index)) => Addr::Broker(index),
            (Roles::AllOnThreeMachines, Addr::Gateway(index) | Addr::Broker(index)) => {
                Addr::Controller(index)
            }
            _ => addr,
        }
    }

    pub(crate) fn zone(self, addr: Addr) -> Option<usize> {
        match addr {
            Addr::Controller(index) | Addr::Broker(index) | Addr::Gateway(index) if self.has_racks => {
                Some(index % ZONES)
            }
            _ => None,
        }
    }
}
