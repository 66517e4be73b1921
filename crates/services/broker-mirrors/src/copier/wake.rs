//! Wakes the copier for one partition: when a client writes, and when records are replicated.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use strom_broker_core::partition::Wake;
use strom_locks::Mutex;
use strom_types::TopicIdPartition;
use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct WokenPartitions {
    pub(super) keys: Mutex<BTreeSet<TopicIdPartition>>,
    pub(super) notify: Notify,
}

pub(super) struct PartitionWake {
    key: TopicIdPartition,
    woken: Weak<WokenPartitions>,
    is_registered: AtomicBool,
}

impl PartitionWake {
    pub(super) fn new(key: TopicIdPartition, woken: &Arc<WokenPartitions>) -> Arc<Self> {
        Arc::new(PartitionWake {
            key,
            woken: Arc::downgrade(woken),
            is_registered: AtomicBool::new(false),
        })
    }

    /// Returns `false` if it still waits since the last call.
    pub(super) fn register(&self) -> bool {
        !self.is_registered.swap(true, Ordering::AcqRel)
    }
}

impl Wake for PartitionWake {
    fn wake(&self) {
        self.is_registered.store(false, Ordering::Release);
        if let Some(woken) = self.woken.upgrade() {
            woken.keys.lock().insert(self.key);
            woken.notify.notify_one();
        }
    }

    fn is_done(&self) -> bool {
        self.woken.strong_count() == 0
    }
}
