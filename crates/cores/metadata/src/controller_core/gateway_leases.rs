//! Leases of gateways. A gateway without a stream is removed from the image after a grace period.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::Mono;
use uuid::Uuid;

use crate::features::LINKS_LEVEL;
use crate::image::Image;

/// Without pings, a gateway needs longer than one grace period to notice that the previous leader hangs.
const GRACE_PERIODS_AFTER_ELECTION: u32 = 3;

#[derive(Clone, Copy, Debug, Default)]
struct Lease {
    streams: u32,
    /// When a gateway without a stream is removed.
    end: Mono,
}

/// Leases are not replicated. A new active controller starts them again.
pub(super) struct GatewayLeases {
    grace: Duration,
    leases: BTreeMap<Uuid, Lease>,
}

impl GatewayLeases {
    pub(super) fn new(grace: Duration) -> Self {
        GatewayLeases {
            grace,
            leases: BTreeMap::new(),
        }
    }

    /// Gives every gateway time to connect to a new leader. Some have connected while it was applying earlier entries.
    pub(super) fn restart(&mut self, image: &Image, now: Mono) {
        self.leases.retain(|_, lease| lease.streams > 0);
        let has_pings = image.feature_level() >= LINKS_LEVEL;
        let periods = if has_pings {
            1
        } else {
            GRACE_PERIODS_AFTER_ELECTION
        };
        self.add_missing(image, now + self.grace * periods);
    }

    pub(super) fn follow(&mut self, image: &Image, now: Mono) {
        self.leases
            .retain(|id, lease| lease.streams > 0 || image.gateway(*id).is_some());
        self.add_missing(image, now + self.grace);
    }

    fn add_missing(&mut self, image: &Image, end: Mono) {
        for gateway in image.gateways() {
            self.leases.entry(gateway.id).or_insert(Lease { streams: 0, end });
        }
    }

    pub(super) fn connected(&mut self, id: Uuid) {
        self.leases.entry(id).or_default().streams += 1;
    }

    pub(super) fn disconnected(&mut self, id: Uuid, since: Mono) {
        let end = since + self.grace;
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.streams = lease.streams.saturating_sub(1);
            lease.end = lease.end.max(end);
        }
    }

    /// Removes and returns the gateways whose grace period is over.
    pub(super) fn take_expired(&mut self, now: Mono) -> Vec<Uuid> {
        let expired: Vec<Uuid> = self
            .leases
            .iter()
            .filter(|(_, lease)| lease.streams == 0 && lease.end <= now)
            .map(|(id, _)| *id)
            .collect();
        for id in &expired {
            self.leases.remove(id);
        }
        expired
    }

    pub(super) fn next_expiry(&self) -> Option<Mono> {
        self.leases
            .values()
            .filter(|lease| lease.streams == 0)
            .map(|lease| lease.end)
            .min()
    }
}
