//! The share groups that consumers read on this broker. A group is open as long as it has a share session.

use std::collections::HashMap;
use std::sync::Arc;

use strom_locks::Mutex;
use strom_share_partitions::SessionId;
use strom_types::ErrorCode;

use super::context::ShareContext;
use super::group::{ReleaseGroup, ShareGroup};
use super::led::PartitionDeadlines;

pub(super) struct OpenGroups {
    context: Arc<ShareContext>,
    deadlines: Arc<PartitionDeadlines>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    by_id: HashMap<Arc<str>, Arc<ShareGroup>>,
    sessions: usize,
    /// Number of the next session.
    next_session: u64,
}

impl OpenGroups {
    pub(super) fn new(context: ShareContext) -> Arc<Self> {
        Arc::new(OpenGroups {
            context: Arc::new(context),
            deadlines: Arc::new(PartitionDeadlines::new()),
            state: Mutex::default(),
        })
    }

    pub(super) fn context(&self) -> &Arc<ShareContext> {
        &self.context
    }

    pub(super) fn deadlines(&self) -> &PartitionDeadlines {
        &self.deadlines
    }

    pub(super) fn all(&self) -> Vec<Arc<ShareGroup>> {
        self.state.lock().by_id.values().cloned().collect()
    }

    /// Counts a new session, and opens its group if necessary.
    pub(super) fn begin_session(
        self: &Arc<Self>,
        group_id: &str,
    ) -> Result<(Arc<ShareGroup>, SessionId), ErrorCode> {
        let mut state = self.state.lock();
        if state.sessions >= self.context.sessions_max {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        state.sessions += 1;
        state.next_session += 1;
        let group = state.by_id.get(group_id).cloned().unwrap_or_else(|| {
            let group = self.new_group(group_id);
            state.by_id.insert(group.id().clone(), group.clone());
            group
        });
        group.session_begun();
        self.context.metrics.sessions.set(gauge(state.sessions));
        Ok((group, SessionId(state.next_session)))
    }

    /// Call this when a session has released its records.
    pub(super) fn session_ended(&self, group: &Arc<ShareGroup>) {
        let mut state = self.state.lock();
        state.sessions -= 1;
        group.session_ended();
        self.context.metrics.sessions.set(gauge(state.sessions));
        state.release_unused(group);
    }

    fn new_group(self: &Arc<Self>, id: &str) -> Arc<ShareGroup> {
        let open = Arc::downgrade(self);
        let release: ReleaseGroup = Box::new(move |group| {
            if let Some(open) = open.upgrade() {
                open.state.lock().release_unused(group);
            }
        });
        ShareGroup::new(id, self.context.clone(), self.deadlines.clone(), release)
    }
}

impl State {
    fn release_unused(&mut self, group: &Arc<ShareGroup>) {
        // A late call may concern a group that was dropped and opened again.
        let is_open = self
            .by_id
            .get(group.id())
            .is_some_and(|open| Arc::ptr_eq(open, group));
        if group.release_unused() && is_open {
            self.by_id.remove(group.id());
        }
    }
}

fn gauge(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
