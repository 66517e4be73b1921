//! The broker's lease, and the grants that it gives to other brokers.

mod exchange;

use std::pin::pin;
use std::time::Duration;

use strom_locks::RwLock;
use strom_replication::{Grants, LeaseState, LeaseTimes, TimeWithLease};
use strom_tasks::Clock;
use strom_types::MetadataOffset;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::metrics::Metrics;
pub use exchange::{GrantExchange, is_planned};

/// Nothing announces that a lease has expired, so waiting requests look again after this time.
const EXPIRY_CHECK: Duration = Duration::from_millis(100);

pub struct SharedLease {
    clock: Clock,
    metrics: Metrics,
    exchange: RwLock<GrantExchange>,
    gap_ended: Notify,
    released: watch::Sender<MetadataOffset>,
    recovery_changes: watch::Sender<()>,
}

impl SharedLease {
    pub(crate) fn new(clock: Clock, metrics: Metrics) -> Self {
        SharedLease {
            clock,
            metrics,
            exchange: RwLock::new(GrantExchange::new(LeaseTimes::DEFAULT)),
            gap_ended: Notify::new(),
            released: watch::Sender::default(),
            recovery_changes: watch::Sender::default(),
        }
    }

    /// The current time and lease.
    pub fn now(&self) -> TimeWithLease {
        self.read(|exchange| exchange.grants.at(self.clock.mono()))
    }

    pub fn read<T>(&self, read: impl FnOnce(&GrantExchange) -> T) -> T {
        read(&self.exchange.read())
    }

    pub fn update<T>(&self, update: impl FnOnce(&mut GrantExchange) -> T) -> T {
        let mut exchange = self.exchange.write();
        let now = self.clock.mono();
        let is_pending = |exchange: &GrantExchange| exchange.grants.lease().state(now) == LeaseState::Pending;
        let was_pending = is_pending(&exchange);
        let awaited_recovery = exchange.awaits_recovery();
        let result = update(&mut exchange);
        if awaited_recovery != exchange.awaits_recovery() {
            self.recovery_changes.send_replace(());
        }
        if was_pending && !is_pending(&exchange) {
            self.metrics.lease_gap();
            self.gap_ended.notify_waiters();
        }
        result
    }

    pub fn update_grants<T>(&self, update: impl FnOnce(&mut Grants) -> T) -> T {
        self.update(|exchange| update(&mut exchange.grants))
    }

    /// See [`GrantExchange::promise`].
    pub fn awaits_recovery(&self) -> bool {
        self.read(GrantExchange::awaits_recovery)
    }

    /// Changes with [`awaits_recovery`](Self::awaits_recovery).
    pub fn recovery_changes(&self) -> watch::Receiver<()> {
        self.recovery_changes.subscribe()
    }

    pub fn is_in_gap(&self) -> bool {
        self.read(|it| it.grants.lease().state(self.clock.mono())) == LeaseState::Pending
    }

    /// Waits during a gap between grants, so that a read does not fail because of it.
    pub async fn await_grant(&self) {
        let mut began = None;
        while self.is_in_gap() {
            let now = self.clock.mono();
            if now.since(*began.get_or_insert(now)) > LeaseTimes::DEFAULT.gap_max {
                return;
            }
            let gap_ended = pin!(self.gap_ended.notified());
            if self.is_in_gap() {
                let _ = timeout(EXPIRY_CHECK, gap_ended).await;
            }
        }
    }

    /// The metadata entry up to which this broker has closed the partitions that it lost, and has sent their last records.
    pub fn released(&self) -> &watch::Sender<MetadataOffset> {
        &self.released
    }
}
