//! Which brokers are down or lost, which ones fail often, and since when the cluster is settled.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use strom_config::BalancerConfig;
use strom_types::{BrokerId, DirectoryIndex, Mono};

use super::obstacle::{Obstacle, Reason, rounded};
use crate::image::{BrokerImage, Image};
use crate::liveness::directory_is_online;

/// The cluster is settled after this many intervals without a disturbance.
const SETTLE_INTERVALS: u32 = 20;
/// A broker is unstable if it stops this often within [`STOPS_INTERVALS`], or is lost twice within [`DAY_INTERVALS`].
const STOPS_MAX: usize = 4;
const STOPS_INTERVALS: u32 = 120;
pub(super) const DAY_INTERVALS: u32 = 2880;
/// A broker is in a crash loop if it stops this often within [`CRASH_LOOP_TIMEOUTS`].
const CRASH_LOOP_STOPS: usize = 3;
const CRASH_LOOP_TIMEOUTS: u32 = 4;

/// A log directory of a broker.
pub(super) type Location = (BrokerId, DirectoryIndex);

/// An event after which balancing waits.
#[derive(Clone, Copy)]
enum Disturbance {
    NewController,
    ManualReassignment,
    Outage(BrokerId),
    Return(BrokerId),
}

struct History {
    broker: Arc<BrokerImage>,
    /// When the broker's state changed last.
    changed: Mono,
    /// The last times at which it stopped, and at which it returned after it was lost. The newest come first.
    stops: VecDeque<Mono>,
    returns: VecDeque<Mono>,
}

pub(super) struct Outages {
    brokers: BTreeMap<BrokerId, History>,
    down_since: BTreeMap<Location, Mono>,
    /// The locations that are down and still have replicas.
    affected: BTreeSet<Location>,
    /// When the lost brokers last amounted to a large outage.
    large_at: Option<Mono>,
    disturbance: (Mono, Disturbance),
}

pub(super) fn is_down(image: &Image, (id, index): Location) -> bool {
    let broker = image.broker(id);
    broker.is_none_or(|broker| broker.fenced || broker.demoted || !directory_is_online(broker, index))
}

fn is_broker_down(image: &Image, id: BrokerId) -> bool {
    let broker = image.broker(id);
    broker.is_none_or(|broker| broker.fenced || broker.demoted || broker.has_no_directory())
}

/// Whether a third of the brokers are down, or a rack with several brokers.
fn is_large(image: &Image, locations: impl Iterator<Item = Location>) -> bool {
    let down = locations
        .map(|(id, _)| id)
        .filter(|id| is_broker_down(image, *id));
    let down: BTreeSet<BrokerId> = down.collect();
    let up = || image.brokers().filter(|broker| !is_broker_down(image, broker.id));
    let mut down_by_rack: BTreeMap<&str, usize> = BTreeMap::new();
    for rack in down.iter().filter_map(|id| image.broker(*id)?.rack.as_deref()) {
        *down_by_rack.entry(rack).or_default() += 1;
    }
    for rack in up().filter_map(|broker| broker.rack.as_deref()) {
        down_by_rack.remove(rack);
    }
    !down.is_empty() && (down.len() * 2 >= up().count() || down_by_rack.values().any(|count| *count > 1))
}

fn record(times: &mut VecDeque<Mono>, now: Mono) {
    times.push_front(now);
    times.truncate(STOPS_MAX);
}

impl Outages {
    pub(super) fn new(now: Mono) -> Self {
        Outages {
            brokers: BTreeMap::new(),
            down_since: BTreeMap::new(),
            affected: BTreeSet::new(),
            large_at: None,
            disturbance: (now, Disturbance::NewController),
        }
    }

    /// Notices stops and returns. Returns whether the state of a broker has changed.
    pub(super) fn follow(&mut self, image: &Image, config: &BalancerConfig, now: Mono) -> bool {
        let known = self.brokers.len();
        self.brokers.retain(|id, _| image.broker(*id).is_some());
        let mut has_changed = self.brokers.len() != known;
        for broker in image.brokers() {
            let history = self.brokers.entry(broker.id).or_insert_with(|| History {
                broker: broker.clone(),
                changed: now,
                stops: VecDeque::new(),
                returns: VecDeque::new(),
            });
            let before = std::mem::replace(&mut history.broker, broker.clone());
            if before != *broker {
                (history.changed, has_changed) = (now, true);
            }
            if before.is_active() && (!broker.is_active() || broker.epoch != before.epoch) {
                record(&mut history.stops, now);
                self.disturbance = (now, Disturbance::Outage(broker.id));
            }
        }
        let back = self.down_since.extract_if(.., |at, _| !is_down(image, *at));
        for ((id, _), since) in back {
            self.disturbance = (now, Disturbance::Outage(id));
            if let Some(history) = self.brokers.get_mut(&id)
                && now.since(since) >= config.broker_timeout
            {
                self.disturbance = (now, Disturbance::Return(id));
                if history.returns.front() != Some(&now) {
                    record(&mut history.returns, now);
                }
            }
        }
        has_changed
    }

    pub(super) fn manual_reassignment(&mut self, now: Mono) {
        self.disturbance = (now, Disturbance::ManualReassignment);
    }

    /// Starts the timers of replicas that are down. Call this before each plan.
    pub(super) fn find_replicas(&mut self, image: &Image, config: &BalancerConfig, now: Mono) {
        self.affected.clear();
        for (_, state) in image.partitions() {
            let locations = state.replicas.iter().map(|id| (*id, state.directory_of(*id)));
            self.affected.extend(locations);
        }
        self.affected.retain(|at| is_down(image, *at));
        for at in &self.affected {
            self.down_since.entry(*at).or_insert(now);
        }
        let lost = self.affected.iter().filter(|at| self.is_lost(**at, config, now));
        if is_large(image, lost.copied()) {
            self.large_at = Some(now);
        }
    }

    fn time_until_lost(&self, at: Location, config: &BalancerConfig, now: Mono) -> Option<Duration> {
        let since = self.down_since.get(&at)?;
        Some(config.broker_timeout.saturating_sub(now.since(*since)))
    }

    pub(super) fn is_lost(&self, at: Location, config: &BalancerConfig, now: Mono) -> bool {
        self.time_until_lost(at, config, now) == Some(Duration::ZERO)
    }

    /// Whether any replica is down.
    pub(super) fn any(&self) -> bool {
        !self.affected.is_empty()
    }

    /// Whether a broker is down that may still return in time, and does not fail all the time.
    pub(super) fn awaits_stable_broker(&self, config: &BalancerConfig, now: Mono) -> bool {
        let mut awaited = self.affected.iter().filter(|at| !self.is_lost(**at, config, now));
        awaited.any(|(id, _)| self.instability(*id, config, now).is_none())
    }

    /// The brokers that are down, but may still return in time.
    pub(super) fn awaited(&self, image: &Image, config: &BalancerConfig, now: Mono) -> Vec<Obstacle> {
        let waits = self.affected.iter().filter_map(|at| {
            let wait = self.time_until_lost(*at, config, now)?;
            (!wait.is_zero()).then_some((at.0, wait))
        });
        let describe = |(id, wait)| {
            let is_running = image
                .broker(id)
                .is_some_and(|broker| broker.demoted && !broker.fenced);
            let state = match is_broker_down(image, id) {
                true if is_running => "is demoted, and",
                true => "is down, and",
                false => "has an offline log directory, which",
            };
            let predicate = format!("{state} counts as lost in {}", rounded(wait));
            Obstacle::of_broker(Reason::BrokerDown, id, &predicate)
        };
        waits
            .collect::<BTreeMap<_, _>>()
            .into_iter()
            .map(describe)
            .collect()
    }

    /// Set during a large outage. The brokers return one by one, so the last ones get another timeout afterwards.
    pub(super) fn large(&self, image: &Image, config: &BalancerConfig, now: Mono) -> Option<Obstacle> {
        let cause = if is_large(image, self.affected.iter().copied()) {
            "a third of the brokers or a whole rack is down".to_owned()
        } else {
            let wait = config.broker_timeout.saturating_sub(now.since(self.large_at?));
            if wait.is_zero() || !self.any() {
                return None;
            }
            format!(
                "the last brokers of a large outage have {} to return",
                rounded(wait)
            )
        };
        let message = format!("{cause}, so only partitions below their minimum ISR are repaired");
        Some(Obstacle::new(Reason::LargeOutage, message))
    }

    /// Set if the broker should get only replicas that nobody else can repair.
    pub(super) fn instability(&self, id: BrokerId, config: &BalancerConfig, now: Mono) -> Option<Obstacle> {
        let history = self.brokers.get(&id)?;
        let mut limits = [
            (&history.stops, STOPS_MAX, STOPS_INTERVALS, "has stopped"),
            (
                &history.returns,
                2,
                DAY_INTERVALS,
                "has returned after it was lost",
            ),
        ]
        .into_iter();
        limits.find_map(|(times, count, intervals, event)| {
            let span = now.since(*times.get(count - 1)?);
            (span < config.interval.saturating_mul(intervals)).then(|| {
                let predicate = format!(
                    "{event} {count} times in {}, so the balancer avoids it",
                    rounded(span)
                );
                Obstacle::of_broker(Reason::UnstableBroker, id, &predicate)
            })
        })
    }

    pub(super) fn is_in_crash_loop(&self, id: BrokerId, config: &BalancerConfig, now: Mono) -> bool {
        let history = self.brokers.get(&id);
        let first = history.and_then(|history| history.stops.get(CRASH_LOOP_STOPS - 1));
        first.is_some_and(|at| now.since(*at) < config.broker_timeout.saturating_mul(CRASH_LOOP_TIMEOUTS))
    }

    /// For how long the broker's state has not changed.
    pub(super) fn unchanged_for(&self, id: BrokerId, now: Mono) -> Duration {
        let history = self.brokers.get(&id);
        history.map_or(Duration::ZERO, |history| now.since(history.changed))
    }

    /// Set while balancing waits after a disturbance.
    pub(super) fn unsettled(&self, config: &BalancerConfig, now: Mono) -> Option<Obstacle> {
        let (at, disturbance) = self.disturbance;
        let wait = config
            .interval
            .saturating_mul(SETTLE_INTERVALS)
            .saturating_sub(now.since(at));
        let cause = match disturbance {
            Disturbance::NewController => "the start of the active controller".to_owned(),
            Disturbance::ManualReassignment => "the last reassignment that it did not plan".to_owned(),
            Disturbance::Outage(id) => format!("the outage of broker {id}"),
            Disturbance::Return(id) => format!("the return of broker {id}, which counted as lost"),
        };
        let message = format!("balancing waits another {} after {cause}", rounded(wait));
        (!wait.is_zero()).then(|| Obstacle::new(Reason::Unsettled, message))
    }
}
