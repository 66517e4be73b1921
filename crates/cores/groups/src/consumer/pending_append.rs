//! How the coordinator drives a consumer group, and the end of its pending append.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::ConsumerGroup;
use crate::context::Context;
use crate::modern_group::{AppendQueue, ModernGroup};

impl ConsumerGroup {
    pub(crate) fn commit(&mut self, cx: &mut Context<'_>) {
        let states = [self.committed.group_state(), self.latest.group_state()];
        self.committed = self.latest.clone();
        cx.report_transition(&self.id, states, self.latest.epoch, self.latest.members.len());
    }

    /// The group's records are definitely not in the log.
    pub(crate) fn roll_back(&mut self, cx: &mut Context<'_>) {
        self.latest = self.committed.clone();
        self.may_have_missed_topics = true;
        self.resume(cx);
    }
}

impl ModernGroup for ConsumerGroup {
    fn queue(&self) -> &AppendQueue {
        &self.queue
    }

    fn queue_mut(&mut self) -> &mut AppendQueue {
        &mut self.queue
    }

    fn is_touched(&self) -> bool {
        !self.draft.is_empty()
    }

    fn renew_session(&self, cx: &mut Context<'_>, member_id: &str) {
        ConsumerGroup::renew_session(self, cx, member_id);
    }

    fn on_session_timer(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) -> bool {
        ConsumerGroup::on_session_timer(self, cx, member_id)
    }

    fn on_rebalance_timer(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) {
        ConsumerGroup::on_rebalance_timer(self, cx, member_id);
    }

    fn on_topics_changed(&mut self, cx: &mut Context<'_>, changed: Option<&BTreeSet<&str>>) {
        ConsumerGroup::on_topics_changed(self, cx, changed);
    }

    fn finish_step(&mut self, cx: &mut Context<'_>) {
        ConsumerGroup::finish_step(self, cx);
    }
}
