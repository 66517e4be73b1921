//! What the coordinators on this broker know of groups.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::future::join_all;
use strom_broker_core::groups::Coordinators;
use strom_kafka_client::TopicPartition;
use strom_types::{Offset, TopicIdPartition};

#[derive(Debug)]
pub(crate) struct LocalGroup {
    pub(crate) has_had_members: bool,
    pub(crate) has_members: bool,
    pub(crate) offsets: HashMap<TopicPartition, Offset>,
}

impl LocalGroup {
    /// The groups that this broker coordinates, by name. Those of coordinators that are not loaded yet are left out.
    pub(crate) async fn read_all(
        coordinators: &Coordinators,
        groups: impl Iterator<Item = String>,
    ) -> HashMap<String, LocalGroup> {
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
            let read_state = move |core: &strom_groups::Coordinator| -> Vec<(String, LocalGroup)> {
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

    fn of(core: &strom_groups::Coordinator, group: &str) -> Self {
        let offsets = core.fetch_all_offsets(group, false).into_iter();
        let offsets = offsets.map(|committed| {
            let key = TopicPartition {
                topic: committed.topic,
                partition: committed.partition,
            };
            (key, committed.offset)
        });
        LocalGroup {
            has_had_members: core.has_had_members(group),
            has_members: core.has_members(group),
            offsets: offsets.collect(),
        }
    }
}
