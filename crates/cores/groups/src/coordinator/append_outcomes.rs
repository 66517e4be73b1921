//! Handles the outcomes of appends: applies the records, and replies to the requests that waited for them.

use strom_types::{AppendToken, ErrorCode, client_error};

use super::Coordinator;
use super::modern_appends::answer_all;
use crate::appends::Waiter;
use crate::classic::ClassicGroup;
use crate::context::Step;
use crate::record::{ConsumerGroupRecord, Record, ShareGroupRecord, StreamsGroupRecord};
use crate::replies::{OffsetDeleteReply, Reply};
use crate::state::GroupState;
use crate::timers::Timer;

impl Coordinator {
    pub(crate) fn on_appended(&mut self, step: &mut Step<'_>, token: AppendToken) {
        self.groups.appends.mark_committed(token);
        while let Some((token, pending)) = self.groups.appends.pop_committed() {
            self.groups.timers.cancel(&Timer::Append(token));
            self.groups.apply_append(&pending);
            self.groups
                .resolve_share_states(step, token, &pending.records, true);
            self.end_deleted_groups(step, &pending.records, None);
            self.resolve_waiter(step, token, pending.waiter, None);
            self.groups.continue_trash(step, pending.kind, &pending.records);
        }
    }

    pub(crate) fn on_append_failed(&mut self, step: &mut Step<'_>, token: AppendToken, error: ErrorCode) {
        let Some(pending) = self.groups.appends.remove(token) else {
            return;
        };
        self.groups.timers.cancel(&Timer::Append(token));
        for record in pending.records.iter() {
            if let Record::GroupTombstone { group } = record {
                self.groups.with_classic(step, group, ClassicGroup::restore);
            }
        }
        self.groups
            .resolve_share_states(step, token, &pending.records, false);
        self.end_deleted_groups(step, &pending.records, Some(error));
        self.resolve_waiter(step, token, pending.waiter, Some(error));
        // Later appends may already be committed and wait only for this one.
        self.on_appended(step, token);
    }

    /// Clients get an error that they retry. The records may still be committed.
    pub(crate) fn on_append_timeout(&mut self, step: &mut Step<'_>, token: AppendToken) {
        match self.groups.appends.give_up(token) {
            Some(Waiter::ConsumerGroup { group, answers }) => {
                self.on_group_stalled(step, &group, answers);
            }
            Some(waiter) => self.resolve_waiter(step, token, waiter, Some(ErrorCode::RequestTimedOut)),
            None => {}
        }
    }

    /// Deletes groups whose tombstones are committed, or restores them if the append failed. These tombstones
    /// share appends with other records, for which other requests may wait.
    fn end_deleted_groups(&mut self, step: &mut Step<'_>, records: &[Record], error: Option<ErrorCode>) {
        for record in records {
            if let Record::ConsumerGroup {
                group,
                record: ConsumerGroupRecord::Metadata(None),
            }
            | Record::ShareGroup {
                group,
                record: ShareGroupRecord::Metadata(None),
            }
            | Record::StreamsGroup {
                group,
                record: StreamsGroupRecord::Metadata(None),
            } = record
                && self
                    .groups
                    .get(group)
                    .is_some_and(|group| group.state() == GroupState::Dead)
            {
                self.on_group_append(step, group, Vec::new(), error);
            }
        }
    }

    fn resolve_waiter(
        &mut self,
        step: &mut Step<'_>,
        token: AppendToken,
        waiter: Waiter,
        error: Option<ErrorCode>,
    ) {
        match waiter {
            Waiter::Assignment { group, assignments } => {
                self.groups.with_classic(step, &group, |group, cx| {
                    group.on_assignment_append(cx, token, assignments, error);
                });
            }
            Waiter::StaticJoin { group, join } => {
                self.groups.with_classic(step, &group, |group, cx| {
                    group.on_static_join_append(cx, *join, error);
                });
            }
            Waiter::ConsumerGroup { group, answers } => {
                self.on_group_append(step, &group, answers, error.map(client_error));
            }
            Waiter::EndTransaction { request } => {
                let error = error.unwrap_or(ErrorCode::None);
                step.reply(request, Reply::EndTransaction(error));
            }
            Waiter::Reply { request, reply } if error.is_none() => step.reply(request, reply),
            Waiter::OffsetCommit { request, errors } if error.is_none() => {
                step.reply(request, Reply::OffsetCommit(errors));
            }
            Waiter::OffsetDelete {
                request,
                partition_errors,
            } if error.is_none() => {
                let error = ErrorCode::None;
                let reply = OffsetDeleteReply {
                    error,
                    partition_errors,
                };
                step.reply(request, Reply::OffsetDelete(reply));
            }
            Waiter::DeleteGroup { request, index } if error.is_none() => {
                self.deletions.complete(step, request, index, ErrorCode::None);
            }
            waiter => {
                let error = client_error(error.unwrap_or(ErrorCode::UnknownServerError));
                self.refuse_waiter(step, waiter, error);
            }
        }
    }

    /// Fails a request that waited only for the log. Parked JoinGroup and SyncGroup requests belong to their groups.
    pub(crate) fn refuse_waiter(&mut self, step: &mut Step<'_>, waiter: Waiter, error: ErrorCode) {
        match waiter {
            Waiter::OffsetCommit { request, errors } => {
                // A partition that already has an error keeps it.
                let errors = errors
                    .into_iter()
                    .map(|own| if own.is_none() { error } else { own });
                step.reply(request, Reply::OffsetCommit(errors.collect()));
            }
            Waiter::OffsetDelete { request, .. } => {
                let reply = OffsetDeleteReply {
                    error,
                    partition_errors: Vec::new(),
                };
                step.reply(request, Reply::OffsetDelete(reply));
            }
            Waiter::DeleteGroup { request, index } => {
                self.deletions.complete(step, request, index, error);
            }
            Waiter::EndTransaction { request } => step.reply(request, Reply::EndTransaction(error)),
            Waiter::Reply { request, reply } => step.reply(request, reply.refused(error)),
            Waiter::ConsumerGroup { answers, .. } => answer_all(step, answers, Some(error)),
            Waiter::Nobody | Waiter::Assignment { .. } | Waiter::StaticJoin { .. } => {}
        }
    }
}
