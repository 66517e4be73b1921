//! Transactions that time out, and transactional ids that expire.

use std::sync::Arc;

use strom_types::{ErrorCode, ExpiryHold, Mono, WallMs};

use crate::coordinator::{Coordinator, Step};
use crate::effect::{AbortReason, Effect};
use crate::producer::TransactionVersion;
use crate::record::Record;
use crate::state::TransactionState;
use crate::timers::Timer;

/// Maximum number of tombstones in one append.
const TOMBSTONES_PER_APPEND: usize = 1_024;

impl Coordinator {
    /// A transaction has begun, or was found open in the log.
    pub(crate) fn start_timeout(&mut self, step: &Step<'_>, id: &Arc<str>) {
        let transaction = self
            .transactions
            .get(id)
            .filter(|transaction| transaction.abort_at.is_none());
        if let Some(metadata) = transaction.and_then(|transaction| transaction.committed.as_ref()) {
            let abort_at = self.next_check(step.after(metadata.timeout_ms.into()));
            self.schedule_abort(id, abort_at);
        }
    }

    pub(crate) fn stop_timeout(&mut self, id: &Arc<str>) {
        let transaction = self.transactions.get_mut(id);
        if let Some(abort_at) = transaction.and_then(|transaction| transaction.abort_at.take()) {
            self.timers.cancel(abort_at, Timer::Transaction(Arc::clone(id)));
        }
    }

    /// Aborts the transaction. The epoch grows whatever version the client uses, so that later requests of the client
    /// are fenced.
    pub(crate) fn on_timeout(&mut self, step: &mut Step<'_>, id: &Arc<str>) {
        // Used if this attempt has no effect.
        let again_at = self.next_check(step.after(1));
        self.schedule_abort(id, again_at);
        let current = self
            .transactions
            .get(id)
            .and_then(|transaction| transaction.stable_state().ok());
        let Some(current) = current.cloned() else {
            return;
        };
        let version = match self.rules.fence_timed_out {
            true => TransactionVersion::V2,
            false => TransactionVersion::V0,
        };
        if let Ok(next) = self.ended(step, &current, false, version) {
            self.timed_out += 1;
            step.effects.push(Effect::Aborting {
                transactional_id: Arc::clone(id),
                producer: current.producer,
                reason: AbortReason::TimedOut,
            });
            self.write(step, id, next, None);
        }
    }

    fn schedule_abort(&mut self, id: &Arc<str>, abort_at: Mono) {
        if let Some(transaction) = self.transactions.get_mut(id) {
            transaction.abort_at = Some(abort_at);
            self.timers.schedule(abort_at, Timer::Transaction(Arc::clone(id)));
        }
    }

    /// Kafka looks for timed-out transactions at intervals, and clients rely on the additional time.
    fn next_check(&self, due: Mono) -> Mono {
        let interval_ms = u64::try_from(self.config.abort_timed_out_interval_ms).unwrap_or(0);
        let interval = interval_ms.saturating_mul(1_000_000).max(1);
        Mono(due.0.div_ceil(interval).saturating_mul(interval))
    }

    /// Applies to the following steps. Open transactions still time out.
    pub fn hold_expiry(&mut self, hold: ExpiryHold) {
        self.expiry_hold = hold;
    }

    /// Applies to the following steps.
    pub fn set_id_expiration(&mut self, expiration_ms: i64) {
        self.config.transactional_id_expiration_ms = expiration_ms;
    }

    pub(crate) fn remove_expired(&mut self, step: &mut Step<'_>) {
        let next_at = step.after(self.config.remove_expired_interval_ms);
        self.timers.schedule(next_at, Timer::RemoveExpired);
        let expired = self.idle().filter(|(last_update, _)| {
            let now = self.expiry_hold.time_for(*last_update, step.wall);
            now.0.saturating_sub(last_update.0) >= self.config.transactional_id_expiration_ms
        });
        let expired: Vec<Arc<str>> = expired.map(|(_, id)| Arc::clone(id)).collect();
        self.forget(step, &expired);
    }

    /// Makes room for another transactional id. At the limit, the ids that have been idle longest expire early, since
    /// some clients use a new id for each transaction. COORDINATOR_NOT_AVAILABLE if all ids are in use.
    pub(crate) fn make_room(&mut self, step: &mut Step<'_>) -> Result<(), ErrorCode> {
        let max = self.config.limits.transactional_ids_max;
        if self.transactions.len().saturating_sub(self.appends.tombstones()) < max {
            return Ok(());
        }
        let mut idle: Vec<_> = self
            .idle()
            .map(|(last_update, id)| (last_update, Arc::clone(id)))
            .collect();
        // Many ids expire together, because finding them means checking all.
        let count = (max / 8).max(1);
        if count < idle.len() {
            idle.select_nth_unstable(count);
            idle.truncate(count);
        }
        if idle.is_empty() {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let ids: Vec<Arc<str>> = idle.into_iter().map(|(_, id)| id).collect();
        self.forget(step, &ids);
        Ok(())
    }

    /// Transactional ids without an open transaction, and when each was last used.
    fn idle(&self) -> impl Iterator<Item = (WallMs, &Arc<str>)> {
        self.transactions.iter().filter_map(|(id, transaction)| {
            let metadata = transaction.stable_state().ok()?;
            (metadata.state != TransactionState::Ongoing).then_some((metadata.last_update, id))
        })
    }

    fn forget(&mut self, step: &mut Step<'_>, ids: &[Arc<str>]) {
        for ids in ids.chunks(TOMBSTONES_PER_APPEND) {
            let tombstones = ids.iter().map(|id| {
                if let Some(transaction) = self.transactions.get_mut(id) {
                    transaction.begin_append(None);
                }
                Record::Tombstone {
                    transactional_id: Arc::clone(id),
                }
            });
            let tombstones = tombstones.collect();
            self.append(step, tombstones, None);
        }
    }
}
