//! The difference between two images.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use strom_types::{BrokerId, LeaderEpoch, TopicId, TopicIdPartition};

use super::{ConfigResource, Image, PartitionState, TopicImage};

/// A deleted topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemovedTopic {
    pub id: TopicId,
    pub name: Arc<str>,
}

/// The end of a leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderChange {
    pub key: TopicIdPartition,
    /// The former leader and its epoch.
    pub from: BrokerId,
    pub epoch: LeaderEpoch,
}

impl LeaderChange {
    /// If epochs were skipped, another broker may have led in between.
    fn between(key: TopicIdPartition, before: &PartitionState, after: &PartitionState) -> Option<Self> {
        let (from, epoch) = (before.leader?, before.leader_epoch);
        let has_skipped = after.leader_epoch.get() - epoch.get() > 1;
        (after.leader != Some(from) || has_skipped).then_some(LeaderChange { key, from, epoch })
    }
}

/// Keys whose values differ. The new image contains the values. All lists are sorted and have no duplicates.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Delta {
    /// Partitions that were created or changed.
    pub partitions: Vec<TopicIdPartition>,
    pub leader_changes: Vec<LeaderChange>,
    pub removed_topics: Vec<RemovedTopic>,
    /// Topics that were created or got more partitions.
    pub topics: Vec<TopicId>,
    /// Resources with changed configs, without deleted topics. The cluster settings count as defaults of all brokers.
    pub configs: Vec<ConfigResource>,
    /// Brokers that were registered, changed or removed.
    pub brokers: Vec<BrokerId>,
    pub gateways: bool,
    /// Whether ACLs, credentials, quotas or delegation tokens changed.
    pub security: bool,
    /// Whether the cluster id, a feature level or a controller changed.
    pub cluster: bool,
    /// The old image, if it has entries that the controllers have lost, or may have lost. Then removed topics and
    /// partitions may be lost ones, and the brokers' logs are the only copies.
    pub lost: Option<Box<Image>>,
}

/// Keys that a batch wrote, in this order.
#[derive(Default)]
pub(crate) struct ChangedKeys {
    pub(crate) partitions: Vec<TopicIdPartition>,
    pub(crate) topics: Vec<TopicId>,
    pub(crate) configs: Vec<ConfigResource>,
    pub(crate) brokers: Vec<BrokerId>,
}

impl Delta {
    pub fn is_empty(&self) -> bool {
        *self == Delta::default()
    }

    /// Compares two images. The cost depends on the difference if one image was derived from the other. After a
    /// snapshot both images are compared completely.
    pub fn between(old: &Image, new: &Image) -> Delta {
        let mut touched = ChangedKeys::default();
        for item in old.topics.diff(&new.topics) {
            match item {
                DiffItem::Add(id, topic) => {
                    touched.topics.push(*id);
                    touched.partitions.extend(keys_of(topic));
                }
                DiffItem::Update {
                    old: (id, before),
                    new: (_, after),
                } => {
                    touched.topics.push(*id);
                    touched.partitions.extend(changed_partitions(before, after));
                }
                DiffItem::Remove(id, _) => touched.topics.push(*id),
            }
        }
        touched.configs = old.configs.diff(&new.configs).map(|item| key_of(&item)).collect();
        let [before, after] = [old, new].map(|image| &image.safeguards.witnesses.histories);
        let histories = before
            .diff(after)
            .map(|item| ConfigResource::Topic(key_of(&item)));
        touched.configs.extend(histories);
        touched.brokers = old.brokers.diff(&new.brokers).map(|item| key_of(&item)).collect();
        let mut delta = Delta::of_touched(old, new, touched);
        // An applied entry needs no such check, because it names the position that it follows.
        if old.may_have_lost_replicas(new) {
            delta.lost = Some(Box::new(old.clone()));
        }
        delta
    }

    /// Keeps the touched keys whose values have changed.
    pub(crate) fn of_touched(old: &Image, new: &Image, mut touched: ChangedKeys) -> Delta {
        let mut removed_topics = Vec::new();
        sort_unique(&mut touched.topics);
        touched
            .topics
            .retain(|id| match (old.topics.get(id), new.topics.get(id)) {
                (Some(before), Some(after)) => {
                    before.internal != after.internal || before.partitions.len() != after.partitions.len()
                }
                (Some(before), None) => {
                    removed_topics.push(RemovedTopic {
                        id: *id,
                        name: Arc::clone(&before.name),
                    });
                    false
                }
                (None, after) => after.is_some(),
            });
        sort_unique(&mut touched.partitions);
        let (mut partitions, mut leader_changes) = (Vec::with_capacity(touched.partitions.len()), Vec::new());
        for group in touched.partitions.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let Some(TopicIdPartition { topic_id, .. }) = group.first() else {
                continue;
            };
            let (old_topic, new_topic) = (old.topics.get(topic_id), new.topics.get(topic_id));
            for key in group {
                let before = old_topic.and_then(|topic| topic.partitions.get(&key.partition));
                let after = new_topic.and_then(|topic| topic.partitions.get(&key.partition));
                match (before, after) {
                    // A new partition changes its topic too.
                    (None, Some(_)) => touched.topics.push(*topic_id),
                    (Some(before), Some(after)) if before != after => {
                        leader_changes.extend(LeaderChange::between(*key, before, after));
                    }
                    _ => continue,
                }
                partitions.push(*key);
            }
        }
        sort_unique(&mut touched.topics);
        sort_unique(&mut touched.configs);
        touched
            .configs
            .retain(|resource| config_differs(old, new, resource));
        let pace = |image: &Image| (image.moves.throttle, image.moves.is_paced, image.moves.is_stuck);
        if old.safeguards.settings != new.safeguards.settings || pace(old) != pace(new) {
            touched.configs.push(ConfigResource::BrokerDefault);
            sort_unique(&mut touched.configs);
        }
        sort_unique(&mut touched.brokers);
        touched
            .brokers
            .retain(|id| old.brokers.get(id) != new.brokers.get(id));
        Delta {
            partitions,
            leader_changes,
            removed_topics,
            topics: touched.topics,
            configs: touched.configs,
            brokers: touched.brokers,
            gateways: !old.gateways.ptr_eq(&new.gateways) && old.gateways != new.gateways,
            security: !Arc::ptr_eq(&old.security, &new.security) && old.security != new.security,
            cluster: old.cluster_id != new.cluster_id
                || old.features != new.features
                || old.controllers != new.controllers,
            lost: old.has_lost_entries(new).then(|| Box::new(old.clone())),
        }
    }

    /// Replicas of `id` that are eligible in the recovered metadata `image`, but had lost their eligibility in lost
    /// entries. They may lack committed records and must not lead.
    pub fn overrated_replicas(&self, image: &Image, id: BrokerId) -> Vec<TopicIdPartition> {
        let known = self.lost.iter().flat_map(|lost| lost.partitions());
        let overrated = known.filter(|(key, before)| {
            let after = image.partition(*key);
            !before.may_lead(id) && after.is_some_and(|after| after.may_lead(id))
        });
        overrated.map(|(key, _)| key).collect()
    }
}

/// A topic's history counts, because it shows changes that were reverted in between.
fn config_differs(old: &Image, new: &Image, resource: &ConfigResource) -> bool {
    let differs = old.configs.get(resource) != new.configs.get(resource);
    let ConfigResource::Topic(id) = *resource else {
        return differs;
    };
    let [before, after] = [old, new].map(|image| image.safeguards.witnesses.history(id));
    new.topic(id).is_some() && (differs || before != after)
}

fn keys_of(topic: &TopicImage) -> impl Iterator<Item = TopicIdPartition> + '_ {
    topic
        .partitions
        .keys()
        .map(|partition| TopicIdPartition::new(topic.id, *partition))
}

fn changed_partitions<'a>(
    before: &'a TopicImage,
    after: &'a TopicImage,
) -> impl Iterator<Item = TopicIdPartition> + 'a {
    before
        .partitions
        .diff(&after.partitions)
        .map(|item| TopicIdPartition::new(after.id, key_of(&item)))
}

fn key_of<K: Clone, V>(item: &DiffItem<'_, '_, K, V>) -> K {
    match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) => (*key).clone(),
        DiffItem::Update { new: (key, _), .. } => (*key).clone(),
    }
}

fn sort_unique<T: Ord>(list: &mut Vec<T>) {
    list.sort_unstable();
    list.dedup();
}
