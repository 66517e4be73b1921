//! Scenarios: which features the clients of a seed use, and the broker settings for them.

use std::time::Duration;

use strom_config::ConfigMap;

/// The topic that brokers compact. Its records have few keys.
pub(crate) const COMPACTED_TOPIC: &str = "c";
/// Transactional ids that a coordinator keeps in [`Scenario::Idle`].
pub(crate) const TRANSACTIONAL_IDS_MAX: usize = 8;
/// Retention of committed offsets in [`Scenario::Idle`].
pub(crate) const OFFSETS_RETENTION_MS: i64 = 3_000;
/// In [`Scenario::Backups`], a compacted log is copied when its increments have more batches than this.
pub(crate) const COPY_BATCHES_MIN: u64 = 24;
/// It is also copied when its first increment is older than this.
pub(crate) const COPY_INTERVAL: Duration = Duration::from_secs(4);

/// The features that the clients of a run use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Scenario {
    #[default]
    /// Each seed has one of the scenarios `Plain`, `Shares`, `Transactions`, `Idle`, `Backups`, `Balancer` and `Network`.
    Mixed,
    /// No transactions.
    Plain,
    /// The same, with a share group.
    Shares,
    Transactions,
    /// Only transactions. Each EndTxn request arrives again during the next transaction (KAFKA-17754).
    LateEndTxn,
    /// Expiration of unused state: offsets of empty groups and deleted topics, and transactional ids.
    Idle,
    /// No transactions. The cluster has restore points.
    Backups,
    /// No transactions. Five brokers have a balancer, and one of them is lost after the healing.
    Balancer,
    /// One fault of the network is never repaired, and clients must continue. All times are those of production.
    Network,
}

/// One in this many seeds has the scenario `Transactions`.
const TRANSACTIONS_EVERY: u64 = 5;
/// Of the other seeds, one in this many has the scenario `Idle`.
const IDLE_EVERY: u64 = 8;
/// Of the remaining seeds, one in this many has the scenario `Shares`.
const SHARES_EVERY: u64 = 6;
/// Of the rest, one in this many has the scenario `Backups`.
const BACKUPS_EVERY: u64 = 7;
/// Of those that are left then, one in this many has the scenario `Balancer`.
const BALANCER_EVERY: u64 = 11;
/// Of the last ones, one in this many has the scenario `Network`.
const NETWORK_EVERY: u64 = 3;

impl Scenario {
    const NAMES: [(&'static str, Scenario); 8] = [
        ("plain", Scenario::Plain),
        ("shares", Scenario::Shares),
        ("transactions", Scenario::Transactions),
        ("late-end-txn", Scenario::LateEndTxn),
        ("idle", Scenario::Idle),
        ("backups", Scenario::Backups),
        ("balancer", Scenario::Balancer),
        ("network", Scenario::Network),
    ];

    pub fn named(name: &str) -> Option<Scenario> {
        let mut all = Scenario::NAMES.into_iter();
        all.find_map(|(other, scenario)| (other == name).then_some(scenario))
    }

    /// The name on the command line. `None` for the default.
    pub fn name(self) -> Option<&'static str> {
        let mut all = Scenario::NAMES.into_iter();
        all.find_map(|(name, other)| (other == self).then_some(name))
    }

    /// The scenario of one seed.
    pub(crate) fn of(self, seed: u64) -> Scenario {
        match self {
            Scenario::Mixed if seed.is_multiple_of(TRANSACTIONS_EVERY) => Scenario::Transactions,
            Scenario::Mixed if seed.is_multiple_of(IDLE_EVERY) => Scenario::Idle,
            Scenario::Mixed if seed.is_multiple_of(SHARES_EVERY) => Scenario::Shares,
            Scenario::Mixed if seed.is_multiple_of(BACKUPS_EVERY) => Scenario::Backups,
            Scenario::Mixed if seed.is_multiple_of(BALANCER_EVERY) => Scenario::Balancer,
            Scenario::Mixed if seed.is_multiple_of(NETWORK_EVERY) => Scenario::Network,
            Scenario::Mixed => Scenario::Plain,
            scenario => scenario,
        }
    }

    /// The static configuration of the controllers.
    pub(crate) fn controller_configs(self) -> ConfigMap {
        let configs: &[(&str, &str)] = match self {
            Scenario::Backups => &[
                ("strom.backup.enable", "true"),
                ("strom.backup.interval.ms", "1000"),
            ],
            Scenario::Balancer => &[
                ("strom.balancer.mode", "full"),
                ("strom.balancer.broker.timeout.ms", "600"),
                ("strom.internal.balancer.interval.ms", "50"),
            ],
            _ => &[],
        };
        configs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    pub(crate) fn has_transactions(self) -> bool {
        matches!(
            self,
            Scenario::Transactions | Scenario::LateEndTxn | Scenario::Idle | Scenario::Network
        )
    }

    pub(crate) fn has_groups(self) -> bool {
        !matches!(self, Scenario::LateEndTxn | Scenario::Idle)
    }

    /// Whether there are topics that are compacted or lose records by DeleteRecords.
    pub(crate) fn has_deletions(self) -> bool {
        !self.has_transactions()
    }
}
