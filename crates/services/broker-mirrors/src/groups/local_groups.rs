//! What the coordinators on this broker know of groups.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use strom_broker_core::groups::Coordinators;
use strom_groups::{Coordinator, GroupFilter};
use strom_kafka_client::TopicPartition;
use strom_kafka_client::consume::offsets::Offsets;
use strom_mirror::GroupAtTarget;
use strom_types::{ErrorCode, TopicIdPartition};

#[derive(Debug)]
pub(super) struct LocalGroup {
    pub(super) here: GroupAtTarget<TopicPartition>,
    pub(super) is_share: bool,
    /// Numbers of records that a share group has finished after its start offsets.
    pub(super) finished: BTreeMap<TopicPartition, i64>,
}

impl LocalGroup {
    /// Fails if this broker does not coordinate the group, or has not loaded it yet.
    pub(super) async fn read(coordinators: &Coordinators, group: &str) -> Result<LocalGroup, ErrorCode> {
        let (key, group) = (coordinators.partition_of(group)?, group.to_owned());
        let read_state = move |core: &Coordinator| LocalGroup::of(core, &group);
        coordinators.read_state(key, read_state).await
    }

    /// The same for many groups, by name.
    pub(super) async fn read_all(
        coordinators: &Coordinators,
        groups: BTreeSet<String>,
    ) -> BTreeMap<String, LocalGroup> {
        let led: BTreeSet<TopicIdPartition> = coordinators.led().into_iter().collect();
        let mut by_coordinator: BTreeMap<TopicIdPartition, Vec<String>> = BTreeMap::new();
        for group in groups {
            if let Ok(key) = coordinators.partition_of(&group)
                && led.contains(&key)
            {
                by_coordinator.entry(key).or_default().push(group);
            }
        }
        let reads = by_coordinator.into_iter().map(|(key, groups)| {
            let read_state = move |core: &Coordinator| -> Vec<(String, LocalGroup)> {
                let groups = groups.into_iter();
                groups
                    .map(|group| {
                        let local = LocalGroup::of(core, &group);
                        (group, local)
                    })
                    .collect()
            };
            coordinators.read_state(key, read_state)
        });
        join_all(reads).await.into_iter().flatten().flatten().collect()
    }

    /// The names of all groups that exist on this broker.
    pub(super) async fn names(coordinators: &Coordinators) -> BTreeSet<String> {
        let list = |core: &Coordinator| core.list(&GroupFilter::default());
        let lists = coordinators
            .led()
            .into_iter()
            .map(|key| coordinators.read_state(key, list));
        let listed = join_all(lists).await.into_iter().flatten().flatten();
        listed.map(|group| group.group_id.to_string()).collect()
    }

    fn of(core: &Coordinator, group: &str) -> Self {
        let key = |topic, partition| TopicPartition { topic, partition };
        let share_offsets = core.describe_share_offsets(group);
        let is_share = share_offsets.is_ok();
        let finished = share_offsets.iter().flatten();
        let finished = finished
            .map(|one| {
                (
                    key(one.topic.clone(), one.partition.partition),
                    one.finished_count,
                )
            })
            .collect();
        let started = share_offsets
            .into_iter()
            .flatten()
            .filter(|one| one.start_offset >= 0);
        let started = started.map(|one| (key(one.topic, one.partition.partition), one.start_offset));
        let committed = core.fetch_all_offsets(group, false).into_iter();
        let committed = committed.map(|one| (key(one.topic, one.partition), one.offset));
        let offsets: Offsets = started.chain(committed).collect();
        let here = GroupAtTarget {
            side: core.side(group),
            has_members: core.has_members(group),
            last_heartbeat: core.last_heartbeat(group),
            offsets,
        };
        LocalGroup {
            here,
            is_share,
            finished,
        }
    }
}
