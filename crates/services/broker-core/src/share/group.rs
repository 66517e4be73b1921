//! A share group on this broker: its settings, and the share partitions that its consumers read here.

mod call_queue;
mod dead_letter_batches;
mod dead_letter_topic;
mod dead_letters;
mod delivery_state;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_share_partitions::DeadLetters;
use strom_types::{ErrorCode, TopicIdPartition};

use super::context::ShareContext;
use super::led::{LedSharePartition, PartitionDeadlines, PartitionOwner};
use super::settings::GroupSettings;
use call_queue::CallQueue;
use dead_letters::{DeadLetterQueues, copy_all};
use delivery_state::{read_states, write_states};

/// Calls [`ShareGroup::release_unused`] under the lock of all groups.
pub(super) type ReleaseGroup = Box<dyn Fn(&Arc<ShareGroup>) + Send + Sync>;

pub(super) struct ShareGroup {
    id: Arc<str>,
    context: Arc<ShareContext>,
    deadlines: Arc<PartitionDeadlines>,
    release: ReleaseGroup,
    settings: ArcSwap<GroupSettings>,
    /// Changes only under the lock of all groups.
    sessions: AtomicUsize,
    /// Never lock this while holding the lock of a share partition.
    partitions: Mutex<HashMap<TopicIdPartition, Arc<LedSharePartition>>>,
    reads: CallQueue<Arc<LedSharePartition>>,
    writes: CallQueue<Arc<LedSharePartition>>,
    dead_letters: DeadLetterQueues,
}

impl ShareGroup {
    pub(super) fn new(
        id: &str,
        context: Arc<ShareContext>,
        deadlines: Arc<PartitionDeadlines>,
        release: ReleaseGroup,
    ) -> Arc<Self> {
        let settings = GroupSettings::of(id, &context.partitions, &(context.images)());
        Arc::new(ShareGroup {
            id: Arc::from(id),
            settings: ArcSwap::from_pointee(settings),
            context,
            deadlines,
            release,
            sessions: AtomicUsize::new(0),
            partitions: Mutex::default(),
            reads: CallQueue::default(),
            writes: CallQueue::default(),
            dead_letters: DeadLetterQueues::default(),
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
        let (context, deadlines) = (self.context.clone(), self.deadlines.clone());
        let opened = LedSharePartition::new(replica, epoch, Arc::<Self>::downgrade(self), context, deadlines);
        partitions.insert(key, opened.clone());
        drop(partitions);
        if self.reads.push(opened.clone()) {
            tokio::spawn(read_states(self.clone()));
        }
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

impl PartitionOwner for ShareGroup {
    fn group_id(&self) -> &str {
        &self.id
    }

    fn write_state(self: Arc<Self>, partition: Arc<LedSharePartition>) {
        if self.writes.push(partition) {
            tokio::spawn(write_states(self));
        }
    }

    fn copy_dead_letters(self: Arc<Self>, from: &Arc<LedSharePartition>, all: Vec<DeadLetters>) {
        if self.dead_letters.push(from, all) {
            tokio::spawn(copy_all(self, from.clone()));
        }
    }

    fn release_if_unused(self: Arc<Self>) {
        if !self.has_sessions() {
            (self.release)(&self);
        }
    }
}
