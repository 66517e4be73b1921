//! Producer ids allocated in advance, so that no request has to wait for the controllers.

use std::collections::VecDeque;

use strom_types::{ErrorCode, ProducerId};

use crate::effect::Effect;

/// Number of ids after an allocation.
const TARGET_COUNT: usize = 100;
/// With fewer ids, more are allocated.
const REFILL_BELOW: usize = 50;

#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    available: VecDeque<ProducerId>,
    is_requested: bool,
}

impl ProducerIds {
    /// Returns an id that no producer has used. COORDINATOR_LOAD_IN_PROGRESS if there is none, as in Kafka. Clients
    /// retry it.
    pub(crate) fn take(&mut self, effects: &mut Vec<Effect>) -> Result<ProducerId, ErrorCode> {
        let id = self.available.pop_front();
        self.fill(effects);
        id.ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    pub(crate) fn receive(&mut self, ids: Vec<ProducerId>, effects: &mut Vec<Effect>) {
        self.is_requested = false;
        self.available.extend(ids);
        self.fill(effects);
    }

    pub(crate) fn fill(&mut self, effects: &mut Vec<Effect>) {
        if !self.is_requested && self.available.len() < REFILL_BELOW {
            self.is_requested = true;
            let count = TARGET_COUNT - self.available.len();
            effects.push(Effect::AllocateProducerIds { count });
        }
    }
}
