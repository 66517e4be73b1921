//! Where the state of each partition can be queried (interactive queries between the instances of an application).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::group::StreamsGroup;
use crate::record::{StreamsTask, StreamsTopology, TaskRole};
use crate::replies::EndpointPartitions;
use crate::topics::Topics;

impl StreamsGroup {
    pub(super) fn bump_endpoint_epoch(&mut self) {
        self.endpoint_epoch = self.endpoint_epoch.checked_add(1).unwrap_or(0);
    }

    pub(super) fn endpoints(&self, topics: &Topics) -> Vec<EndpointPartitions> {
        let Some(topology) = &self.latest.topology else {
            return Vec::new();
        };
        let members = self.latest.members.values();
        let endpoints = members.filter_map(|member| {
            let tasks = || member.current.assigned.keys();
            let partitions = |role| partitions(tasks().filter(|task| task.role == role), topology, topics);
            Some(EndpointPartitions {
                endpoint: member.metadata.user_endpoint.clone()?,
                active: partitions(TaskRole::Active),
                standby: partitions(TaskRole::Standby),
            })
        });
        endpoints.collect()
    }
}

/// The partitions that the tasks read.
fn partitions<'a>(
    tasks: impl Iterator<Item = &'a StreamsTask>,
    topology: &StreamsTopology,
    topics: &Topics,
) -> BTreeMap<Arc<str>, Vec<i32>> {
    let mut partitions: BTreeMap<Arc<str>, Vec<i32>> = BTreeMap::new();
    for task in tasks {
        let Some(part) = topology.subtopologies.get(&task.id.subtopology_id) else {
            continue;
        };
        for name in part.read_topics() {
            // A task reads no partition of topics with fewer partitions.
            if topics
                .get(name)
                .is_some_and(|topic| topic.has_partition(task.id.partition))
            {
                partitions
                    .entry(Arc::clone(name))
                    .or_default()
                    .push(task.id.partition);
            }
        }
    }
    partitions
}
