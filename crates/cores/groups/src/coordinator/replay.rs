//! Replaying the log, the end of loading, and unloading.

use std::sync::Arc;

use strom_types::{ErrorCode, Mono, WallMs};

use super::Coordinator;
use crate::context::{Context, Step};
use crate::effect::Effect;
use crate::group::{Group, GroupKind};
use crate::modern_group::Answers;
use crate::record::Record;
use crate::replies::{JoinGroupReply, SyncGroupReply};
use crate::timers::Timer;

impl Coordinator {
    /// Replays one record. Call it in the order of offsets, before [`Coordinator::loaded`].
    pub fn replay(&mut self, record: &Record) {
        self.groups.replay(record);
    }

    /// Ends the replay. All sessions start now, however long ago the members sent their last heartbeat.
    pub fn loaded(&mut self, now: Mono, wall: WallMs, effects: &mut Vec<Effect>) {
        let mut step = Step { now, wall, effects };
        self.groups.drop_pristine_and_recount();
        self.groups.transactions.loaded(now);
        let ids: Vec<Arc<str>> = self.groups.iter().map(|group| Arc::clone(&group.id)).collect();
        for id in ids {
            self.groups.with_group(&mut step, &id, Group::on_loaded);
        }
        let mut cx = self.groups.context(&mut step);
        let interval_ms = cx.config.offsets_retention_check_interval_ms;
        cx.schedule(Timer::OffsetExpiry, interval_ms);
    }

    /// Leadership of the partition is lost. Every waiting request gets NOT_COORDINATOR, and all state is dropped.
    pub fn unload(&mut self, effects: &mut Vec<Effect>) {
        let error = ErrorCode::NotCoordinator;
        let mut step = Step {
            now: Mono::default(),
            wall: WallMs::default(),
            effects,
        };
        for waiter in self.groups.appends.drain() {
            self.refuse_waiter(&mut step, waiter, error);
        }
        let waiting = self.groups.iter().flat_map(|group| group.refuse_waiting(error));
        for (request, reply) in waiting {
            step.reply(request, reply);
        }
        self.groups.clear();
        self.resumed.clear();
    }
}

impl Group {
    /// Error replies to the requests that wait in the group.
    fn refuse_waiting(&self, error: ErrorCode) -> Answers {
        let modern = self.kind.modern();
        let mut waiting = modern.map_or_else(Vec::new, |group| group.queue().refusals(error));
        if let GroupKind::Classic(group) = &self.kind {
            for member in group.members.values() {
                let join = member.join_request;
                waiting.extend(join.map(|request| (request, JoinGroupReply::failed(error, &member.id))));
                let sync = member.sync_request;
                waiting.extend(sync.map(|request| (request, SyncGroupReply::failed(error))));
            }
        }
        waiting
    }

    fn on_loaded(&mut self, cx: &mut Context<'_>) {
        match &mut self.kind {
            GroupKind::Classic(group) => group.on_loaded(cx),
            GroupKind::Consumer(group) => group.on_loaded(cx),
            GroupKind::Share(group) => group.on_loaded(cx),
            GroupKind::Streams(group) => group.on_loaded(cx),
        }
    }
}
