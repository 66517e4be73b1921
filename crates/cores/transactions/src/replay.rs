//! Replaying the log, the end of loading, and unloading. Committed and replayed records have the same effect.

use std::sync::Arc;

use strom_types::{ErrorCode, Mono, WallMs};

use crate::coordinator::{Coordinator, Step, refuse};
use crate::effect::Effect;
use crate::record::Record;
use crate::timers::Timer;

impl Coordinator {
    /// Replays one record. Call it in the order of offsets, before [`Coordinator::loaded`].
    pub fn replay(&mut self, record: &Record) {
        let id = record.transactional_id();
        let known = self
            .transactions
            .get(id)
            .and_then(|transaction| transaction.committed.as_ref());
        let before = known.map_or(0, |metadata| metadata.partitions.len());
        let after = match record {
            Record::Transaction { value, .. } => {
                self.transactions.entry(Arc::clone(id)).or_default().committed = Some(Arc::clone(value));
                value.partitions.len()
            }
            Record::Tombstone { .. } => {
                self.transactions.remove(id);
                0
            }
        };
        self.partitions = (self.partitions + after).saturating_sub(before);
    }

    /// Ends the replay. The timeouts of ongoing transactions start again, and transactions that were ending are
    /// completed.
    pub fn loaded(&mut self, now: Mono, wall: WallMs, effects: &mut Vec<Effect>) {
        let mut step = Step { now, wall, effects };
        let ids: Vec<Arc<str>> = self.transactions.keys().cloned().collect();
        if self.rules.finish_after_load {
            for id in &ids {
                self.enter_state(&mut step, id);
            }
        }
        self.producer_ids.fill(step.effects);
        let remove_at = step.after(self.config.remove_expired_interval_ms);
        self.timers.schedule(remove_at, Timer::RemoveExpired);
    }

    /// Leadership of the partition is lost. Every waiting request gets NOT_COORDINATOR, and all state is dropped.
    pub fn unload(&mut self, effects: &mut Vec<Effect>) {
        let mut step = Step {
            now: Mono::default(),
            wall: WallMs::default(),
            effects,
        };
        for waiter in self.appends.drain() {
            refuse(&mut step, waiter, ErrorCode::NotCoordinator);
        }
        for transaction in std::mem::take(&mut self.transactions).into_values() {
            for addition in transaction.deferred {
                refuse(&mut step, addition.waiter, ErrorCode::NotCoordinator);
            }
        }
        self.timers.clear();
        self.partitions = 0;
    }
}
