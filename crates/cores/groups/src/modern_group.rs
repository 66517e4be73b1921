//! What groups of the newer protocols have in common (Kafka's `ModernGroup`). Only records change such a group, and it
//! has at most one pending append. Requests that arrive meanwhile wait for it and then share the next one. So every
//! decision is based on committed records, and a refused append is undone by returning to them.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::{ErrorCode, RequestId};

use crate::appends::Waiter;
use crate::classic::ClassicGroup;
use crate::context::Context;
use crate::event::Event;
use crate::record::{GroupMetadataValue, Record};
use crate::replies::Reply;
use crate::state::GroupState;
use crate::timers::Timer;

/// The replies that wait for an append.
pub(crate) type Answers = Vec<(RequestId, Reply)>;

/// The pending append of a group.
#[derive(Debug)]
pub(crate) struct PendingGroupAppend {
    pub(crate) transition: GroupTransition,
    /// The append takes too long. New requests get an error that clients retry.
    pub(crate) is_stalled: bool,
    /// The classic group to restore if the upgrade cannot be written.
    pub(crate) upgraded: Option<Box<ClassicGroup>>,
}

impl PendingGroupAppend {
    pub(crate) fn new(transition: GroupTransition, upgraded: Option<Box<ClassicGroup>>) -> Self {
        PendingGroupAppend {
            transition,
            is_stalled: false,
            upgraded,
        }
    }

    /// The tombstones of an empty group. Requests must not wait for this append.
    pub(crate) fn deletion() -> Self {
        PendingGroupAppend {
            is_stalled: true,
            ..Self::new(GroupTransition::Deleted, None)
        }
    }
}

/// The state that clients see. `committed` is the state without the pending append.
pub(crate) fn visible_state(writing: Option<&PendingGroupAppend>, committed: GroupState) -> GroupState {
    match writing.map(|writing| &writing.transition) {
        Some(GroupTransition::Deleted) => GroupState::Dead,
        _ => committed,
    }
}

/// Appends the records of a step, for which its replies wait. Without records, replies at once and returns `false`.
pub(crate) fn append_step(
    cx: &mut Context<'_>,
    group: &Arc<str>,
    records: Vec<Record>,
    answers: Answers,
) -> bool {
    if records.is_empty() {
        for (request, reply) in answers {
            cx.reply(request, reply);
        }
        return false;
    }
    let group = Arc::clone(group);
    cx.append(records, Waiter::ConsumerGroup { group, answers });
    true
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

pub(crate) trait ModernGroup {
    fn writing(&self) -> Option<&PendingGroupAppend>;

    fn writing_mut(&mut self) -> Option<&mut PendingGroupAppend>;

    fn is_writing(&self) -> bool {
        self.writing().is_some()
    }

    /// Whether the pending append takes too long.
    fn is_stalled(&self) -> bool {
        self.writing().is_some_and(|writing| writing.is_stalled)
    }

    fn set_stalled(&mut self) {
        if let Some(writing) = self.writing_mut() {
            writing.is_stalled = true;
        }
    }

    /// Whether the group has to write records or reply at the end of the step.
    fn is_touched(&self) -> bool;

    /// The events that wait for the pending append.
    fn parked(&self) -> &[ParkedEvent];

    fn parked_mut(&mut self) -> &mut Vec<ParkedEvent>;

    /// Starts or restarts the member's session.
    fn renew_session(&self, cx: &mut Context<'_>, member_id: &str);

    /// Returns whether a member was removed.
    fn on_session_timer(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) -> bool;

    /// A member has not made the progress that the group expects from it.
    fn on_rebalance_timer(&mut self, _cx: &mut Context<'_>, _member_id: &Arc<str>) {}

    /// `changed` contains the names of created, deleted or changed topics. `None` = any topic may have changed.
    fn on_topics_changed(&mut self, cx: &mut Context<'_>, changed: Option<&BTreeSet<&str>>);

    /// Writes the changes of the step, and replies.
    fn finish_step(&mut self, cx: &mut Context<'_>);

    /// Requests that wait for the append get an error that clients retry.
    fn refuse_parked_requests(&mut self, cx: &mut Context<'_>) {
        for (request, reply) in refuse_parked(self.parked(), ErrorCode::CoordinatorNotAvailable) {
            cx.reply(request, reply);
        }
        let is_request = |parked: &ParkedEvent| matches!(parked, ParkedEvent::Request(_));
        self.parked_mut().retain(|parked| !is_request(parked));
    }
}

/// Error replies to the requests among the events.
pub(crate) fn refuse_parked(
    parked: &[ParkedEvent],
    error: ErrorCode,
) -> impl Iterator<Item = (RequestId, Reply)> {
    parked.iter().filter_map(move |parked| match parked {
        ParkedEvent::Request(event) => event.refused(error),
        ParkedEvent::Timer(_) | ParkedEvent::Topics => None,
    })
}
