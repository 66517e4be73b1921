//! The mirrors whose tasks run on this broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_locks::RwLock;
use tokio::task::AbortHandle;

use crate::groups::GroupCopier;
use crate::state::MirrorState;

/// The mirrors that run on this broker, by name.
pub(crate) type RunningMirrors = Arc<RwLock<BTreeMap<Arc<str>, RunningMirror>>>;

pub(crate) struct RunningMirror {
    pub(crate) state: Arc<MirrorState>,
    pub(crate) groups: Arc<GroupCopier>,
    pub(crate) tasks: Vec<AbortHandle>,
}

impl Drop for RunningMirror {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}
