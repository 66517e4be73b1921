//! Balances preferred leaders. That copies no data, since only the order of replicas changes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::layout::Layout;
use crate::model::Mobility;

/// Topics by how many more of their partitions one broker leads than another, the largest surplus first.
type TopicRanking = BTreeSet<(Reverse<i64>, usize)>;

/// The partitions that a follower could take over from their leader.
#[derive(Default)]
struct Handovers {
    /// Each entry is a topic, a leader, a follower and a partition.
    possible: BTreeSet<(usize, i32, i32, usize)>,
    /// Number of leaderships by topic, for each broker that has a replica of it.
    led: BTreeMap<(usize, i32), i64>,
    /// The topics with a possible handover, by leader and follower.
    rankings: BTreeMap<(i32, i32), TopicRanking>,
}

/// What a chain of handovers must improve.
#[derive(Clone, Copy)]
enum ChainGoal {
    Totals,
    /// The totals stay as even as they are.
    Topics,
}

impl Handovers {
    fn new(layout: &Layout<'_>) -> Self {
        let mut all = Handovers::default();
        for (at, partition) in layout.partitions.iter().enumerate() {
            let (topic, replicas) = (layout.topic(at), layout.replicas(at));
            for id in replicas {
                *all.led.entry((topic, *id)).or_default() += i64::from(replicas.first() == Some(id));
            }
            let may_change = partition.has_leader && partition.mobility != Mobility::Pinned;
            if let Some((leader, followers)) = replicas.split_first().filter(|_| may_change) {
                all.possible
                    .extend(followers.iter().map(|id| (topic, *leader, *id, at)));
            }
        }
        for &(topic, leader, follower, _) in &all.possible {
            let rank = all.rank(topic, leader, follower);
            all.rankings.entry((leader, follower)).or_default().insert(rank);
        }
        all
    }

    fn rank(&self, topic: usize, leader: i32, follower: i32) -> (Reverse<i64>, usize) {
        let led = |id: i32| self.led.get(&(topic, id)).copied().unwrap_or(0);
        (Reverse(led(leader) - led(follower)), topic)
    }

    fn partition(&self, topic: usize, leader: i32, follower: i32) -> Option<usize> {
        let all = (topic, leader, follower, 0)..=(topic, leader, follower, usize::MAX);
        self.possible.range(all).next().map(|(.., at)| *at)
    }

    /// Each follower of this leader, with the largest surplus that the leader has against it, and the topic that has it.
    fn of(&self, leader: i32) -> impl Iterator<Item = (i32, i64, usize)> {
        let followers = self.rankings.range((leader, i32::MIN)..=(leader, i32::MAX));
        followers.filter_map(|((_, follower), topics)| {
            let (Reverse(surplus), topic) = *topics.first()?;
            Some((*follower, surplus, topic))
        })
    }

    /// Records that `new` takes a partition over from the first of `replicas`.
    fn record(&mut self, topic: usize, at: usize, replicas: &[i32], new: i32) {
        let Some(&old) = replicas.first() else {
            return;
        };
        let brokers = self.led.range((topic, i32::MIN)..=(topic, i32::MAX));
        let affected: Vec<(i32, i32)> = brokers
            .flat_map(|(&(_, id), _)| [(old, id), (id, old), (new, id), (id, new)])
            .collect();
        for &(leader, follower) in &affected {
            let rank = self.rank(topic, leader, follower);
            if let Some(topics) = self.rankings.get_mut(&(leader, follower)) {
                topics.remove(&rank);
            }
        }
        *self.led.entry((topic, old)).or_default() -= 1;
        *self.led.entry((topic, new)).or_default() += 1;
        for &id in replicas {
            self.possible.remove(&(topic, old, id, at));
            if id != new {
                self.possible.insert((topic, new, id, at));
            }
        }
        for (leader, follower) in affected {
            if self.partition(topic, leader, follower).is_some() {
                let rank = self.rank(topic, leader, follower);
                self.rankings.entry((leader, follower)).or_default().insert(rank);
            }
        }
    }
}

impl Layout<'_> {
    /// Afterwards, no broker is the preferred leader of two partitions more than another one that could lead one of them.
    /// Within that limit, the leaders of each topic are spread, because traffic follows topics.
    pub(crate) fn balance_leaders(&mut self) {
        let mut handovers = Handovers::new(self);
        for goal in [ChainGoal::Totals, ChainGoal::Topics] {
            while let Some(chain) = self.next_chain(&handovers, goal) {
                for (at, leader) in chain {
                    handovers.record(self.topic(at), at, self.replicas(at), leader);
                    self.lead(at, leader);
                }
            }
        }
    }

    fn next_chain(&self, handovers: &Handovers, goal: ChainGoal) -> Option<Vec<(usize, i32)>> {
        let mut sources = self.ranked(|load| load.led.into()).into_iter();
        sources.find_map(|(_, from)| self.chain_from(handovers, from, goal))
    }

    fn lead(&mut self, at: usize, leader: i32) {
        let Some(replicas) = self.replicas.get_mut(at) else {
            return;
        };
        let before = replicas.first().copied();
        if let Some(index) = replicas.iter().position(|id| *id == leader) {
            replicas.swap(0, index);
        }
        if let Some(load) = before.and_then(|id| self.loads.get_mut(&id)) {
            load.led -= 1;
        }
        if let Some(load) = self.loads.get_mut(&leader) {
            load.led += 1;
        }
    }

    /// Partitions and their new leaders that pass one leadership from `from` to a broker with fewer, or in a circle. The
    /// brokers in between give one away and get one.
    ///
    /// A handover gains its topic's surplus less one. A chain with a positive gain lowers the sum of the squares of
    /// [`Handovers::led`], so the search for such chains ends.
    fn chain_from(&self, handovers: &Handovers, from: i32, goal: ChainGoal) -> Option<Vec<(usize, i32)>> {
        let led = |id: i32| self.loads.get(&id).map(|load| load.led);
        let few = led(from)?.checked_sub(match goal {
            ChainGoal::Totals => 2,
            ChainGoal::Topics => 1,
        })?;
        let mut reached: BTreeMap<i32, (usize, i32)> = BTreeMap::new();
        let mut queue = VecDeque::from([(from, 0_i64)]);
        while let Some((leader, gained)) = queue.pop_front() {
            let followers = handovers.of(leader).filter_map(|(next, surplus, topic)| {
                let gain = gained + surplus - 1;
                let is_useful = match goal {
                    ChainGoal::Totals => next != from,
                    ChainGoal::Topics => gain > 0,
                };
                (is_useful && !reached.contains_key(&next)).then_some((
                    led(next)?,
                    Reverse(gain),
                    next,
                    topic,
                ))
            });
            let mut followers: Vec<_> = followers.collect();
            // The follower with the fewest leaderships will not have to pass this one on.
            followers.sort_unstable();
            for (count, Reverse(gain), next, topic) in followers {
                reached.insert(next, (handovers.partition(topic, leader, next)?, leader));
                if count <= few || next == from {
                    return Some(path(reached, next));
                }
                queue.push_back((next, gain));
            }
        }
        None
    }
}

/// Follows the steps from `to` back to the start.
fn path(mut reached: BTreeMap<i32, (usize, i32)>, to: i32) -> Vec<(usize, i32)> {
    let (mut steps, mut at) = (Vec::new(), to);
    while let Some((partition, leader)) = reached.remove(&at) {
        steps.push((partition, at));
        at = leader;
    }
    steps
}
