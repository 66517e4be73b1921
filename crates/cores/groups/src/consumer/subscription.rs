//! The topics that the members of a consumer group read.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;

use super::state::ConsumerGroupState;
use crate::record::{ConsumerMemberMetadata, ResolvedRegex};
use crate::topics::{Topic, Topics};

/// Number of members that subscribe to each topic and regular expression, and that support each classic protocol.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Subscriptions {
    topics: OrdMap<Arc<str>, usize>,
    regexes: OrdMap<Arc<str>, usize>,
    protocols: OrdMap<Arc<str>, usize>,
    /// Number of regular expressions that match each topic.
    matched: OrdMap<Arc<str>, usize>,
}

impl Subscriptions {
    pub(crate) fn add(&mut self, member: &ConsumerMemberMetadata) {
        for topic in &member.subscribed_topic_names {
            *self.topics.entry(Arc::clone(topic)).or_default() += 1;
        }
        if let Some(regex) = &member.subscribed_topic_regex {
            *self.regexes.entry(Arc::clone(regex)).or_default() += 1;
        }
        for protocol in member.classic.iter().flat_map(|classic| &classic.protocols) {
            *self
                .protocols
                .entry(Arc::from(protocol.name.as_str()))
                .or_default() += 1;
        }
    }

    pub(crate) fn remove(&mut self, member: &ConsumerMemberMetadata) {
        for topic in &member.subscribed_topic_names {
            count_down(&mut self.topics, topic);
        }
        if let Some(regex) = &member.subscribed_topic_regex {
            count_down(&mut self.regexes, regex);
        }
        for protocol in member.classic.iter().flat_map(|classic| &classic.protocols) {
            count_down(&mut self.protocols, &protocol.name);
        }
    }

    /// The topics that a regular expression matches have changed.
    pub(crate) fn rematch(&mut self, old: Option<&ResolvedRegex>, new: Option<&ResolvedRegex>) {
        for topic in new.into_iter().flat_map(|regex| &regex.topics) {
            *self.matched.entry(Arc::clone(topic)).or_default() += 1;
        }
        for topic in old.into_iter().flat_map(|regex| &regex.topics) {
            count_down(&mut self.matched, topic);
        }
    }

    pub(crate) fn has_regex(&self, regex: &str) -> bool {
        self.regexes.contains_key(regex)
    }
}

fn count_down(counts: &mut OrdMap<Arc<str>, usize>, key: &str) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => {
            counts.remove(key);
        }
    }
}

impl ConsumerGroupState {
    /// Names of the protocols that all classic members support.
    pub(crate) fn shared_protocols(&self) -> impl Iterator<Item = &Arc<str>> {
        let protocols = self.subscriptions.protocols.iter();
        protocols
            .filter(|(_, count)| **count == self.classic_members)
            .map(|(name, _)| name)
    }

    pub(crate) fn shares_protocol(&self, name: &str) -> bool {
        let count = self.subscriptions.protocols.get(name).copied();
        count.unwrap_or(0) == self.classic_members
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<Arc<str>> {
        let Subscriptions { topics, matched, .. } = &self.subscriptions;
        topics.keys().chain(matched.keys()).cloned().collect()
    }

    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        let Subscriptions { topics, matched, .. } = &self.subscriptions;
        topics.contains_key(topic) || matched.contains_key(topic)
    }

    /// Whether this member reads the topic.
    pub(crate) fn reads(&self, member: &ConsumerMemberMetadata, topic: &str) -> bool {
        let names = &member.subscribed_topic_names;
        let by_regex = || {
            let regex = member.subscribed_topic_regex.as_ref()?;
            Some(self.regexes.get(regex)?.topics.contains(topic))
        };
        names.binary_search_by(|name| (**name).cmp(topic)).is_ok() || by_regex() == Some(true)
    }

    /// The topics that the member reads, as far as they exist.
    pub(crate) fn topics_of<'t>(
        &self,
        member: &ConsumerMemberMetadata,
        topics: &'t Topics,
    ) -> Vec<&'t Topic> {
        let regex = member.subscribed_topic_regex.as_ref();
        let by_regex = regex.and_then(|regex| self.regexes.get(regex));
        let by_regex = by_regex.into_iter().flat_map(|regex| &regex.topics);
        let names: BTreeSet<&Arc<str>> = member.subscribed_topic_names.iter().chain(by_regex).collect();
        let existing = names.into_iter().filter_map(|name| topics.get(name));
        existing.map(|topic| &**topic).collect()
    }

    /// See [`Topics::hash`].
    pub(crate) fn hash_metadata(&self, topics: &Topics) -> i64 {
        topics.hash(&self.subscribed_topics())
    }
}
