//! Timers, changed topics, and the end of a step, at which every changed group writes its records and replies. This is
//! the same for all groups except classic ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Coordinator;
use crate::context::Step;
use crate::modern_group::ParkedEvent;
use crate::timers::Timer;
use crate::topics::Topics;

impl Coordinator {
    pub(crate) fn fire_for_modern_group(&mut self, step: &mut Step<'_>, group_id: &Arc<str>, timer: Timer) {
        if self.park_timer(group_id, &timer) {
            return;
        }
        match timer {
            Timer::Session(_, member) => {
                let expired = self
                    .groups
                    .with_modern_group(step, group_id, |group, cx| group.on_session_timer(cx, &member));
                if expired == Some(true) {
                    self.expired_sessions += 1;
                }
            }
            Timer::Rebalance(_, member) => {
                self.groups
                    .with_modern_group(step, group_id, |group, cx| group.on_rebalance_timer(cx, &member));
            }
            // The assignment is computed at the end of the step.
            Timer::Assignment(_) => self.groups.touch(group_id),
            Timer::Join(_) | Timer::Sync(_) | Timer::OffsetExpiry | Timer::Trash | Timer::Append(_) => {}
        }
    }

    pub(crate) fn on_topics_changed(&mut self, step: &mut Step<'_>, topics: Topics, changed: &[String]) {
        self.delete_unmoved_offsets(step, &topics);
        self.groups.identify_trashed_offsets(&topics, changed);
        let are_first = self.groups.set_topics(topics);
        let changed: BTreeSet<&str> = changed.iter().map(String::as_str).collect();
        let changed = (!are_first && !changed.is_empty()).then_some(&changed);
        self.groups.follow_trash(step, changed);
        let groups = self.groups.iter().map(|group| &group.id);
        let groups: Vec<Arc<str>> = groups
            .filter(|id| self.groups.is_modern_group(id))
            .cloned()
            .collect();
        for id in groups {
            let parked = self.groups.with_modern_group(step, &id, |group, cx| {
                group.on_topics_changed(cx, changed);
                match group.queue().is_writing() {
                    true => Vec::new(),
                    false => group.queue_mut().take_parked(),
                }
            });
            self.resume_later(&id, parked.into_iter().flatten());
        }
    }

    pub(crate) fn finish_modern_groups(&mut self, step: &mut Step<'_>) {
        loop {
            while let Some((group_id, parked)) = self.resumed.pop_front() {
                self.resume(step, &group_id, parked);
            }
            let touched = self.groups.take_touched();
            if touched.is_empty() {
                return;
            }
            for id in touched {
                self.groups
                    .with_modern_group(step, &id, |group, cx| group.finish_step(cx));
                self.groups.drop_if_pristine(&id);
            }
        }
    }

    fn resume(&mut self, step: &mut Step<'_>, group_id: &Arc<str>, parked: ParkedEvent) {
        match parked {
            ParkedEvent::Request(event) => self.handle(step, *event),
            ParkedEvent::Timer(timer) => {
                // If the timer is set again, the member has sent a request since.
                if !self.groups.timers.is_scheduled(&timer) {
                    self.fire(step, timer);
                }
            }
            ParkedEvent::Topics => {
                self.groups
                    .with_modern_group(step, group_id, |group, cx| group.on_topics_changed(cx, None));
            }
        }
    }
}
