//! A consumer's share session on this broker. When it ends, the records that it holds are released.

use std::collections::HashMap;
use std::sync::Arc;

use strom_locks::Mutex;
use strom_share_partitions::{SessionEnd, SessionId};
use strom_types::{ErrorCode, TopicIdPartition};

use super::group::ShareGroup;
use super::led::LedSharePartition;
use super::open_groups::OpenGroups;

pub(super) struct ShareSession {
    groups: Arc<OpenGroups>,
    group: Arc<ShareGroup>,
    /// A consumer that reconnects has a new session. The late end of the old one does not release the new one's
    /// records.
    id: SessionId,
    /// The partitions in which it may hold records. `None` = the session has ended.
    used: Mutex<Option<HashMap<TopicIdPartition, Arc<LedSharePartition>>>>,
}

impl ShareSession {
    pub(super) fn begin(groups: &Arc<OpenGroups>, group_id: &str) -> Result<Arc<Self>, ErrorCode> {
        let (group, id) = groups.begin_session(group_id)?;
        Ok(Arc::new(ShareSession {
            groups: groups.clone(),
            group,
            id,
            used: Mutex::new(Some(HashMap::new())),
        }))
    }

    pub(super) fn group(&self) -> &Arc<ShareGroup> {
        &self.group
    }

    pub(super) fn id(&self) -> SessionId {
        self.id
    }

    pub(super) fn is_open(&self) -> bool {
        self.used.lock().is_some()
    }

    /// Call this before each fetch from a partition.
    pub(super) fn enter(&self, partition: &Arc<LedSharePartition>) {
        let is_first = match &mut *self.used.lock() {
            Some(used) => used.insert(partition.key(), partition.clone()).is_none(),
            None => false,
        };
        if is_first {
            partition.begin_session();
        }
    }

    /// Call this under the partition's lock, before the session gets records there. Returns `false` if the session has
    /// ended.
    pub(super) fn hold(&self, partition: &Arc<LedSharePartition>) -> bool {
        let mut used = self.used.lock();
        let Some(used) = &mut *used else {
            return false;
        };
        used.insert(partition.key(), partition.clone());
        true
    }

    pub(super) fn end(&self, end: SessionEnd) {
        let Some(used) = self.used.lock().take() else {
            return;
        };
        for partition in used.values() {
            partition.end_session(self.id, end);
        }
        drop(used);
        self.groups.session_ended(&self.group);
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        self.end(SessionEnd::Failure);
    }
}
