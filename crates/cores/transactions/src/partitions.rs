//! The partitions of a transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::event::TopicPartition;

/// A set of partitions, grouped by topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Partitions {
    topics: BTreeMap<Arc<str>, BTreeSet<i32>>,
}

impl Partitions {
    /// Topics with their partitions. Every topic has at least one.
    pub fn topics(&self) -> impl Iterator<Item = (&Arc<str>, &BTreeSet<i32>)> {
        self.topics.iter()
    }

    pub fn len(&self) -> usize {
        self.topics.values().map(BTreeSet::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub fn contains(&self, partition: &TopicPartition) -> bool {
        let of_topic = self.topics.get(partition.topic.as_str());
        of_topic.is_some_and(|partitions| partitions.contains(&partition.partition))
    }

    pub fn insert(&mut self, topic: &str, partition: i32) {
        if let Some(partitions) = self.topics.get_mut(topic) {
            partitions.insert(partition);
        } else {
            self.topics.insert(Arc::from(topic), BTreeSet::from([partition]));
        }
    }

    pub(crate) fn remove(&mut self, partition: &TopicPartition) {
        if let Some(partitions) = self.topics.get_mut(partition.topic.as_str()) {
            partitions.remove(&partition.partition);
            if partitions.is_empty() {
                self.topics.remove(partition.topic.as_str());
            }
        }
    }
}

impl<'a> FromIterator<&'a TopicPartition> for Partitions {
    fn from_iter<I: IntoIterator<Item = &'a TopicPartition>>(partitions: I) -> Self {
        let mut set = Partitions::default();
        for partition in partitions {
            set.insert(&partition.topic, partition.partition);
        }
        set
    }
}
