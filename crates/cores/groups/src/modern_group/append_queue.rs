//! The pending append of a group, and the events that wait for it.

use std::sync::Arc;

use strom_types::{AppendToken, ErrorCode, RequestId};

use super::Draft;
use crate::appends::Waiter;
use crate::classic::ClassicGroup;
use crate::context::Context;
use crate::event::Event;
use crate::record::GroupMetadataValue;
use crate::replies::Reply;
use crate::state::GroupState;
use crate::timers::Timer;

/// The replies that wait for an append.
pub(crate) type Answers = Vec<(RequestId, Reply)>;

#[derive(Default, Debug)]
pub(crate) struct AppendQueue {
    pending: Option<PendingGroupAppend>,
    parked: Vec<ParkedEvent>,
}

#[derive(Debug)]
pub(crate) struct PendingGroupAppend {
    pub(crate) transition: GroupTransition,
    /// The append takes too long. New requests get an error that clients retry.
    is_stalled: bool,
    /// The classic group to restore if the upgrade cannot be written.
    pub(crate) upgraded: Option<Box<ClassicGroup>>,
}

/// What happens to the group when its append is committed.
#[derive(Debug)]
pub(crate) enum GroupTransition {
    Unchanged,
    /// The group is deleted.
    Deleted,
    Classic(Box<GroupMetadataValue>),
}

/// An event that waits for the pending append.
#[derive(Debug)]
pub(crate) enum ParkedEvent {
    Request(Box<Event>),
    Timer(Timer),
    /// Topics have changed.
    Topics,
}

impl AppendQueue {
    pub(crate) fn is_writing(&self) -> bool {
        self.pending.is_some()
    }

    /// Whether the pending append takes too long.
    pub(crate) fn is_stalled(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.is_stalled)
    }

    /// The state that clients see. `committed` is the state without the pending append.
    pub(crate) fn visible_state(&self, committed: GroupState) -> GroupState {
        match self.pending.as_ref().map(|pending| &pending.transition) {
            Some(GroupTransition::Deleted) => GroupState::Dead,
            _ => committed,
        }
    }

    /// Appends the records of a step, for which its replies wait. Without records, replies at once and returns `None`.
    pub(crate) fn append<R>(
        &mut self,
        cx: &mut Context<'_>,
        group: &Arc<str>,
        draft: Draft<R>,
        answers: Answers,
        transition: GroupTransition,
    ) -> Option<AppendToken> {
        if draft.records.is_empty() {
            for (request, reply) in answers {
                cx.reply(request, reply);
            }
            return None;
        }
        self.pending = Some(PendingGroupAppend {
            transition,
            is_stalled: false,
            upgraded: draft.upgraded,
        });
        let group = Arc::clone(group);
        Some(cx.append(draft.records, Waiter::ConsumerGroup { group, answers }))
    }

    /// The caller appends the tombstones of the empty group. Requests must not wait for this append.
    pub(crate) fn begin_deletion(&mut self) {
        self.pending = Some(PendingGroupAppend {
            transition: GroupTransition::Deleted,
            is_stalled: true,
            upgraded: None,
        });
    }

    pub(crate) fn set_stalled(&mut self) {
        if let Some(pending) = &mut self.pending {
            pending.is_stalled = true;
        }
    }

    /// The outcome of the append is known.
    pub(crate) fn take_pending(&mut self) -> Option<PendingGroupAppend> {
        self.pending.take()
    }

    pub(crate) fn park(&mut self, event: ParkedEvent) {
        self.parked.push(event);
    }

    pub(crate) fn take_parked(&mut self) -> Vec<ParkedEvent> {
        std::mem::take(&mut self.parked)
    }

    /// Error replies to the parked requests.
    pub(crate) fn refusals(&self, error: ErrorCode) -> Answers {
        let refusals = self.parked.iter().filter_map(|parked| match parked {
            ParkedEvent::Request(event) => event.refused(error),
            ParkedEvent::Timer(_) | ParkedEvent::Topics => None,
        });
        refusals.collect()
    }

    /// The parked requests get an error that clients retry.
    pub(crate) fn refuse_parked_requests(&mut self, cx: &mut Context<'_>) {
        for (request, reply) in self.refusals(ErrorCode::CoordinatorNotAvailable) {
            cx.reply(request, reply);
        }
        self.parked
            .retain(|parked| !matches!(parked, ParkedEvent::Request(_)));
    }
}
