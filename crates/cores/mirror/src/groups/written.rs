//! Decides which copies a group waits for, because it may have written to their topics at the source.
//!
//! Kafka does not record which topics an application writes. So only evidence against that excludes a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use strom_types::{Mono, Offset};

use super::{GroupFacts, GroupTracker, GroupWait, SourceCommit};

/// The source's ends are read again after this time, because its topics can be deleted or truncated.
const REREAD_AFTER: Duration = Duration::from_secs(10);
/// A group that has not been observed for longer may have run at the source meanwhile.
const UNOBSERVED_MAX: Duration = Duration::from_secs(10);
/// Kafka Streams names its internal topics `<application id>-<name><suffix>`.
const INTERNAL_SUFFIXES: [&str; 2] = ["-changelog", "-repartition"];

/// What a topic may be to a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyDependency {
    /// The application reads it when it starts. With an incomplete copy, its results would be wrong.
    State,
    /// The application only appends to it. Its new records follow the old ones even while the copy is behind.
    Output,
}

/// What is known of the application behind a group.
#[derive(Clone, Copy, Debug)]
pub struct GroupWriter<'a> {
    pub name: &'a str,
    /// The group has run at the source.
    pub has_run: bool,
    /// Connect's workers are no consumers. Their group has no offsets, so the source soon forgets that it has run.
    pub is_consumer: bool,
    /// The groups of the source.
    pub groups: &'a BTreeSet<String>,
}

impl GroupWriter<'_> {
    /// `None` if the group has not written to the topic.
    pub fn dependency(&self, topic: &str, is_compacted: bool) -> Option<CopyDependency> {
        if INTERNAL_SUFFIXES.iter().any(|suffix| topic.ends_with(suffix)) {
            let mut owners = topic.match_indices('-').filter_map(|(at, _)| topic.get(..at));
            if owners.clone().any(|owner| owner == self.name) {
                return Some(CopyDependency::State);
            }
            if owners.any(|owner| self.groups.contains(owner)) {
                return None;
            }
        }
        match is_compacted || topic.contains("changelog") {
            true => (self.has_run || !self.is_consumer).then_some(CopyDependency::State),
            false => self.has_run.then_some(CopyDependency::Output),
        }
    }
}

/// The end offsets of partitions at the source. `None` = the leader has not answered.
#[derive(Clone, Debug)]
pub struct SourceEnds<K>(pub BTreeMap<K, Option<Offset>>);

impl<K: Ord> SourceEnds<K> {
    pub fn is_complete(&self) -> bool {
        self.0.values().all(Option::is_some)
    }

    /// A partition that did not exist had no records.
    pub fn get(&self, key: &K) -> Option<Offset> {
        self.0.get(key).copied().unwrap_or(Some(0))
    }

    /// Leaves out the records that were written since the `earlier` ends.
    #[must_use]
    pub fn limited_to(mut self, earlier: &Self) -> Self {
        for (key, end) in &mut self.0 {
            let earlier = earlier.0.get(key).copied().flatten();
            *end = end.iter().copied().chain(earlier).min();
        }
        self
    }
}

impl<K: Ord + Display> SourceEnds<K> {
    /// Keeps the ends that the copies have yet to reach. `current` are newer ends, which show truncations and deletions.
    /// `progress` returns `None` for a partition that the mirror does not copy from the source.
    pub fn retain_uncopied(&mut self, current: &Self, progress: impl Fn(&K) -> Option<CopyProgress>) {
        self.0.retain(|key, end| {
            *end = end.iter().copied().chain(current.get(key)).min();
            progress(key).is_some_and(|copy| copy.check(key, *end).is_err())
        });
    }
}

/// The copy of a partition that a group may have written.
#[derive(Clone, Copy, Debug)]
pub struct CopyProgress {
    pub dependency: CopyDependency,
    pub has_failed: bool,
    /// `None` if its leader has not answered.
    pub end: Option<Offset>,
    /// The source's end when the mirror began on this broker.
    pub backlog_end: Option<Offset>,
}

impl CopyProgress {
    fn check(self, key: &impl Display, source_end: Option<Offset>) -> Result<(), GroupWait> {
        // Neither of these copies would be complete within hours.
        let is_backlog = self
            .end
            .zip(self.backlog_end)
            .is_some_and(|(end, backlog)| end < backlog);
        if self.dependency == CopyDependency::Output && (self.has_failed || is_backlog) {
            return Ok(());
        }
        let partition = key.to_string();
        match (self.end, source_end) {
            _ if self.has_failed => Err(GroupWait::FailedState(partition)),
            (_, Some(0)) => Ok(()),
            (Some(end), Some(source_end)) if end >= source_end => Ok(()),
            (Some(end), Some(source_end)) => Err(GroupWait::Written {
                partition,
                count: source_end.saturating_sub(end),
            }),
            _ => Err(GroupWait::WrittenEnd(partition)),
        }
    }
}

/// The source's ends after the last member of a group has left.
#[derive(Debug)]
pub(super) struct WrittenEnds<K> {
    ends: SourceEnds<K>,
    /// The partitions that the group no longer waits for.
    reached: BTreeSet<K>,
    read_at: Mono,
    observed_at: Mono,
    /// The group's offsets at the source before the ends were read.
    offsets: BTreeMap<K, SourceCommit>,
}

impl<K: Ord> WrittenEnds<K> {
    /// `None` if the group may have written more.
    pub(super) fn observe(mut self, now: Mono, facts: &GroupFacts<K>) -> Option<Self> {
        let source = &facts.source;
        let is_idle = source.members == 0 && !source.has_unstable && source.offsets == self.offsets;
        let is_observed = now.since(self.observed_at) <= UNOBSERVED_MAX;
        self.observed_at = now;
        (is_idle && is_observed).then_some(self)
    }
}

impl<K: Ord + Clone + Display> GroupTracker<K> {
    pub fn needs_source_ends(&self, now: Mono) -> bool {
        let written = self.written.as_ref();
        written
            .is_none_or(|written| !written.ends.is_complete() || now.since(written.read_at) >= REREAD_AFTER)
    }

    /// `ends` must have been read after [`admit`](Self::admit) has accepted the `facts`.
    pub fn record_source_ends(&mut self, now: Mono, facts: &GroupFacts<K>, ends: SourceEnds<K>) {
        let (ends, reached) = match self.written.take() {
            Some(earlier) => (ends.limited_to(&earlier.ends), earlier.reached),
            None => (ends, BTreeSet::new()),
        };
        self.written = Some(WrittenEnds {
            ends,
            reached,
            read_at: now,
            observed_at: now,
            offsets: facts.source.offsets.clone(),
        });
    }

    /// The partitions whose progress [`check_copies`](Self::check_copies) needs.
    pub fn awaited_copies(&self) -> Vec<K> {
        let Some(written) = &self.written else {
            return Vec::new();
        };
        let keys = written.ends.0.keys();
        keys.filter(|key| !written.reached.contains(*key))
            .cloned()
            .collect()
    }

    /// `progress` returns `None` for a partition that the mirror does not copy from the source.
    pub fn check_copies(&mut self, progress: impl Fn(&K) -> Option<CopyProgress>) -> Result<(), GroupWait> {
        let awaited = self.awaited_copies();
        let written = self.written.as_mut().ok_or(GroupWait::FirstCheck)?;
        let mut outcome = Ok(());
        for key in awaited {
            let checked = progress(&key).map_or(Ok(()), |copy| copy.check(&key, written.ends.get(&key)));
            written.reached.extend(checked.is_ok().then_some(key));
            outcome = outcome.and(checked);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::CopyDependency::{Output, State};
    use super::*;

    #[test]
    fn only_evidence_excludes_a_topic() {
        let groups = BTreeSet::from(["my-app".to_owned(), "other".to_owned()]);
        let cases = [
            // topic, compacted, has run, consumer → dependency
            ("my-app-counts-changelog", true, false, true, Some(State)),
            ("my-app-keys-repartition", false, true, true, Some(State)),
            ("other-counts-changelog", true, true, true, None),
            ("changelog.counts", false, true, true, Some(State)),
            ("balances", true, true, true, Some(State)),
            ("balances", true, false, true, None),
            ("connect-offsets", true, false, false, Some(State)),
            ("totals", false, true, true, Some(Output)),
            ("totals", false, false, false, None),
        ];
        for case in cases {
            let (topic, is_compacted, has_run, is_consumer, dependency) = case;
            let writer = GroupWriter {
                name: "my-app",
                has_run,
                is_consumer,
                groups: &groups,
            };
            assert_eq!(writer.dependency(topic, is_compacted), dependency, "{case:?}");
        }
    }

    #[test]
    fn a_group_waits_for_its_state_but_not_for_an_old_backlog() {
        let cases = [
            // dependency, failed, end, backlog's end, source's end → waits
            (State, false, Some(10), Some(50), Some(100), true),
            (State, false, Some(100), Some(50), Some(100), false),
            (State, false, Some(100), Some(50), None, true),
            (State, false, None, Some(0), Some(100), true),
            (State, false, None, Some(0), Some(0), false),
            (State, true, Some(100), Some(50), Some(100), true),
            (Output, false, Some(10), Some(50), Some(100), false),
            (Output, false, Some(50), Some(50), Some(100), true),
            (Output, false, Some(10), None, Some(100), true),
            (Output, true, Some(50), Some(50), Some(100), false),
        ];
        for case in cases {
            let (dependency, has_failed, end, backlog_end, source_end, waits) = case;
            let copy = CopyProgress {
                dependency,
                has_failed,
                end,
                backlog_end,
            };
            assert_eq!(copy.check(&"t-0", source_end).is_err(), waits, "{case:?}");
        }
    }
}
