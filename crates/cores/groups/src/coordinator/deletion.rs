//! DeleteGroups: a group without members is Dead while its tombstones are written, and is removed afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::{ErrorCode, RequestId};

use super::Coordinator;
use crate::appends::Waiter;
use crate::context::{Context, Step};
use crate::group::{Group, GroupKind};
use crate::offsets::tombstones;
use crate::record::Record;
use crate::replies::Reply;
use crate::state::GroupState;

/// DeleteGroups requests for which tombstones are still being written.
#[derive(Debug, Default)]
pub(super) struct Deletions(BTreeMap<RequestId, DeletionProgress>);

#[derive(Debug)]
struct DeletionProgress {
    errors: Vec<ErrorCode>,
    outstanding: usize,
}

impl Coordinator {
    pub(crate) fn on_delete_groups(&mut self, step: &mut Step<'_>, request: RequestId, group_ids: &[String]) {
        let mut errors = Vec::with_capacity(group_ids.len());
        let mut outstanding = 0;
        for (index, group_id) in group_ids.iter().enumerate() {
            let is_deletable = self
                .groups
                .get(group_id)
                .is_some_and(|group| group.check_delete().is_ok());
            let mut records = match is_deletable {
                true => self.groups.trash_tombstones(group_id),
                false => Vec::new(),
            };
            let checked = self.groups.with_group(step, group_id, |group, cx| {
                group.check_delete()?;
                records.extend(group.mark_dead(cx, "deleted by request"));
                cx.append(records, Waiter::DeleteGroup { request, index });
                Ok(())
            });
            match checked.unwrap_or(Err(ErrorCode::GroupIdNotFound)) {
                Ok(()) => {
                    outstanding += 1;
                    errors.push(ErrorCode::None);
                }
                Err(error) => errors.push(error),
            }
        }
        if outstanding == 0 {
            return step.reply(request, Reply::DeleteGroups(errors));
        }
        let progress = DeletionProgress { errors, outstanding };
        self.deletions.0.insert(request, progress);
    }
}

impl Deletions {
    /// The outcome for one group is known. The last one completes the reply.
    pub(super) fn complete(
        &mut self,
        step: &mut Step<'_>,
        request: RequestId,
        index: usize,
        error: ErrorCode,
    ) {
        let Some(progress) = self.0.get_mut(&request) else {
            return;
        };
        if let Some(slot) = progress.errors.get_mut(index) {
            *slot = error;
        }
        progress.outstanding = progress.outstanding.saturating_sub(1);
        if progress.outstanding == 0
            && let Some(progress) = self.0.remove(&request)
        {
            step.reply(request, Reply::DeleteGroups(progress.errors));
        }
    }
}

impl Group {
    fn check_delete(&self) -> Result<(), ErrorCode> {
        match self.state() {
            GroupState::Dead => Err(ErrorCode::GroupIdNotFound),
            // The group's first members are being written.
            GroupState::Empty if self.kind.modern().is_some_and(|group| group.queue().is_writing()) => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
            GroupState::Empty => Ok(()),
            _ => Err(ErrorCode::NonEmptyGroup),
        }
    }

    /// Makes an empty group Dead and returns the tombstones that remove it from the log.
    pub(crate) fn mark_dead(&mut self, cx: &mut Context<'_>, reason: &str) -> Vec<Record> {
        let mut records = tombstones(self.all_offset_keys(cx));
        match &mut self.kind {
            GroupKind::Classic(group) => {
                group.mark_dead(cx, reason);
                records.push(Record::GroupTombstone {
                    group: Arc::clone(&self.id),
                });
            }
            GroupKind::Consumer(group) => records.extend(group.mark_dead()),
            GroupKind::Share(group) => records.extend(group.mark_dead()),
            GroupKind::Streams(group) => records.extend(group.mark_dead()),
        }
        records
    }
}
