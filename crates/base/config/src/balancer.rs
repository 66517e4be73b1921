//! The settings of the balancer, which controllers and brokers share.

use std::time::Duration;

use crate::effective::Effective;
use crate::layers::BrokerLayers;

/// `strom.balancer.mode`. Each mode includes the ones before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BalancerMode {
    Off,
    Repair,
    Full,
}

impl BalancerMode {
    pub fn name(self) -> &'static str {
        match self {
            BalancerMode::Off => "off",
            BalancerMode::Repair => "repair",
            BalancerMode::Full => "full",
        }
    }
}

/// A broker gets the lowest default rate once for each share of cores, memory and disk that it has.
const SHARE_CORES: u64 = 8;
const SHARE_MEMORY_BYTES: u64 = 15 << 30;
const SHARE_DISK_BYTES: u64 = 2_000_000_000_000;
const SHARES_MAX: u64 = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BalancerConfig {
    pub mode: BalancerMode,
    /// Time after which a broker that is down counts as lost.
    pub broker_timeout: Duration,
    /// Usage above which replicas leave a disk.
    pub disk_percent: u64,
    /// Time between two plans, and between two reports of a broker.
    pub interval: Duration,
    /// Bytes per second for reassignments, in each direction. `None` = not set.
    pub rate: Option<u64>,
}

impl BalancerConfig {
    /// The default rate of a small broker.
    pub const DEFAULT_RATE_MIN: u64 = 50 << 20;

    /// The rate while the balancer is on, for a broker whose smallest disk has `disk_bytes`.
    ///
    /// Copies compete with clients for the network and the disk, whose bandwidths are unknown. So the scarcest resource
    /// decides: a container without limits sees all cores and memory of its host, and a small disk is copied soon enough.
    pub fn default_rate(cores: usize, memory_bytes: u64, disk_bytes: u64) -> u64 {
        let shares = (cores as u64 / SHARE_CORES)
            .min(memory_bytes / SHARE_MEMORY_BYTES)
            .min(disk_bytes / SHARE_DISK_BYTES);
        Self::DEFAULT_RATE_MIN * shares.clamp(1, SHARES_MAX)
    }

    pub fn of(layers: BrokerLayers<'_>) -> Self {
        let from = Effective::broker(layers);
        let name = from.text("strom.balancer.mode").unwrap_or_default();
        let mut modes = [BalancerMode::Repair, BalancerMode::Full].into_iter();
        let mode = modes.find(|mode| mode.name().eq_ignore_ascii_case(&name));
        BalancerConfig {
            mode: mode.unwrap_or(BalancerMode::Off),
            broker_timeout: from.millis("strom.balancer.broker.timeout.ms"),
            disk_percent: from.positive("strom.balancer.disk.percent"),
            interval: from.millis("strom.internal.balancer.interval.ms"),
            rate: from.opt_int("strom.reassignment.rate").map(i64::unsigned_abs),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_rate_grows_with_the_scarcest_resource() {
        let mib = |cores, gib: u64, tb: u64| {
            BalancerConfig::default_rate(cores, gib << 30, tb * 1_000_000_000_000) >> 20
        };
        assert_eq!([mib(1, 0, 0), mib(8, 32, 10)], [50, 50]);
        assert_eq!([mib(2, 256, 20), mib(64, 8, 20), mib(64, 256, 1)], [50, 50, 50]);
        assert_eq!(
            [mib(16, 32, 10), mib(64, 256, 10), mib(192, 768, 100)],
            [100, 250, 400]
        );
    }
}
