//! Delivery states of share groups: the outcomes of their writes, and the end of their topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::{AppendToken, TopicId};

use super::groups::Groups;
use crate::context::Step;
use crate::effect::Effect;
use crate::group::GroupKind;
use crate::record::{Record, ShareGroupRecord};

impl Groups {
    pub(super) fn delete_share_states(&mut self, step: &mut Step<'_>, topics: &BTreeSet<TopicId>) {
        let groups = self.iter().map(|group| &group.id);
        let groups: Vec<Arc<str>> = groups.filter(|id| self.is_share_group(id)).cloned().collect();
        for id in groups {
            self.with_share_group(step, &id, |group, cx| group.on_topics_deleted(cx, topics));
        }
    }

    /// Deletes the states of topics that were deleted earlier. That append may have failed, or the coordinator has
    /// moved.
    pub(super) fn delete_remaining_share_states(&mut self, step: &mut Step<'_>) {
        if !self.has_topics || self.has_lost_topics {
            // Topics that are not among the known ones may still exist.
            return;
        }
        let groups = self.iter().filter_map(|group| match &group.kind {
            GroupKind::Share(group) => Some(group),
            _ => None,
        });
        let topics = groups.flat_map(|group| group.partitions.topics());
        let deleted = topics.filter(|topic| self.topics.name_of(*topic).is_none());
        let deleted: BTreeSet<TopicId> = deleted.collect();
        if !deleted.is_empty() {
            self.delete_share_states(step, &deleted);
        }
    }

    /// Applies the outcome of an append to the delivery states in it.
    pub(super) fn resolve_share_states(
        &mut self,
        step: &mut Step<'_>,
        token: AppendToken,
        records: &[Record],
        is_committed: bool,
    ) {
        for record in records {
            let Record::ShareGroup {
                group,
                record: ShareGroupRecord::Partition { partition, value },
            } = record
            else {
                continue;
            };
            self.with_share_group(step, group, |group, cx| {
                if !is_committed {
                    return group.partitions.revert(token, *partition);
                }
                let replaced = group.partitions.commit(Some(token), *partition, value.clone());
                let records = replaced.map_or(0, |state| state.dead_letters_dropped_by(value.as_deref()));
                if records > 0 {
                    cx.effects.push(Effect::DeadLettersDropped {
                        group: Arc::clone(&group.id),
                        partition: *partition,
                        records: records.unsigned_abs(),
                    });
                }
            });
        }
    }
}
