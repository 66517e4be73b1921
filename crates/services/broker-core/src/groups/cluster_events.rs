//! Converts metadata changes to events for group coordinators: changed topics and group configs. It has no tasks or
//! channels, so that the simulator can use it too.

use std::sync::Arc;

use strom_groups::{DeletedTopic, Event};
use strom_grpc_client::MetadataChange;
use strom_metadata::Image;
use strom_types::BrokerId;

use super::cluster_topics::ClusterTopics;
use super::group_configs::{self, AffectedGroups};

/// The state of the cluster as of the last applied change.
pub struct ClusterEvents {
    broker: BrokerId,
    topics: ClusterTopics,
    image: Arc<Image>,
}

impl ClusterEvents {
    /// `broker` is the broker that runs the coordinators.
    pub fn new(broker: BrokerId) -> Self {
        ClusterEvents {
            broker,
            topics: ClusterTopics::default(),
            image: Arc::default(),
        }
    }

    /// Events with the whole current state, for a coordinator that has just started.
    pub fn all(&self) -> Vec<(AffectedGroups, Event)> {
        let mut events = group_configs::all(&self.image, self.broker);
        events.push(self.topics_changed(Vec::new()));
        events
    }

    /// Applies a metadata change, and returns the events for the coordinators in the order in which to send them.
    /// Pass every change, in order.
    pub fn apply(&mut self, change: &MetadataChange) -> Vec<(AffectedGroups, Event)> {
        let mut changed = self.topics.apply(change);
        if !self.image.has_same_trash(&change.image) {
            changed.extend(self.topics.apply_trash(&change.image));
        }
        self.image = Arc::clone(&change.image);
        let mut events = Vec::new();
        let removed = change.delta.removed_topics.iter();
        let removed: Vec<DeletedTopic> = removed
            .filter(|topic| !self.topics.topics().is_trashed(topic.id))
            .map(|topic| DeletedTopic {
                id: topic.id,
                name: topic.name.to_string(),
            })
            .collect();
        // If the controllers have lost metadata, the offsets of missing topics are kept. Brokers keep the logs too.
        if change.delta.lost.is_some() {
            events.push((AffectedGroups::AllGroups, Event::TopicsLost));
        } else if !removed.is_empty() {
            events.push((AffectedGroups::AllGroups, Event::TopicsDeleted(removed)));
        }
        let has_new_rules = self.topics.apply_rules(change);
        if !changed.is_empty() {
            events.push(self.topics_changed(changed));
        }
        if has_new_rules {
            // The change may allow or deny access to any topic.
            events.push(self.topics_changed(Vec::new()));
        }
        events.extend(group_configs::changed(change, self.broker));
        events
    }

    fn topics_changed(&self, changed: Vec<String>) -> (AffectedGroups, Event) {
        let topics = self.topics.topics().clone();
        (
            AffectedGroups::AllGroups,
            Event::TopicsChanged { topics, changed },
        )
    }
}
