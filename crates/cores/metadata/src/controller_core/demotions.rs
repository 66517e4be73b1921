//! Decides from the brokers' reports about their links which brokers are demoted.

#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono};

use crate::bulk_change::DemotionCause;
use crate::commands::Demotion;
use crate::features::LINKS_LEVEL;
use crate::image::{BrokerImage, Image};

/// A demotion that follows another one within this many [`DemotionTimes::duration`]s lasts twice as long.
const RELAPSE_DURATIONS: u32 = 60;
const DURATIONS_MAX: u32 = 6;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DemotionTimes {
    /// Reports by and about a broker count once it has been unfenced for this long. Until then, they may describe its
    /// outage.
    pub settle: Duration,
    /// A broker is demoted when the reports have blamed it for this long. By then, all brokers have noticed the fault.
    pub confirm: Duration,
    /// How long the first demotion lasts after the last report that blames the broker.
    pub duration: Duration,
}

impl Default for DemotionTimes {
    fn default() -> Self {
        DemotionTimes {
            settle: Duration::from_secs(4),
            confirm: Duration::from_secs(1),
            duration: Duration::from_secs(10),
        }
    }
}

/// What the controller knows about one registration.
struct BrokerLinks {
    epoch: BrokerEpoch,
    counts_from: Mono,
    bad_links: Vec<v1::BadLink>,
    /// Since when the controller's grants reach it too late.
    far_since: Option<Mono>,
    applied: MetadataOffset,
    blamed_since: Option<Mono>,
    is_unreachable: bool,
    /// The last time at which it was blamed or fenced.
    troubled_at: Mono,
    /// When its last demotion ended, and the number of durations that the current or last one lasts.
    restored_at: Option<Mono>,
    durations: u32,
}

impl BrokerLinks {
    fn new(epoch: BrokerEpoch, counts_from: Mono) -> Self {
        BrokerLinks {
            epoch,
            counts_from,
            bad_links: Vec::new(),
            far_since: None,
            applied: MetadataOffset(0),
            blamed_since: None,
            is_unreachable: false,
            troubled_at: counts_from,
            restored_at: None,
            durations: 1,
        }
    }
}

/// A broker's report that its link to another one is bad.
#[derive(Clone, Copy)]
struct Complaint {
    by: BrokerId,
    about: BrokerId,
    is_silent: bool,
}

/// The reports are not replicated. A new active controller gets them with the next heartbeats.
pub(super) struct Demotions {
    times: DemotionTimes,
    brokers: BTreeMap<BrokerId, BrokerLinks>,
    /// Counting them takes long, so it is done at most once in each fault.
    leaderships: OnceCell<BTreeMap<BrokerId, usize>>,
    /// A broker that has not applied this entry may still have the long lease of feature level 9, which its successor would
    /// not wait for. Only fencing replaces it. The entry is known if the level was raised in this term.
    short_leases_from: Option<MetadataOffset>,
    next_check: Mono,
}

impl Demotions {
    pub(super) fn new(times: DemotionTimes, image: &Image, now: Mono) -> Self {
        let links = |broker: &BrokerImage| (broker.id, BrokerLinks::new(broker.epoch, now));
        Demotions {
            times,
            brokers: image.live_brokers().map(|broker| links(broker)).collect(),
            leaderships: OnceCell::new(),
            short_leases_from: (image.feature_level() >= LINKS_LEVEL).then_some(MetadataOffset(0)),
            next_check: now,
        }
    }

    /// Records a heartbeat of a registered broker.
    pub(super) fn report(&mut self, heartbeat: &v1::BrokerHeartbeatRequest, brokers_max: usize, now: Mono) {
        if let Some(links) = self.brokers.get_mut(&BrokerId(heartbeat.broker_id)) {
            links.bad_links = heartbeat.bad_links.iter().take(brokers_max).copied().collect();
            links.far_since = heartbeat.are_grants_late.then(|| links.far_since.unwrap_or(now));
            links.applied = MetadataOffset(heartbeat.metadata_offset);
        }
    }

    /// Returns the demotions that end now, then those that begin.
    pub(super) fn take_due(&mut self, image: &Image, now: Mono) -> Vec<Demotion> {
        if now < self.next_check {
            return Vec::new();
        }
        self.next_check = now + self.times.confirm / 10;
        self.follow(image, now);
        let complaints = self.complaints(now);
        if complaints.is_empty() {
            self.leaderships.take();
        }
        let (blamed, helps) = self.blamed(image, &complaints, now);
        let live = image.live_brokers().count();
        let limit = limit(image, |broker| broker.demoted).max(if helps { blamed.len() } else { 0 });
        let (mut begun, mut kept, mut over) = (Vec::new(), Vec::new(), Vec::new());
        for broker in image.live_brokers() {
            let Some(links) = self.brokers.get_mut(&broker.id) else {
                continue;
            };
            let is_blamed = blamed.contains(&broker.id);
            links.blamed_since = (is_blamed && helps).then(|| links.blamed_since.unwrap_or(now));
            if is_blamed {
                links.troubled_at = now;
            }
            let is_confirmed = links
                .blamed_since
                .is_some_and(|since| now.since(since) >= self.times.confirm)
                && self.short_leases_from.is_some_and(|from| links.applied >= from);
            let cause = is_confirmed.then(|| cause(broker.id, &complaints, live));
            let is_unreachable = cause == Some(DemotionCause::Unreachable);
            let has_worsened =
                !std::mem::replace(&mut links.is_unreachable, is_unreachable) && is_unreachable;
            match broker.demoted {
                false if is_confirmed => begun.push((broker, cause)),
                true if has_worsened => begun.push((broker, cause)),
                true if now.since(links.troubled_at) >= self.times.duration * links.durations => {
                    over.push(broker);
                }
                true => kept.push(broker),
                false => {}
            }
        }
        // Those that work again make room for those that do not.
        kept.sort_by_key(|broker| !blamed.contains(&broker.id));
        over.extend(kept.into_iter().skip(limit.saturating_sub(begun.len())));
        let over = over.into_iter().map(|broker| (broker, None));
        over.chain(begun)
            .map(|(broker, cause)| self.decided(broker, cause, now))
            .collect()
    }

    /// Also returns whether it helps to demote them. If too many are blamed, the fault is in the network.
    fn blamed(&self, image: &Image, complaints: &[Complaint], now: Mono) -> (BTreeSet<BrokerId>, bool) {
        // This is decided before a new leader has confirmed a demotion.
        let is_far = |id| {
            let since = self.brokers.get(&id).and_then(|links| links.far_since);
            since.is_some_and(|since| now.since(since) >= self.times.confirm / 2)
        };
        let helps = |blamed: &BTreeSet<_>| blamed.len() <= limit(image, |broker| blamed.contains(&broker.id));
        let mut blamed = blame(image, complaints, is_far, &self.leaderships);
        if !helps(&blamed) {
            // The brokers that remain can renew each other's leases.
            blamed = blame(image, complaints, |_| false, &self.leaderships);
        }
        let helps = helps(&blamed);
        (blamed, helps)
    }

    fn follow(&mut self, image: &Image, now: Mono) {
        let has_short_leases = image.feature_level() >= LINKS_LEVEL;
        self.short_leases_from = has_short_leases.then(|| self.short_leases_from.unwrap_or(image.index));
        let counts_from = now + self.times.settle;
        self.brokers.retain(|id, links| {
            image
                .broker(*id)
                .is_some_and(|broker| broker.epoch == links.epoch)
        });
        for broker in image.brokers() {
            let links = self.brokers.entry(broker.id);
            let links = links.or_insert_with(|| BrokerLinks::new(broker.epoch, counts_from));
            // A broker that shuts down can end before it is fenced.
            if !broker.is_active() {
                (links.counts_from, links.troubled_at, links.blamed_since) = (counts_from, now, None);
            }
        }
    }

    fn complaints(&self, now: Mono) -> Vec<Complaint> {
        let counts = |id: BrokerId, epoch: BrokerEpoch| {
            let links = self.brokers.get(&id);
            links.is_some_and(|links| links.epoch == epoch && now >= links.counts_from)
        };
        let reporters = self
            .brokers
            .iter()
            .filter(|(id, links)| counts(**id, links.epoch));
        let all = reporters.flat_map(|(by, links)| links.bad_links.iter().map(|link| (*by, link)));
        all.filter(|(by, link)| by.get() != link.broker_id)
            .filter(|(_, link)| counts(BrokerId(link.broker_id), BrokerEpoch(link.broker_epoch)))
            .map(|(by, link)| Complaint {
                by,
                about: BrokerId(link.broker_id),
                is_silent: link.is_silent,
            })
            .collect()
    }

    fn decided(&mut self, broker: &BrokerImage, cause: Option<DemotionCause>, now: Mono) -> Demotion {
        let is_repeated = broker.demoted && cause.is_some();
        if let Some(links) = self.brokers.get_mut(&broker.id).filter(|_| !is_repeated) {
            let relapse_max = self.times.duration * RELAPSE_DURATIONS;
            match (cause, links.restored_at.take()) {
                (None, _) => links.restored_at = Some(now),
                (Some(_), Some(at)) if now.since(at) < relapse_max => {
                    links.durations = (links.durations * 2).min(DURATIONS_MAX);
                }
                (Some(_), _) => links.durations = 1,
            }
        }
        Demotion {
            broker: broker.id,
            epoch: broker.epoch,
            cause,
        }
    }
}

/// How many brokers may be demoted: a third, or all `affected` ones if they are in one of three or more racks.
fn limit(image: &Image, affected: impl Fn(&BrokerImage) -> bool) -> usize {
    let live = image.live_brokers().count();
    let third = live.div_ceil(3).min(live.saturating_sub(1));
    let racks: BTreeSet<_> = image.live_brokers().map(|broker| &broker.rack).collect();
    let affected = image.live_brokers().filter(|broker| affected(broker));
    let affected: Vec<_> = affected.map(|broker| &broker.rack).collect();
    match racks.len() >= 3 && affected.iter().all(|rack| Some(rack) == affected.first()) {
        true => third.max(affected.len()),
        false => third,
    }
}

fn cause(id: BrokerId, complaints: &[Complaint], live: usize) -> DemotionCause {
    let silent = complaints.iter().filter(|one| one.about == id && one.is_silent);
    let reporters: BTreeSet<BrokerId> = silent.map(|one| one.by).collect();
    match reporters.len() + 1 >= live {
        true => DemotionCause::Unreachable,
        false => DemotionCause::BadLinks,
    }
}

/// Chooses brokers until each bad link has one at its end. First come those that are far from the controller, because they
/// could not serve other leaderships. Then come those with the most bad links, so a broker that wrongly complains about all
/// others is blamed itself.
fn blame(
    image: &Image,
    complaints: &[Complaint],
    is_far: impl Fn(BrokerId) -> bool,
    leaderships: &OnceCell<BTreeMap<BrokerId, usize>>,
) -> BTreeSet<BrokerId> {
    let count_leaderships = || {
        let mut counts = BTreeMap::<BrokerId, usize>::new();
        for leader in image.partitions().filter_map(|(_, state)| state.leader) {
            *counts.entry(leader).or_default() += 1;
        }
        counts
    };
    let mut rack_sizes = BTreeMap::<&Option<String>, usize>::new();
    for broker in image.live_brokers() {
        *rack_sizes.entry(&broker.rack).or_default() += 1;
    }
    let mut bad_links = BTreeMap::<BrokerId, BTreeSet<BrokerId>>::new();
    let mut accusations = BTreeMap::<BrokerId, usize>::new();
    for &Complaint { by, about, .. } in complaints {
        bad_links.entry(by).or_default().insert(about);
        bad_links.entry(about).or_default().insert(by);
        *accusations.entry(about).or_default() += 1;
    }
    let mut blamed = BTreeSet::new();
    loop {
        let rank = |(id, peers): (&BrokerId, &BTreeSet<BrokerId>)| {
            let broker = image.broker(*id);
            // If one rack is half of the cluster, it is more likely the cause than all other racks together.
            let rack_size = broker.and_then(|broker| rack_sizes.get(&broker.rack));
            (
                is_far(*id),
                peers.len(),
                broker.is_some_and(|broker| broker.demoted),
                accusations.get(id),
                rack_size,
            )
        };
        let Some(highest) = bad_links.iter().map(rank).max() else {
            return blamed;
        };
        let equals = bad_links.iter().filter(|one| rank(*one) == highest);
        let worst = equals.map(|(id, _)| *id).max_by(|a, b| {
            let rank = |id: &BrokerId| (Reverse(leaderships.get_or_init(count_leaderships).get(id)), *id);
            rank(a).cmp(&rank(b))
        });
        let Some(worst) = worst else { return blamed };
        bad_links.remove(&worst);
        bad_links.retain(|_, peers| {
            peers.remove(&worst);
            !peers.is_empty()
        });
        blamed.insert(worst);
    }
}
