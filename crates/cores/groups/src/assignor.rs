//! The assignors of the coordinator (KIP-848), which decide which member reads which partitions.

mod range;
mod simple;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};

use strom_types::{TopicId, TopicIdPartition};

use crate::topics::Topic;

/// An assignor, as named in `group.consumer.assignors`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Assignor {
    /// Spreads all partitions evenly and moves as few as possible.
    Uniform,
    /// Gives each member a range of consecutive partitions of every topic. The ranges are the same for topics that are
    /// joined.
    Range,
}

impl Assignor {
    pub const fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    pub fn from_name(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    /// Returns one set of partitions per member, in the order of the members.
    pub(crate) fn assign(self, spec: &GroupSpec<'_>) -> Vec<Partitions> {
        match self {
            Assignor::Uniform => uniform::assign(spec),
            Assignor::Range => range::assign(spec),
        }
    }
}

/// Assigns the partitions of a share group, in which several members can read the same partition. Returns one set of
/// partitions per member, in the order of the members.
pub(crate) fn assign_shared(spec: &GroupSpec<'_>) -> Vec<Partitions> {
    simple::assign(spec)
}

pub(crate) type Partitions = BTreeSet<TopicIdPartition>;

/// The input of an assignor.
#[derive(Default)]
pub(crate) struct GroupSpec<'a> {
    pub(crate) members: Vec<MemberSpec<'a>>,
    /// The distinct sets of topics to which members subscribe.
    pub(crate) subscriptions: Vec<Vec<&'a Topic>>,
}

pub(crate) struct MemberSpec<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) instance_id: Option<&'a str>,
    pub(crate) rack_id: Option<&'a str>,
    /// Index in [`GroupSpec::subscriptions`].
    pub(crate) subscription: usize,
    /// The member's last assignment.
    pub(crate) previous: &'a Partitions,
}

/// Topics to which the same members subscribe.
struct TopicBundle<'a> {
    topics: Vec<&'a Topic>,
    /// Indexes of members, ascending.
    subscribers: Vec<usize>,
}

impl GroupSpec<'_> {
    /// Groups topics with the same subscribers. The work then grows with the number of members and partitions, not with
    /// that of all pairs of topic and member.
    fn bundles(&self) -> Vec<TopicBundle<'_>> {
        let mut readers: BTreeMap<TopicId, (&Topic, Vec<usize>)> = BTreeMap::new();
        for (subscription, topics) in self.subscriptions.iter().enumerate() {
            for topic in topics {
                let (_, subscriptions) = readers.entry(topic.id).or_insert((*topic, Vec::new()));
                subscriptions.push(subscription);
            }
        }
        let mut bundles: BTreeMap<Vec<usize>, Vec<&Topic>> = BTreeMap::new();
        for (topic, subscriptions) in readers.into_values() {
            bundles.entry(subscriptions).or_default().push(topic);
        }
        let mut members: Vec<Vec<usize>> = vec![Vec::new(); self.subscriptions.len()];
        for (index, member) in self.members.iter().enumerate() {
            members[member.subscription].push(index);
        }
        bundles
            .into_iter()
            .map(|(subscriptions, topics)| {
                let subscribers = subscriptions.iter().flat_map(|index| &members[*index]);
                let mut subscribers: Vec<usize> = subscribers.copied().collect();
                subscribers.sort_unstable();
                TopicBundle { topics, subscribers }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests;
