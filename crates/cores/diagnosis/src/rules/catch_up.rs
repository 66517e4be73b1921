//! Replicas that come no closer to their leaders, and the throttles that hold them back.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::{FollowerLag, ReplicationThrottle};
use strom_types::{human_bytes, quantity};

use super::add_effect;
use super::partitions::explains_replicas;
use super::witnesses::reports;
use crate::facts::Facts;
use crate::finding::FindingKind::{StalledMove, ThrottledReplicas};
use crate::finding::Severity::Warning;
use crate::finding::{Finding, Subject};
use crate::text::{duration, listed, listed_partitions, quoted};

const STALL_MS_MIN: u64 = 20_000;
/// The lowest default of `strom.reassignment.rate`.
const USUAL_RATE: u64 = 50 << 20;
const REASSIGNMENT_RATE: &str = "strom.reassignment.rate";

/// The replicas of one broker that are not in sync, as their leaders see them.
pub(super) struct CatchUp<'a> {
    /// By leader.
    lags: BTreeMap<i32, &'a FollowerLag>,
    /// What limits these leaders and the follower, with the broker of each limit.
    throttles: Vec<(i32, &'a ReplicationThrottle)>,
    /// Of all brokers. A new rate for the cluster must not slow down one with a higher default.
    reassignment_rate_max: u64,
}

impl<'a> CatchUp<'a> {
    pub(super) fn new(facts: &'a Facts, follower: i32) -> Self {
        let (mut lags, mut throttles) = (BTreeMap::new(), Vec::new());
        let is_copying = facts.moves.values().any(|one| one.copying.contains(&follower));
        for (id, status) in reports(facts).filter_map(|(_, status)| Some((status.broker_id?, status))) {
            let lag = status.follower_lags.iter().find(|lag| lag.follower == follower);
            lags.extend(lag.map(|lag| (id, lag)));
            let applies = |one: &&ReplicationThrottle| {
                let is_on_path = if one.is_inbound {
                    id == follower
                } else {
                    lag.is_some()
                };
                is_on_path && (is_copying || one.key != REASSIGNMENT_RATE)
            };
            throttles.extend(status.throttles.iter().filter(applies).map(|one| (id, one)));
        }
        let all = reports(facts).flat_map(|(_, status)| &status.throttles);
        let rates = all
            .filter(|one| one.key == REASSIGNMENT_RATE)
            .map(|one| one.bytes_per_second);
        CatchUp {
            lags,
            throttles,
            reassignment_rate_max: rates.max().unwrap_or(0),
        }
    }

    pub(super) fn lasted_ms(&self) -> Option<u64> {
        self.lags.values().filter_map(|lag| lag.lasted_ms).max()
    }

    /// The leaders take turns under the follower's throttle, so progress with one of them is enough.
    fn stalled_ms(&self) -> Option<u64> {
        let shortest = self.lags.values().map(|lag| lag.stalled_ms).min();
        shortest.filter(|ms| *ms >= STALL_MS_MIN)
    }

    fn exceeded(&self) -> impl Iterator<Item = &(i32, &'a ReplicationThrottle)> {
        self.throttles.iter().filter(|(_, throttle)| throttle.is_exceeded)
    }

    /// Empty if the leaders do not report.
    pub(super) fn evidence(&self) -> Vec<String> {
        let offsets = self
            .lags
            .values()
            .map(|lag| lag.offsets)
            .fold(0, u64::saturating_add);
        let trend = self
            .stalled_ms()
            .map(|ms| format!(", and have come no closer for {}", duration(ms)));
        let lag = format!(
            "The replicas lack {}{}.",
            quantity(offsets, "offset"),
            trend.unwrap_or_default()
        );
        let mut limits: BTreeMap<(&str, u64), BTreeSet<i32>> = BTreeMap::new();
        for (id, throttle) in self.exceeded() {
            limits
                .entry((&throttle.key, throttle.bytes_per_second))
                .or_default()
                .insert(*id);
        }
        let limits = limits.into_iter().map(|((key, rate), ids)| {
            format!(
                "{key}={rate} ({}/s) delays them on broker {}.",
                human_bytes(rate),
                listed(ids)
            )
        });
        match self.lags.is_empty() {
            true => Vec::new(),
            false => std::iter::once(lag).chain(limits).collect(),
        }
    }

    /// Raises the limits at both ends, since the other one would apply next. `None` if no limit is exceeded.
    fn raising_command(&self) -> Option<String> {
        let highest = self.exceeded().map(|(_, one)| one.bytes_per_second).max()?;
        let rate = highest.saturating_mul(2).max(USUAL_RATE);
        let lower = self
            .throttles
            .iter()
            .filter(|(_, one)| one.bytes_per_second < rate);
        let commands = lower.filter_map(|(id, one)| match one.key.as_str() {
            REASSIGNMENT_RATE => one.is_exceeded.then(|| {
                let rate = rate.max(self.reassignment_rate_max);
                format!("strom config alter --broker-defaults --set {REASSIGNMENT_RATE}={rate}")
            }),
            key => Some(format!(
                "strom config alter --broker {id} --set {}={rate}",
                quoted(key)
            )),
        });
        Some(Vec::from_iter(BTreeSet::from_iter(commands)).join(" && "))
    }
}

const RAISE: &str = "Raise the throttle above the rate at which producers write, or remove it if it was left behind. \
                     Replication then takes more bandwidth from clients.";

/// Runs before the rules for partitions, because a throttle explains missing replicas.
pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    for &id in facts.brokers.keys().filter(|id| facts.is_up(**id)) {
        let catch_up = CatchUp::new(facts, id);
        let Some(stalled_ms) = catch_up.stalled_ms() else {
            continue;
        };
        let moves = facts.moves.iter().filter(|(_, one)| one.copying.contains(&id));
        let moves = Vec::from_iter(moves.map(|(key, _)| key));
        let lacks_replicas = facts
            .partitions
            .values()
            .any(|one| one.has_leader && one.missing.contains(&id));
        let command = catch_up.raising_command();
        let limits_all = catch_up.exceeded().any(|(_, one)| one.key != REASSIGNMENT_RATE);
        let mut finding = match (&command, lacks_replicas && limits_all) {
            (Some(_), true) => {
                let cause = format!("A throttle keeps the replicas of broker {id} from catching up");
                Finding::new(Warning, ThrottledReplicas, Subject::Broker { id }, cause).advice(RAISE)
            }
            _ if moves.is_empty() => continue,
            (Some(_), false) => {
                let cause = format!("A throttle keeps the moves to broker {id} from making progress");
                let advice = format!(
                    "{RAISE} If a drain or a rebalance was started with --throttle, start it with a higher one."
                );
                Finding::new(Warning, StalledMove, Subject::Cluster, cause).advice(advice)
            }
            (None, _) => {
                let cause = format!("The moves to broker {id} make no progress");
                Finding::new(Warning, StalledMove, Subject::Cluster, cause).advice(format!(
                    "No throttle delays them. Check the logs, disks and network of broker {id} and of the leaders, or cancel the moves."
                ))
            }
        };
        finding.evidence = catch_up.evidence();
        if !moves.is_empty() {
            finding.symptoms.push(format!(
                "These partitions wait for a new replica: {}.",
                listed_partitions(moves)
            ));
        }
        let finding = finding.command(command.unwrap_or_else(|| "strom cluster moves list".to_owned()));
        add_effect(findings, finding.since(stalled_ms), |cause| {
            let mut ends = catch_up.lags.keys().chain([&id]);
            cause.kind != ThrottledReplicas && ends.any(|end| explains_replicas(cause, *end))
        });
    }
}
