//! Requests and timers that wait for the append of a group, and the outcome of the append.

use std::sync::Arc;

use strom_types::ErrorCode;

use super::Coordinator;
use crate::context::Step;
use crate::event::Event;
use crate::modern_group::{Answers, ParkedEvent};
use crate::timers::Timer;

impl Coordinator {
    /// Returns the event unless it has to wait for its group's append or cannot be handled yet.
    pub(crate) fn park(&mut self, step: &mut Step<'_>, event: Event) -> Option<Event> {
        let Some((group_id, member_id)) = event.member() else {
            return Some(event);
        };
        let Some(group) = self.groups.get(group_id).and_then(|group| group.kind.modern()) else {
            return Some(event);
        };
        let error = if !self.groups.has_topics {
            ErrorCode::CoordinatorLoadInProgress
        } else if !group.queue().is_writing() {
            return Some(event);
        } else if group.queue().is_stalled() {
            ErrorCode::CoordinatorNotAvailable
        } else {
            ErrorCode::None
        };
        let (group_id, member_id) = (group_id.to_owned(), member_id.to_owned());
        self.groups.with_modern_group(step, &group_id, |group, cx| {
            // The member is alive, even if its request is refused.
            group.renew_session(cx, &member_id);
            if error.is_none() {
                group.queue_mut().park(ParkedEvent::Request(Box::new(event)));
            } else if let Some((request, reply)) = event.refused(error) {
                cx.reply(request, reply);
            }
        });
        None
    }

    /// As [`Coordinator::park`], for timers. Returns whether the timer is parked.
    pub(crate) fn park_timer(&mut self, group_id: &str, timer: &Timer) -> bool {
        let has_topics = self.groups.has_topics;
        match self
            .groups
            .get_mut(group_id)
            .and_then(|group| group.kind.modern_mut())
        {
            Some(group) if group.queue().is_writing() || !has_topics => {
                group.queue_mut().park(ParkedEvent::Timer(timer.clone()));
                true
            }
            _ => false,
        }
    }

    /// The group's records are committed (`None`), or are definitely not in the log.
    pub(crate) fn on_group_append(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Arc<str>,
        answers: Answers,
        error: Option<ErrorCode>,
    ) {
        let parked = self.groups.with_group(step, group_id, |group, cx| {
            let modern = group.kind.modern_mut();
            let parked = modern.map_or_else(Vec::new, |group| {
                if error.is_some() {
                    // If these requests were handled now, one of them might write the refused records again, and this
                    // could repeat without end.
                    group.queue_mut().refuse_parked_requests(cx);
                }
                group.queue_mut().take_parked()
            });
            match error {
                None => group.on_appended(cx),
                Some(_) => group.on_append_failed(cx),
            }
            parked
        });
        self.resume_later(group_id, parked.into_iter().flatten());
        answer_all(step, answers, error);
        self.groups.drop_if_pristine(group_id);
    }

    /// The append takes too long. Waiting requests get an error that clients retry. The records may still be committed.
    pub(crate) fn on_group_stalled(&mut self, step: &mut Step<'_>, group_id: &str, answers: Answers) {
        answer_all(step, answers, Some(ErrorCode::CoordinatorNotAvailable));
        self.groups.with_modern_group(step, group_id, |group, cx| {
            group.queue_mut().set_stalled();
            group.queue_mut().refuse_parked_requests(cx);
        });
    }
}

pub(crate) fn answer_all(step: &mut Step<'_>, answers: Answers, error: Option<ErrorCode>) {
    for (request, reply) in answers {
        let reply = match error {
            None => reply,
            Some(error) => reply.refused(error),
        };
        step.reply(request, reply);
    }
}
