//! Moves the groups that this broker coordinates between both clusters, as `GroupTracker` decides. The periodic copy,
//! the admission and the reverse copy run concurrently. Each locks a group from its first read to its last write.

mod admission;
mod configs;
mod local_groups;
mod offset_copy;
mod periodic;
mod resets;
mod reverse_offsets;
mod snapshots;
mod source_group;
mod topic_roles;
mod written_topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_broker_core::end_offsets::EndOffsets;
use strom_groups::{Coordinator, Event, SourceOffsetValue};
use strom_kafka_client::TopicPartition;
use strom_locks::Mutex;
use strom_metadata::MIRRORED_GROUPS_LEVEL;
use strom_mirror::{
    GroupAtSource, GroupFacts, GroupMode, GroupStep, GroupTracker, PartitionRole, SourceEnds,
};
use strom_types::{GroupSide, Mono, Offset};
use tokio::sync::OwnedMutexGuard;
use tracing::info;

use crate::state::MirrorState;
use configs::CopiedConfigs;
use local_groups::LocalGroup;
use snapshots::OffsetSnapshot;
use source_group::SourceGroup;
use topic_roles::TopicRoles;

/// Number of groups whose state is requested at the same time.
const CONCURRENT_MAX: usize = 16;

/// Time limit for the state of one group at the source.
const GROUP_MAX: Duration = Duration::from_secs(3);

/// What this broker remembers of a group.
#[derive(Default)]
struct FollowedGroup {
    tracker: GroupTracker<TopicPartition>,
    configs: CopiedConfigs,
    /// The tracker has got the offsets that the group's coordinator has stored.
    is_restored: bool,
    /// The coordinator has stored such offsets, which must not become outdated.
    is_stored: bool,
    snapshot: Option<OffsetSnapshot>,
}

pub(crate) struct GroupCopier {
    pub(crate) mirror: Arc<MirrorState>,
    broker: Broker,
    ends: EndOffsets,
    followed: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<FollowedGroup>>>>,
    /// The last complete list of the source's groups.
    listed: Mutex<Option<Arc<BTreeSet<String>>>>,
    /// The source's ends when the mirror began on this broker.
    backlog: Mutex<Option<SourceEnds<TopicPartition>>>,
    /// When the source last answered that it has no group configs, as Kafka does before 4.0.
    configs_unsupported_at: Mutex<Option<Mono>>,
}

impl GroupCopier {
    pub(crate) fn new(mirror: Arc<MirrorState>, broker: Broker, ends: EndOffsets) -> Self {
        GroupCopier {
            mirror,
            broker,
            ends: ends.shared_with_source(),
            followed: Mutex::default(),
            listed: Mutex::default(),
            backlog: Mutex::default(),
            configs_unsupported_at: Mutex::default(),
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(
            self.copy_periodically(),
            self.admit_groups(),
            self.copy_back(),
            self.read_backlog()
        );
    }

    fn now(&self) -> Mono {
        self.broker.clock().mono()
    }

    /// An operator can make a running mirror a standby.
    fn mode(&self) -> GroupMode {
        let image = self.broker.metadata().image();
        match image.mirrors().get(&self.mirror.settings.name) {
            Some(settings) if settings.is_standby => GroupMode::Standby,
            _ if self.mirror.settings.forwards_writes => GroupMode::Forwarding,
            _ => GroupMode::ReadOnly,
        }
    }

    fn roles(&self) -> TopicRoles<'_> {
        TopicRoles::new(&self.mirror, self.broker.metadata().image())
    }

    async fn lock(&self, group: &str) -> OwnedMutexGuard<FollowedGroup> {
        let followed = Arc::clone(self.followed.lock().entry(group.to_owned()).or_default());
        let mut followed = followed.lock_owned().await;
        if !followed.is_restored
            && let Some(handled) = self.handled_offsets(group).await
        {
            followed.is_stored = !handled.is_empty();
            followed.tracker.restore(handled);
            followed.is_restored = true;
        }
        followed
    }

    /// The source's offsets that the group's coordinator has stored. `None` while it does not run here.
    async fn handled_offsets(&self, group: &str) -> Option<BTreeMap<TopicPartition, (Offset, bool)>> {
        let (coordinators, name) = (self.broker.coordinators(), group.to_owned());
        let read_state = move |core: &Coordinator| core.source_offsets(&name);
        let stored = coordinators.read_state(coordinators.partition_of(group).ok()?, read_state);
        let stored = stored.await.ok()?.into_iter();
        let stored = stored.map(|(key, value)| {
            (
                TopicPartition::new(&key.topic, key.partition),
                (value.offset, value.is_superseded),
            )
        });
        let mut stored = BTreeMap::from_iter(stored);
        if !stored.is_empty() {
            let roles = self.roles();
            stored.retain(|key, _| roles.of_partition(key) != PartitionRole::Outside);
        }
        Some(stored)
    }

    fn store_handled_offsets(&self, group: &str, followed: &mut FollowedGroup) {
        let (roles, mut offsets) = (self.roles(), followed.tracker.handled_offsets());
        offsets.retain(|key, _| roles.of_partition(key) != PartitionRole::Outside);
        let offsets = offsets.into_iter().map(|(key, (offset, is_superseded))| {
            let (topic, partition) = (key.topic.to_string(), key.partition);
            (
                strom_groups::TopicPartition { topic, partition },
                SourceOffsetValue {
                    offset,
                    is_superseded,
                },
            )
        });
        let offsets = Vec::from_iter(offsets);
        if !offsets.is_empty() && self.broker.metadata().image().feature_level() >= MIRRORED_GROUPS_LEVEL {
            followed.is_stored = true;
            let event = |group| Event::StoreSourceOffsets(group, offsets);
            self.broker.coordinators().notify(group, event);
        }
    }

    /// Passes the facts to the tracker, and its decision to the group's coordinator.
    fn observe(
        &self,
        group: &str,
        tracker: &mut GroupTracker<TopicPartition>,
        facts: &GroupFacts<TopicPartition>,
    ) -> GroupStep {
        let (coordinators, step) = (self.broker.coordinators(), tracker.observe(self.now(), facts));
        match step {
            GroupStep::HandBack => coordinators.notify(group, Event::HandBack),
            GroupStep::RemoveMembers => {
                info!(mirror = %self.mirror.settings.name, group, "removing the members of a group that runs at the source");
                coordinators.notify(group, Event::RemoveMembers);
            }
            GroupStep::Copy | GroupStep::Keep => {}
        }
        step
    }

    fn facts(
        &self,
        roles: &TopicRoles<'_>,
        local: &LocalGroup,
        source: &SourceGroup,
        tracker: &GroupTracker<TopicPartition>,
    ) -> GroupFacts<TopicPartition> {
        let topics = roles.of_group(local, Some(source));
        let mut offsets = roles.of_commits(source.offsets(tracker));
        if local.here.side != GroupSide::Source && local.is_share != source.is_share {
            // These are two different groups with the same name.
            offsets.clear();
        }
        GroupFacts {
            mode: self.mode(),
            scope: topics.scope(source.members, source.is_assigned),
            here: local.here.clone(),
            source: GroupAtSource {
                members: source.members,
                has_had_members: source.has_had_members,
                has_unstable: source.committed.has_unstable,
                offsets,
                ranges: source.share.ranges.clone(),
            },
        }
    }
}
