//! The second phase of ending a transaction: a marker in each of its partitions, then the record that completes it.

use std::sync::Arc;

use strom_types::ErrorCode;

use crate::coordinator::{Coordinator, Step};
use crate::effect::{Effect, TxnMarker};
use crate::event::{MarkerOutcome, MarkerToken, TopicPartition};
use crate::partitions::Partitions;
use crate::timers::Timer;
use crate::transaction::PendingMarkers;

const FIRST_RETRY_MS: i64 = 50;
const LAST_RETRY_MS: i64 = 5_000;

impl Coordinator {
    /// The outcome is committed. Sends the markers.
    pub(crate) fn start_markers(&mut self, step: &mut Step<'_>, id: &Arc<str>) {
        let token = MarkerToken {
            coordinator_epoch: self.coordinator_epoch,
            number: self.next_marker,
        };
        self.next_marker = self.next_marker.saturating_add(1);
        let Some(transaction) = self.transactions.get_mut(id) else {
            return;
        };
        let partitions = transaction
            .committed
            .as_ref()
            .map(|metadata| metadata.partitions.clone());
        let partitions = partitions.unwrap_or_default();
        transaction.markers = Some(PendingMarkers {
            token,
            missing: partitions.clone(),
            failed: Partitions::default(),
            retry_at: None,
            next_pause_ms: FIRST_RETRY_MS,
        });
        let is_complete = partitions.is_empty() || !self.rules.complete_when_marked;
        if !partitions.is_empty() {
            self.send_marker(step, id, partitions);
        }
        if is_complete {
            self.complete(step, id);
        }
    }

    pub(crate) fn on_markers_written(
        &mut self,
        step: &mut Step<'_>,
        id: &Arc<str>,
        token: MarkerToken,
        outcomes: &[(TopicPartition, MarkerOutcome)],
    ) {
        let rules = self.rules;
        let transaction = self.transactions.get_mut(id);
        let markers = transaction.and_then(|transaction| transaction.markers.as_mut());
        // Reports on an earlier transaction are ignored.
        let Some(markers) = markers.filter(|markers| markers.token == token || !rules.match_markers) else {
            return;
        };
        for (partition, outcome) in outcomes {
            match outcome {
                // INVALID_PRODUCER_EPOCH: the partition knows a later epoch, so the transaction has already ended
                // there.
                MarkerOutcome::Written
                | MarkerOutcome::Deleted
                | MarkerOutcome::Failed(ErrorCode::InvalidProducerEpoch) => markers.complete(partition),
                MarkerOutcome::Failed(_) if !rules.repeat_failed_markers => markers.complete(partition),
                MarkerOutcome::Failed(_) => markers.fail(partition),
            }
        }
        self.continue_markers(step, id);
    }

    /// Completes the transaction when all markers are written. Otherwise it schedules a retry of those that failed.
    fn continue_markers(&mut self, step: &mut Step<'_>, id: &Arc<str>) {
        let transaction = self.transactions.get(id);
        let markers = transaction.and_then(|transaction| transaction.markers.as_ref());
        match markers {
            Some(markers) if markers.missing.is_empty() => self.complete(step, id),
            Some(markers) if !markers.failed.is_empty() => self.retry_later(step, id),
            _ => {}
        }
    }

    /// Schedules a retry for failed markers, or for the record that completes the transaction.
    pub(crate) fn retry_later(&mut self, step: &Step<'_>, id: &Arc<str>) {
        let transaction = self.transactions.get_mut(id);
        let markers = transaction.and_then(|transaction| transaction.markers.as_mut());
        if let Some(markers) = markers.filter(|markers| markers.retry_at.is_none()) {
            let retry_at = step.after(markers.next_pause_ms);
            markers.retry_at = Some(retry_at);
            markers.next_pause_ms = LAST_RETRY_MS.min(markers.next_pause_ms * 2);
            self.timers.schedule(retry_at, Timer::Markers(Arc::clone(id)));
        }
    }

    pub(crate) fn retry_markers(&mut self, step: &mut Step<'_>, id: &Arc<str>) {
        let transaction = self.transactions.get_mut(id);
        let markers = transaction.and_then(|transaction| transaction.markers.as_mut());
        let Some(markers) = markers.filter(|markers| markers.retry_at.is_some_and(|at| at <= step.now))
        else {
            return;
        };
        markers.retry_at = None;
        let failed = std::mem::take(&mut markers.failed);
        if failed.is_empty() {
            self.continue_markers(step, id);
        } else {
            self.send_marker(step, id, failed);
        }
    }

    fn send_marker(&self, step: &mut Step<'_>, id: &Arc<str>, partitions: Partitions) {
        let Some(transaction) = self.transactions.get(id) else {
            return;
        };
        if let (Some(metadata), Some(markers)) = (&transaction.committed, &transaction.markers) {
            step.effects.push(Effect::WriteMarker(TxnMarker {
                token: markers.token,
                transactional_id: Arc::clone(id),
                producer: metadata.producer,
                committed: metadata.state.ending().unwrap_or(false),
                partitions,
                version: metadata.client_version,
            }));
        }
    }

    fn complete(&mut self, step: &mut Step<'_>, id: &Arc<str>) {
        let Some(transaction) = self.transactions.get(id) else {
            return;
        };
        let Some(metadata) = transaction
            .committed
            .as_ref()
            .filter(|_| !transaction.is_pending())
        else {
            return;
        };
        if let Some(committed) = metadata.state.ending() {
            let next = metadata.completed(committed, step.wall);
            self.write(step, id, next, None);
        }
    }
}
