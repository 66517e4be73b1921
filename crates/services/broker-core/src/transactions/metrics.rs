//! Metrics of the transaction coordinators.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use strom_transactions::TransactionCounts;

/// The metrics of all coordinators together. Cheap to clone.
#[derive(Clone, Default)]
pub struct TransactionMetrics {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    transactional_ids: Gauge,
    ongoing: Gauge,
    ending: Gauge,
    timed_out: Counter,
}

impl TransactionMetrics {
    pub fn register(&self, registry: &mut Registry) {
        let inner = &self.inner;
        for (name, help, gauge) in [
            (
                "strom_transactions_ids",
                "Transactional ids that this broker coordinates",
                &inner.transactional_ids,
            ),
            (
                "strom_transactions_ongoing",
                "Transactions that are open",
                &inner.ongoing,
            ),
            (
                "strom_transactions_ending",
                "Transactions whose markers are being written",
                &inner.ending,
            ),
        ] {
            registry.register(name, help, gauge.clone());
        }
        registry.register(
            "strom_transactions_timed_out",
            "Transactions that were aborted after their timeout",
            inner.timed_out.clone(),
        );
    }

    /// Replaces one coordinator's counts.
    pub(super) fn recount(&self, before: &TransactionCounts, now: &TransactionCounts) {
        let inner = &self.inner;
        for (gauge, before, now) in [
            (
                &inner.transactional_ids,
                before.transactional_ids,
                now.transactional_ids,
            ),
            (&inner.ongoing, before.ongoing, now.ongoing),
            (&inner.ending, before.ending, now.ending),
        ] {
            let signed = |count| i64::try_from(count).unwrap_or(i64::MAX);
            gauge.inc_by(signed(now) - signed(before));
        }
        inner
            .timed_out
            .inc_by(now.timed_out.saturating_sub(before.timed_out));
    }
}
