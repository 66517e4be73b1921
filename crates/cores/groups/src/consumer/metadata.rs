//! Changes of topics: regular expressions are matched again, and a group that reads a changed topic gets a new
//! assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::{ConsumerGroup, TopicFilter};
use super::topic_pattern::TopicPattern;
use crate::context::Context;
use crate::modern_group::ParkedEvent;
use crate::record::{ConsumerGroupRecord, ResolvedRegex};
use crate::topics::Subscriber;

impl ConsumerGroup {
    /// `changed` contains the names of created, deleted or changed topics. `None` = any topic may have changed.
    pub(crate) fn on_topics_changed(&mut self, cx: &mut Context<'_>, changed: Option<&BTreeSet<&str>>) {
        if self.queue.is_writing() {
            return self.queue.park(ParkedEvent::Topics);
        }
        let was_subscribed = changed.is_none_or(|changed| {
            let mut changed = changed.iter();
            changed.any(|topic| self.latest.is_subscribed(topic))
        });
        let regexes = self.latest.regexes.iter().filter_map(|(regex, known)| {
            let topics = match (self.filters.get(regex), changed) {
                // The next heartbeat finds new topics.
                (None, _) => existing_topics(&known.topics, cx),
                (Some(filter), None) => filter.pattern.matching(cx.topics, filter.subscriber.as_ref()),
                (Some(filter), Some(changed)) => match_changed(filter, &known.topics, changed, cx),
            };
            (topics != known.topics).then(|| (Arc::clone(regex), topics))
        });
        let regexes: Vec<_> = regexes.collect();
        if !was_subscribed && regexes.is_empty() {
            return;
        }
        for (regex, topics) in regexes {
            let timestamp = cx.wall;
            self.write(ConsumerGroupRecord::RegularExpression {
                regex,
                value: Some(Arc::new(ResolvedRegex { topics, timestamp })),
            });
        }
        if !self.latest.members.is_empty()
            && self.latest.hash_metadata(cx.topics) != self.latest.metadata_hash
        {
            self.draft.needs_epoch = true;
        }
    }

    /// The regular expression by which the member subscribes.
    pub(crate) fn regex_of(&self, member_id: &str) -> Option<&str> {
        let (_, member) = self.member(member_id)?;
        member.metadata.subscribed_topic_regex.as_deref()
    }

    /// Whether the topics of a regular expression are known, together with the client that subscribes by it.
    pub(crate) fn has_resolved(&self, regex: &str) -> bool {
        self.latest.regexes.contains_key(regex) && self.filters.contains_key(regex)
    }

    pub(super) fn set_pattern(
        &mut self,
        regex: &Arc<str>,
        (resolved, pattern): (ResolvedRegex, TopicPattern),
        subscriber: Option<Subscriber>,
    ) {
        let known = &self.latest.regexes;
        self.filters.retain(|regex, _| known.contains_key(regex));
        self.filters
            .insert(Arc::clone(regex), TopicFilter { pattern, subscriber });
        if known
            .get(regex)
            .is_some_and(|known| known.topics == resolved.topics)
        {
            return;
        }
        self.draft.needs_epoch = true;
        self.write(ConsumerGroupRecord::RegularExpression {
            regex: Arc::clone(regex),
            value: Some(Arc::new(resolved)),
        });
    }
}

fn existing_topics(known: &BTreeSet<Arc<str>>, cx: &Context<'_>) -> BTreeSet<Arc<str>> {
    let existing = known.iter().filter(|name| cx.topics.get(name).is_some());
    existing.cloned().collect()
}

fn match_changed(
    filter: &TopicFilter,
    known: &BTreeSet<Arc<str>>,
    changed: &BTreeSet<&str>,
    cx: &Context<'_>,
) -> BTreeSet<Arc<str>> {
    let (mut topics, mut matcher) = (known.clone(), filter.pattern.matcher());
    let is_open = |name| cx.topics.are_visible_to(filter.subscriber.as_ref(), name);
    for name in changed {
        match cx.topics.get(name) {
            Some(topic) if matcher.matches(name) && is_open(name) => topics.insert(Arc::clone(&topic.name)),
            _ => topics.remove(*name),
        };
    }
    topics
}
