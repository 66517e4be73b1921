//! The topology together with the cluster's topics: how many tasks there are, and which topics are missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::ErrorCode;

use super::partition_counts::{PartitionCountError, PartitionCounts};
use crate::config::Limits;
use crate::consumer::Refusal;
use crate::record::{InternalTopicSettings, StreamsTopology, TaskId};
use crate::replies::{StreamsStatus, StreamsStatusCode};
use crate::topics::Topics;

/// Number of topics that a status names.
const NAMED_TOPICS_MAX: usize = 3;
/// Number of missing topics that one reply contains. The next one contains further topics.
const MISSING_TOPICS_MAX: usize = 100;

#[derive(PartialEq, Eq, Default, Debug)]
pub(crate) struct ConfiguredTopology {
    /// See [`Topics::hash`].
    pub(crate) metadata_hash: i64,
    /// By id. Empty if the topics do not allow to determine them.
    pub(crate) subtopologies: BTreeMap<Arc<str>, ConfiguredSubtopology>,
    /// Internal topics that have to be created.
    pub(crate) missing_topics: BTreeMap<Arc<str>, InternalTopicSettings>,
    /// Why no tasks can be assigned yet.
    pub(crate) problem: Option<StreamsStatus>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct ConfiguredSubtopology {
    /// Number of tasks.
    pub(crate) tasks: i32,
    /// Whether standby replicas make sense.
    pub(crate) is_stateful: bool,
    /// Numbers of partitions of the internal topics.
    pub(crate) partitions: BTreeMap<Arc<str>, i32>,
}

impl ConfiguredTopology {
    /// Fails if no topics could satisfy the topology.
    pub(crate) fn new(
        topology: &StreamsTopology,
        topics: &Topics,
        limits: &Limits,
    ) -> Result<ConfiguredTopology, Refusal> {
        let mut configured = ConfiguredTopology {
            metadata_hash: topics.hash(topology.topics()),
            ..ConfiguredTopology::default()
        };
        let sources = topology.subtopologies.values();
        let sources = sources.flat_map(|part| &part.source_topics);
        let mut missing: Vec<&Arc<str>> = sources.filter(|name| topics.get(name).is_none()).collect();
        missing.sort_unstable();
        missing.dedup();
        if !missing.is_empty() {
            let detail = format!("Source topics are missing: {}.", named(&missing));
            configured.problem = Some(StreamsStatusCode::MissingSourceTopics.with(detail));
            return Ok(configured);
        }
        let counts = match PartitionCounts::decide(topology, topics) {
            Ok(counts) => counts,
            Err(PartitionCountError::InvalidTopology(message)) => return Err(invalid(message)),
            Err(PartitionCountError::Mismatch(detail)) => {
                configured.problem = Some(StreamsStatusCode::IncorrectlyPartitionedTopics.with(detail));
                return Ok(configured);
            }
        };
        configured.set_tasks(topology, &counts, limits)?;
        configured.find_missing(topology, topics);
        Ok(configured)
    }

    fn set_tasks(
        &mut self,
        topology: &StreamsTopology,
        counts: &PartitionCounts<'_>,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        let mut all_tasks = 0_usize;
        for (id, part) in &topology.subtopologies {
            let Some(tasks) = counts.tasks(part).filter(|tasks| *tasks > 0) else {
                return Err(invalid(format!("Subtopology {id} has no source topics.")));
            };
            all_tasks = all_tasks.saturating_add(usize::try_from(tasks).unwrap_or(usize::MAX));
            if all_tasks > limits.streams_tasks_max {
                let max = limits.streams_tasks_max;
                return Err(invalid(format!("The topology has more than {max} tasks.")));
            }
            let read = part.repartition_source_topics.keys();
            let read = read.filter_map(|name| Some((Arc::clone(name), counts.of(name)?)));
            let changelogs = part.changelog_topics.keys().map(|name| (Arc::clone(name), tasks));
            let configured = ConfiguredSubtopology {
                tasks,
                is_stateful: !part.changelog_topics.is_empty(),
                partitions: read.chain(changelogs).collect(),
            };
            self.subtopologies.insert(Arc::clone(id), configured);
        }
        Ok(())
    }

    /// Finds the internal topics that have to be created, and those that exist with another number of partitions.
    fn find_missing(&mut self, topology: &StreamsTopology, topics: &Topics) {
        let mut missing: BTreeMap<&Arc<str>, InternalTopicSettings> = BTreeMap::new();
        for (id, part) in &topology.subtopologies {
            let partitions = self.subtopologies.get(id).map(|part| &part.partitions);
            for (name, settings) in part
                .repartition_source_topics
                .iter()
                .chain(&part.changelog_topics)
            {
                let expected = partitions.and_then(|partitions| partitions.get(name));
                let partitions = expected.copied().unwrap_or(settings.partitions);
                match topics.get(name).map(|topic| topic.partition_count()) {
                    None => {
                        let settings = settings.clone();
                        missing.insert(
                            name,
                            InternalTopicSettings {
                                partitions,
                                ..settings
                            },
                        );
                    }
                    Some(count) if count != partitions => {
                        let detail = format!(
                            "Internal topic {name} has {count} partitions, but the topology requires {partitions}."
                        );
                        self.problem = Some(StreamsStatusCode::IncorrectlyPartitionedTopics.with(detail));
                        return;
                    }
                    Some(_) => {}
                }
            }
        }
        if missing.is_empty() {
            return;
        }
        let names: Vec<&Arc<str>> = missing.keys().copied().collect();
        let detail = format!("Internal topics are missing: {}.", named(&names));
        self.problem = Some(StreamsStatusCode::MissingInternalTopics.with(detail));
        let missing = missing.into_iter().take(MISSING_TOPICS_MAX);
        self.missing_topics = missing
            .map(|(name, settings)| (Arc::clone(name), settings))
            .collect();
    }

    /// The configuration of a topology that the topics no longer allow.
    pub(super) fn failed(topology: &StreamsTopology, topics: &Topics, detail: String) -> ConfiguredTopology {
        ConfiguredTopology {
            metadata_hash: topics.hash(topology.topics()),
            problem: Some(StreamsStatusCode::IncorrectlyPartitionedTopics.with(detail)),
            ..ConfiguredTopology::default()
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.problem.is_none()
    }

    pub(crate) fn has_task(&self, task: &TaskId) -> bool {
        let part = self.subtopologies.get(&task.subtopology_id);
        part.is_some_and(|part| (0..part.tasks).contains(&task.partition))
    }
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::StreamsInvalidTopology, message)
}

fn named(topics: &[&Arc<str>]) -> String {
    let first = topics.iter().take(NAMED_TOPICS_MAX);
    let first: Vec<&str> = first.map(|name| &***name).collect();
    let first = first.join(", ");
    match topics.len().saturating_sub(NAMED_TOPICS_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
