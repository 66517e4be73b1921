//! Where the state of each partition can be queried (interactive queries between the instances of an application).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::group::StreamsGroup;
use crate::record::{StreamsEndpoint, StreamsTask, StreamsTopology, TaskRole};
use crate::replies::EndpointPartitions;
use crate::topics::Topics;

impl StreamsGroup {
    pub(super) fn bump_endpoint_epoch(&mut self) {
        self.endpoint_epoch = self.endpoint_epoch.checked_add(1).unwrap_or(0);
    }

    /// The threads of an instance are members with the same endpoint. Clients keep only one entry for each endpoint.
    pub(super) fn endpoints(&self, topics: &Topics) -> Vec<EndpointPartitions> {
        let Some(topology) = &self.latest.topology else {
            return Vec::new();
        };
        let mut tasks: BTreeMap<&StreamsEndpoint, BTreeSet<&StreamsTask>> = BTreeMap::new();
        for member in self.latest.members.values() {
            if let Some(endpoint) = &member.metadata.user_endpoint {
                tasks
                    .entry(endpoint)
                    .or_default()
                    .extend(member.current.assigned.keys());
            }
        }
        let endpoints = tasks.into_iter().map(|(endpoint, tasks)| {
            let partitions = |role| {
                let tasks = tasks.iter().copied().filter(|task| task.role == role);
                partitions(tasks, topology, topics)
            };
            EndpointPartitions {
                endpoint: endpoint.clone(),
                active: partitions(TaskRole::Active),
                standby: partitions(TaskRole::Standby),
            }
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
