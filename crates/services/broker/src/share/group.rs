//! A share group on this broker: its settings, and the share partitions that its consumers read here.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_types::{ErrorCode, TopicIdPartition};

use super::call_queue::CallQueue;
use super::context::ShareContext;
use super::dead_letters::WaitingLetters;
use super::groups::AllGroups;
use super::led::LedSharePartition;
use super::settings::GroupSettings;

pub(super) struct ShareGroup {
    id: Arc<str>,
    all: Weak<AllGroups>,
    context: Arc<ShareContext>,
    settings: ArcSwap<GroupSettings>,
    /// Changes only under the lock of all groups.
    sessions: AtomicUsize,
    /// Never lock this while holding the lock of a share partition.
    partitions: Mutex<HashMap<TopicIdPartition, Arc<LedSharePartition>>>,
    pub(super) reads: CallQueue<Arc<LedSharePartition>>,
    pub(super) writes: CallQueue<Arc<LedSharePartition>>,
    pub(super) dead_letters: CallQueue<WaitingLetters>,
}

impl ShareGroup {
    pub(super) fn new(id: &str, all: Weak<AllGroups>, context: Arc<ShareContext>) -> Arc<Self> {
        let settings = GroupSettings::of(id, &context.partitions, &(context.images)());
        Arc::new(ShareGroup {
            id: Arc::from(id),
            all,
            settings: ArcSwap::from_pointee(settings),
            context,
            sessions: AtomicUsize::new(0),
            partitions: Mutex::default(),
            reads: CallQueue::default(),
            writes: CallQueue::default(),
            dead_letters: CallQueue::default(),
        })
    }

    pub(super) fn id(&self) -> &Arc<str> {
        &self.id
    }

    pub(super) fn context(&self) -> &Arc<ShareContext> {
        &self.context
    }

    pub(super) fn settings(&self) -> Arc<GroupSettings> {
        self.settings.load_full()
    }

    pub(super) fn session_begun(&self) {
        self.sessions.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn session_ended(&self) {
        self.sessions.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn has_sessions(&self) -> bool {
        self.sessions.load(Ordering::Relaxed) > 0
    }

    /// Returns a partition for a fetch. At first use, its state is requested from the coordinator.
    pub(super) fn open_partition(
        self: &Arc<Self>,
        key: TopicIdPartition,
    ) -> Result<Arc<LedSharePartition>, ErrorCode> {
        let mut partitions = self.partitions.lock();
        if let Some(open) = partitions.get(&key).filter(|open| !open.is_closed()) {
            return Ok(open.clone());
        }
        let replica = self.context.partitions.get(key);
        let replica = replica.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (_, epoch) = replica.leader();
        replica.admit_read(Some(epoch), None)?;
        let opened = LedSharePartition::new(self, replica, epoch);
        partitions.insert(key, opened.clone());
        drop(partitions);
        self.read_state(opened.clone());
        Ok(opened)
    }

    /// Returns a partition whose records were delivered before.
    pub(super) fn partition(&self, key: TopicIdPartition) -> Option<Arc<LedSharePartition>> {
        self.partitions.lock().get(&key).cloned()
    }

    /// Call this when the broker no longer leads the partition, or leads it in a new epoch.
    pub(super) fn leadership_ended(&self, key: TopicIdPartition) {
        let Some(partition) = self.partition(key) else {
            return;
        };
        if partition.close_if_outdated() {
            let mut partitions = self.partitions.lock();
            if partitions.get(&key).is_some_and(|open| open.is_closed()) {
                partitions.remove(&key);
            }
        }
    }

    pub(super) fn reconfigure(&self, image: &Image) {
        let settings = GroupSettings::of(&self.id, &self.context.partitions, image);
        let delivery = settings.delivery.clone();
        self.settings.store(Arc::new(settings));
        let all: Vec<_> = self.partitions.lock().values().cloned().collect();
        all.iter().for_each(|partition| partition.reconfigure(&delivery));
    }

    /// Drops what the group no longer needs. Call this when its coordinator has answered.
    pub(super) fn release_if_unused(self: &Arc<Self>) {
        if !self.has_sessions()
            && let Some(all) = self.all.upgrade()
        {
            all.release_unused(self);
        }
    }

    /// Drops partitions that have nothing to write, if the group has no session. Returns whether the group can be
    /// dropped, too.
    pub(super) fn release_unused(&self) -> bool {
        if self.has_sessions() || self.dead_letters.is_served() {
            return false;
        }
        let mut partitions = self.partitions.lock();
        partitions.retain(|_, partition| !partition.close_if_idle());
        partitions.is_empty()
    }
}
