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

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BalancerConfig {
    pub mode: BalancerMode,
    /// Time after which a broker that is down counts as lost.
    pub broker_timeout: Duration,
    /// Usage above which replicas leave a disk.
    pub disk_percent: u64,
    /// Time between two plans, and between two reports of a broker.
    pub interval: Duration,
    /// Bytes per second for reassignments, in each direction. `None` = unlimited.
    pub rate: Option<u64>,
}

impl BalancerConfig {
    /// The rate while the balancer is on.
    pub const DEFAULT_RATE: u64 = 50 << 20;

    pub fn of(layers: BrokerLayers<'_>) -> Self {
        let from = Effective::broker(layers);
        let name = from.text("strom.balancer.mode").unwrap_or_default();
        let mut modes = [BalancerMode::Repair, BalancerMode::Full].into_iter();
        let mode = modes.find(|mode| mode.name().eq_ignore_ascii_case(&name));
        let rate = from.opt_int("strom.reassignment.rate").map(i64::unsigned_abs);
        BalancerConfig {
            mode: mode.unwrap_or(BalancerMode::Off),
            broker_timeout: from.millis("strom.balancer.broker.timeout.ms"),
            disk_percent: from.positive("strom.balancer.disk.percent"),
            interval: from.millis("strom.internal.balancer.interval.ms"),
            rate: rate.or(mode.map(|_| Self::DEFAULT_RATE)),
        }
    }
}
