//! The cluster's topics as group coordinators need them. They follow the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_groups::{Topic, Topics, TrashedTopic};
use strom_grpc_client::MetadataChange;
use strom_metadata::{Delta, Image, PartitionState, TopicImage};
use strom_types::{BrokerId, TopicId, TopicIdPartition};

type Racks = Arc<[Arc<str>]>;

#[derive(Default)]
pub(super) struct ClusterTopics {
    topics: Topics,
    racks: BTreeMap<BrokerId, Arc<str>>,
    /// Shares equal sets of racks between partitions, since there are only a few.
    combinations: BTreeSet<Racks>,
}

impl ClusterTopics {
    pub(super) fn topics(&self) -> &Topics {
        &self.topics
    }

    /// Applies a change of the access rules for topics. Returns whether they have changed.
    pub(super) fn apply_rules(&mut self, change: &MetadataChange) -> bool {
        change.delta.security && self.topics.set_rules(change.image.access_rules())
    }

    /// Copies the image's trash, and returns the names of the topics in it that have changed.
    pub(super) fn apply_trash(&mut self, image: &Image) -> Vec<String> {
        let trash = image.trashed_topics().filter_map(|record| {
            let topic = TrashedTopic {
                name: Arc::from(record.name.as_str()),
                restored_id: TopicId::from_slice(&record.restored_topic_id),
            };
            Some((TopicId::from_slice(&record.topic_id)?, topic))
        });
        self.topics.set_trash(trash.collect())
    }

    /// Applies a metadata change, and returns the names of topics that were created, deleted or changed. Pass every
    /// change, in order.
    pub(super) fn apply(&mut self, change: &MetadataChange) -> Vec<String> {
        let MetadataChange { image, delta, .. } = change;
        let mut changed = Vec::new();
        for removed in &delta.removed_topics {
            self.topics.remove(&removed.name);
            changed.push(removed.name.to_string());
        }
        for id in self.touched(image, delta) {
            let Some(topic) = image.topic(id).map(|topic| self.topic(topic)) else {
                continue;
            };
            if self.topics.get(&topic.name).is_none_or(|known| **known != topic) {
                changed.push(topic.name.to_string());
                self.topics.insert(topic);
            }
        }
        changed
    }

    /// The topics that may have changed.
    fn touched(&mut self, image: &Image, delta: &Delta) -> BTreeSet<TopicId> {
        if self.has_new_racks(image, &delta.brokers) {
            return image.topics().map(|topic| topic.id).collect();
        }
        let mut touched: BTreeSet<TopicId> = delta.topics.iter().copied().collect();
        for key in &delta.partitions {
            if !touched.contains(&key.topic_id) && self.has_moved(image, *key) {
                touched.insert(key.topic_id);
            }
        }
        touched
    }

    fn has_new_racks(&mut self, image: &Image, brokers: &[BrokerId]) -> bool {
        let mut is_new = false;
        for id in brokers {
            let rack = image.broker(*id).and_then(|broker| broker.rack.as_deref());
            if self.racks.get(id).map(|rack| &**rack) == rack {
                continue;
            }
            is_new = true;
            match rack {
                Some(rack) => self.racks.insert(*id, Arc::from(rack)),
                None => self.racks.remove(id),
            };
        }
        is_new
    }

    /// Whether the set of racks with the partition's replicas has changed.
    fn has_moved(&mut self, image: &Image, key: TopicIdPartition) -> bool {
        let (Some(topic), Some(state)) = (image.topic(key.topic_id), image.partition(key)) else {
            return false;
        };
        let racks = self.racks_of(state);
        let known = self.topics.get(&topic.name);
        let index = usize::try_from(key.partition).ok();
        let known = known.and_then(|known| known.racks.get(index?));
        known != Some(&racks)
    }

    fn topic(&mut self, topic: &TopicImage) -> Topic {
        let partitions = topic.partitions.values();
        Topic {
            id: topic.id,
            name: Arc::clone(&topic.name),
            racks: partitions.map(|state| self.racks_of(state)).collect(),
        }
    }

    fn racks_of(&mut self, state: &PartitionState) -> Racks {
        let racks = state.replicas.iter().filter_map(|id| self.racks.get(id));
        let racks: BTreeSet<Arc<str>> = racks.cloned().collect();
        let racks: Racks = racks.into_iter().collect();
        match self.combinations.get(&racks) {
            Some(known) => Arc::clone(known),
            None => {
                self.combinations.insert(Arc::clone(&racks));
                racks
            }
        }
    }
}

#[cfg(test)]
mod tests;
