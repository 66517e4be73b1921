//! Expiry of committed offsets that are no longer used, and of empty groups without offsets (KIP-211).

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::{ExpiryHold, WallMs};

use super::Coordinator;
use crate::appends::Waiter;
use crate::classic::ClassicState;
use crate::context::{Context, Step};
use crate::group::{Group, GroupKind};
use crate::modern_group::ModernGroup;
use crate::offsets::tombstones;
use crate::record::{OffsetCommitValue, OffsetKey, Record};
use crate::state::GroupState;
use crate::timers::Timer;

/// Approximate number of tombstones in one append. Several groups share an append.
pub(crate) const RECORDS_PER_APPEND: usize = 1_024;

/// When the retention of an offset starts.
enum RetentionStart {
    Commit,
    /// The retention starts when the group became empty, or at the commit if that was later. Kafka ignores the time of
    /// the commit, so offsets that an operator resets in a group that has long been empty expire immediately.
    Empty(WallMs),
}

impl Coordinator {
    /// Applies to the following steps.
    pub fn hold_expiry(&mut self, hold: ExpiryHold) {
        self.groups.config.expiry_hold = hold;
    }

    /// Applies to the following steps.
    pub fn set_offsets_retention(&mut self, retention_ms: i64) {
        self.groups.config.offsets_retention_ms = retention_ms;
    }

    pub(crate) fn on_expiry_timer(&mut self, step: &mut Step<'_>) {
        self.groups.transactions.forget_idle();
        let mut cx = self.groups.context(step);
        let interval_ms = cx.config.offsets_retention_check_interval_ms;
        cx.schedule(Timer::OffsetExpiry, interval_ms);
        // A group with pending commits is in use.
        let groups = self.groups.iter().map(|group| &group.id);
        let idle = groups.filter(|id| !self.groups.appends.has_group(id));
        let idle: Vec<Arc<str>> = idle.cloned().collect();

        let mut records = Vec::new();
        for id in idle {
            if let Some(expired) = self.groups.with_group(step, &id, |group, cx| group.expire(cx)) {
                records.extend(expired);
            }
            if self
                .groups
                .get(&id)
                .is_some_and(Group::is_empty_since_unknown_time)
            {
                // The time when the group became empty is written at the end of the step.
                self.groups.touch(&id);
            }
            if records.len() >= RECORDS_PER_APPEND {
                self.groups
                    .context(step)
                    .append(std::mem::take(&mut records), Waiter::Nobody);
            }
        }
        if !records.is_empty() {
            self.groups.context(step).append(records, Waiter::Nobody);
        }
        self.groups.delete_remaining_share_states(step);
        self.groups.expire_trashed_offsets(step);
        self.groups.expire_source_offsets(step);
    }
}

impl Group {
    fn expire(&mut self, cx: &mut Context<'_>) -> Vec<Record> {
        if self.state() == GroupState::Dead {
            return Vec::new();
        }
        if let GroupKind::Share(group) = &self.kind {
            return match group.is_expired(cx) {
                true => self.mark_dead(cx, "it has no members and no offsets"),
                false => Vec::new(),
            };
        }
        let expired = self.expired_keys(cx);
        let all = expired.len() == self.offsets.iter().count() && self.pending.is_empty();
        if all && self.is_empty() {
            return self.mark_dead(cx, "its offsets expired");
        }
        tombstones(expired)
    }

    fn is_empty_since_unknown_time(&self) -> bool {
        match &self.kind {
            GroupKind::Consumer(group) => self.is_empty() && group.latest.empty_since().is_none(),
            GroupKind::Streams(group) => self.is_empty() && group.latest.empty_since().is_none(),
            GroupKind::Classic(_) | GroupKind::Share(_) => false,
        }
    }

    fn expired_keys(&self, cx: &Context<'_>) -> BTreeSet<OffsetKey> {
        let subscribed = self.subscribed_topics();
        let since = match &self.kind {
            // If the last member has left in this step, the time is written at the end of the step.
            GroupKind::Consumer(group) if group.latest.members.is_empty() => {
                match group.latest.empty_since().filter(|_| !group.is_touched()) {
                    Some(since) => RetentionStart::Empty(since),
                    None => return BTreeSet::new(),
                }
            }
            GroupKind::Streams(group) if group.latest.members.is_empty() => {
                match group.latest.empty_since().filter(|_| !group.is_touched()) {
                    Some(since) => RetentionStart::Empty(since),
                    None => return BTreeSet::new(),
                }
            }
            GroupKind::Share(_) => return BTreeSet::new(),
            // A group with members loses the offsets of topics to which it no longer subscribes.
            GroupKind::Consumer(_) | GroupKind::Streams(_) => RetentionStart::Commit,
            GroupKind::Classic(group) => match group.state {
                _ if group.protocol_type.is_none() => RetentionStart::Commit,
                ClassicState::Empty => RetentionStart::Empty(group.state_since.unwrap_or_default()),
                ClassicState::Stable if group.is_consumer_group() && subscribed.is_some() => {
                    RetentionStart::Commit
                }
                _ => return BTreeSet::new(),
            },
        };
        self.offsets
            .iter()
            .filter(|(topic, _, value)| {
                !self.is_subscribed(subscribed.as_ref(), topic) && is_expired(cx, &since, value)
            })
            .filter(|(topic, partition, _)| !self.is_pending(topic, *partition))
            .map(|(topic, partition, _)| OffsetKey {
                group: Arc::clone(&self.id),
                topic: Arc::clone(topic),
                partition,
            })
            .collect()
    }
}

fn is_expired(cx: &Context<'_>, since: &RetentionStart, value: &OffsetCommitValue) -> bool {
    let start = match since {
        RetentionStart::Commit => value.commit_timestamp,
        RetentionStart::Empty(since) => value.commit_timestamp.max(*since),
    };
    let now = cx.config.expiry_hold.time_for(start, cx.wall);
    match value.expire_timestamp {
        Some(expire_timestamp) => now >= expire_timestamp,
        None => now.0.saturating_sub(start.0) >= cx.config.offsets_retention_ms,
    }
}
