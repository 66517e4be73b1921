//! The target assignment. An assignor computes the partitions of all members at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::group::ConsumerGroup;
use super::state::ConsumerGroupState;
use crate::assignor::{Assignor, GroupSpec, MemberSpec, Partitions};
use crate::config::Config;
use crate::context::Context;
use crate::record::{ConsumerGroupRecord, GroupEpoch, TargetEpoch};
use crate::timers::Timer;
use crate::topics::Topics;

impl ConsumerGroup {
    pub(super) fn begin_epoch(&mut self, cx: &Context<'_>) {
        let unused = self.latest.regexes.keys();
        let unused: Vec<Arc<str>> = unused
            .filter(|regex| !self.latest.subscriptions.has_regex(regex))
            .cloned()
            .collect();
        for regex in unused {
            self.write(ConsumerGroupRecord::RegularExpression { regex, value: None });
        }
        if self.latest.has_partition_metadata {
            self.write(ConsumerGroupRecord::PartitionMetadata { exists: false });
        }
        self.write(ConsumerGroupRecord::Metadata(Some(GroupEpoch {
            epoch: self.latest.epoch.saturating_add(1),
            metadata_hash: self.latest.hash_metadata(cx.topics),
        })));
    }

    /// Computes a new assignment if one is needed and the last one is old enough.
    pub(super) fn assign_if_due(&mut self, cx: &mut Context<'_>) {
        let state = &self.latest;
        if state.epoch <= state.assignment_epoch {
            return;
        }
        if state.members.is_empty() {
            return self.write_target_epoch(cx);
        }
        let age_ms = cx.wall.0.saturating_sub(state.assignment_timestamp.0);
        let interval_ms = i64::from(cx.assignment_interval_ms(&self.id));
        // The first members of an empty group need not wait. A negative age means that the clock was set back. Then the
        // other members do not wait either.
        let was_assigned = state.assignment_epoch > 0 && !self.committed.members.is_empty();
        if was_assigned && (0..interval_ms).contains(&age_ms) {
            let timer = Timer::Assignment(Arc::clone(&self.id));
            return cx.schedule(timer, interval_ms - age_ms);
        }
        let assignor = preferred_assignor(state, cx.config);
        for (member_id, target) in changed_targets(state, cx.topics, assignor) {
            self.write(ConsumerGroupRecord::Target {
                member_id,
                value: Some(Arc::new(target)),
            });
        }
        self.write_target_epoch(cx);
    }

    /// For a group that has become empty, this records the time; see [`ConsumerGroupState::empty_since`].
    fn write_target_epoch(&mut self, cx: &Context<'_>) {
        self.write(ConsumerGroupRecord::TargetEpoch(Some(TargetEpoch {
            assignment_epoch: self.latest.epoch,
            timestamp: cx.wall,
        })));
    }
}

/// The assignor that most members name. The first configured one for members that name none.
pub(super) fn preferred_assignor(state: &ConsumerGroupState, config: &Config) -> Assignor {
    let assignors = &config.consumer.assignors;
    let default = assignors.first().copied().unwrap_or(Assignor::Uniform);
    let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
    for member in state.members.values() {
        let named = member.metadata.server_assignor.as_deref();
        if let Some(assignor) = named.and_then(Assignor::from_name) {
            *votes.entry(assignor).or_default() += 1;
        }
    }
    let offered = votes
        .into_iter()
        .filter(|(assignor, _)| assignors.contains(assignor));
    let most = offered.max_by_key(|(assignor, votes)| (*votes, *assignor == default));
    most.map_or(default, |(assignor, _)| assignor)
}

fn changed_targets(
    state: &ConsumerGroupState,
    topics: &Topics,
    assignor: Assignor,
) -> Vec<(Arc<str>, Partitions)> {
    let mut spec = GroupSpec::default();
    // Most members of a group have the same subscription.
    let mut subscriptions = BTreeMap::new();
    for (member_id, member) in &state.members {
        let metadata = &*member.metadata;
        let key = (&metadata.subscribed_topic_names, &metadata.subscribed_topic_regex);
        let subscription = *subscriptions.entry(key).or_insert_with(|| {
            spec.subscriptions.push(state.topics_of(metadata, topics));
            spec.subscriptions.len() - 1
        });
        spec.members.push(MemberSpec {
            member_id,
            instance_id: metadata.instance_id.as_deref(),
            rack_id: metadata.rack_id.as_deref(),
            subscription,
            previous: &member.target,
        });
    }
    let targets = assignor.assign(&spec);
    let members = state.members.iter().zip(targets);
    members
        .filter(|((_, member), target)| *member.target != *target)
        .map(|((member_id, _), target)| (Arc::clone(member_id), target))
        .collect()
}
