//! Decides how many partitions the internal topics of a topology have.
//!
//! A repartition topic gets as many as the topics that its writer reads, unless the application sets a number. Topics
//! that are joined get equal numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::record::{StreamsTopology, Subtopology};
use crate::topics::Topics;

#[cfg(test)]
mod tests;

/// Why there is no valid number of partitions.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum PartitionCountError {
    /// No topics could satisfy the topology.
    InvalidTopology(String),
    /// The existing topics or the numbers that the application sets do not fit together.
    Mismatch(String),
}

/// The numbers of partitions of all topics in a topology, whether or not they exist.
pub(super) struct PartitionCounts<'a> {
    /// External topics, which must exist.
    external: BTreeMap<&'a Arc<str>, i32>,
    /// Repartition topics for which the application sets a number.
    fixed: BTreeMap<&'a Arc<str>, i32>,
    repartition: BTreeMap<&'a Arc<str>, i32>,
}

impl<'a> PartitionCounts<'a> {
    /// All source topics of the topology must exist.
    pub(super) fn decide(
        topology: &'a StreamsTopology,
        topics: &Topics,
    ) -> Result<PartitionCounts<'a>, PartitionCountError> {
        let parts = || topology.subtopologies.values();
        let sources = parts().flat_map(|part| &part.source_topics);
        let external = sources.filter_map(|name| Some((name, topics.get(name)?.partition_count())));
        let read = parts().flat_map(|part| &part.repartition_source_topics);
        let fixed = read.filter(|(_, settings)| settings.partitions != 0);
        let fixed: BTreeMap<_, _> = fixed
            .map(|(name, settings)| (name, settings.partitions))
            .collect();
        let mut counts = PartitionCounts {
            external: external.collect(),
            repartition: fixed.clone(),
            fixed,
        };
        counts.follow_writers(topology)?;
        for group in parts().flat_map(|part| &part.copartition_groups) {
            counts.equalize(group)?;
        }
        Ok(counts)
    }

    pub(super) fn of(&self, topic: &Arc<str>) -> Option<i32> {
        let count = self.repartition.get(topic);
        count.or_else(|| self.external.get(topic)).copied()
    }

    /// The number of tasks of a subtopology: the largest number of partitions that it reads.
    pub(super) fn tasks(&self, part: &Subtopology) -> Option<i32> {
        part.read_topics().filter_map(|topic| self.of(topic)).max()
    }

    /// Determines the numbers of repartition topics in the order in which records flow through them.
    fn follow_writers(&mut self, topology: &'a StreamsTopology) -> Result<(), PartitionCountError> {
        let parts: Vec<&Subtopology> = topology.subtopologies.values().collect();
        let mut order = ProcessingOrder::new(&parts, &self.repartition);
        while let Some(part) = order.next_part().and_then(|next| parts.get(next)) {
            let Some(tasks) = self.tasks(part) else {
                continue;
            };
            for sink in &part.repartition_sink_topics {
                if !self.repartition.contains_key(sink) {
                    self.repartition.insert(sink, tasks);
                    order.on_known(sink);
                }
            }
        }
        let mut read = parts
            .iter()
            .flat_map(|part| part.repartition_source_topics.keys());
        match read.find(|topic| !self.repartition.contains_key(topic)) {
            None => Ok(()),
            Some(topic) => Err(PartitionCountError::InvalidTopology(format!(
                "The number of partitions of repartition topic {topic} cannot be determined: no subtopology writes to it, \
                 or the topology has a loop without external source topics."
            ))),
        }
    }

    /// Gives all topics of a join the same number of partitions.
    fn equalize(&mut self, group: &'a BTreeSet<Arc<str>>) -> Result<(), PartitionCountError> {
        let of = |counts: &BTreeMap<&'a Arc<str>, i32>| -> BTreeMap<&'a Arc<str>, i32> {
            let known = group
                .iter()
                .filter_map(|topic| Some((topic, *counts.get(topic)?)));
            known.collect()
        };
        let (external, fixed) = (of(&self.external), of(&self.fixed));
        // External topics cannot change, and after them the numbers that the application sets count.
        let binding: BTreeMap<_, _> = external.into_iter().chain(fixed).collect();
        let mut numbers = binding.values();
        let first = numbers.next().copied();
        if numbers.any(|number| Some(*number) != first) {
            let counts = binding
                .iter()
                .map(|(topic, count)| format!("{topic} has {count}"));
            let counts: Vec<String> = counts.collect();
            return Err(PartitionCountError::Mismatch(format!(
                "Topics that are joined must have the same number of partitions: {}.",
                counts.join(", ")
            )));
        }
        let Some(count) = first.or_else(|| of(&self.repartition).into_values().max()) else {
            return Ok(());
        };
        for topic in group {
            if let Some(known) = self.repartition.get_mut(topic) {
                *known = count;
            }
        }
        Ok(())
    }
}

/// The order in which the numbers of partitions of the subtopologies become known.
struct ProcessingOrder<'a> {
    /// The subtopologies that read each repartition topic whose number is not known yet.
    readers: BTreeMap<&'a Arc<str>, Vec<usize>>,
    /// Number of such topics that each subtopology reads.
    unknown: Vec<usize>,
    /// Subtopologies with known topics only.
    ready: BTreeSet<usize>,
    /// Subtopologies with some known topics. If they read what they write, their other topics decide.
    started: BTreeSet<usize>,
    done: BTreeSet<usize>,
}

impl<'a> ProcessingOrder<'a> {
    fn new(parts: &[&'a Subtopology], known: &BTreeMap<&'a Arc<str>, i32>) -> Self {
        let mut order = ProcessingOrder {
            readers: BTreeMap::new(),
            unknown: Vec::with_capacity(parts.len()),
            ready: BTreeSet::new(),
            started: BTreeSet::new(),
            done: BTreeSet::new(),
        };
        for (index, part) in parts.iter().enumerate() {
            let read = part.repartition_source_topics.keys();
            let unknown: Vec<&Arc<str>> = read.filter(|topic| !known.contains_key(topic)).collect();
            order.unknown.push(unknown.len());
            if unknown.is_empty() {
                order.ready.insert(index);
            } else if unknown.len() < part.read_topics().count() {
                order.started.insert(index);
            }
            for topic in unknown {
                order.readers.entry(topic).or_default().push(index);
            }
        }
        order
    }

    fn next_part(&mut self) -> Option<usize> {
        let next = self.ready.pop_first().or_else(|| self.started.pop_first())?;
        self.done.insert(next);
        Some(next)
    }

    fn on_known(&mut self, topic: &Arc<str>) {
        for reader in self.readers.remove(topic).into_iter().flatten() {
            let Some(unknown) = self.unknown.get_mut(reader) else {
                continue;
            };
            *unknown = unknown.saturating_sub(1);
            let is_ready = *unknown == 0;
            if self.done.contains(&reader) {
                continue;
            }
            if is_ready {
                self.started.remove(&reader);
                self.ready.insert(reader);
            } else {
                self.started.insert(reader);
            }
        }
    }
}
