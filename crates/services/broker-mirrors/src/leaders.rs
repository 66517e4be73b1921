//! The leaders of partitions in the source cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_kafka_codec::messages::MetadataResponse;
use strom_kafka_codec::messages::metadata_response::MetadataResponseTopic;
use strom_mirror::SourceLeader;
use strom_types::{ErrorCode, Mono};

/// A topic counts as deleted if it has been missing for this long, since a new broker may not know it yet.
const DELETED_AFTER: Duration = Duration::from_secs(60);
/// Between two requests for the same topic.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);
/// Limit of topics in one request.
const TOPICS_MAX: usize = 500;

#[derive(Default)]
struct SourceTopic {
    leaders: BTreeMap<i32, SourceLeader>,
    /// The leaders must be requested again.
    is_stale: bool,
    requested: Option<Mono>,
    missing_since: Option<Mono>,
}

#[derive(Default)]
pub(crate) struct SourceLeaders {
    topics: BTreeMap<Arc<str>, SourceTopic>,
}

impl SourceLeaders {
    /// Forgets all other topics.
    pub(crate) fn retain(&mut self, topics: &BTreeSet<Arc<str>>) {
        self.topics.retain(|topic, _| topics.contains(topic));
        for topic in topics {
            self.topics
                .entry(Arc::clone(topic))
                .or_insert_with(|| SourceTopic {
                    is_stale: true,
                    ..SourceTopic::default()
                });
        }
    }

    /// `None` if the partition has no leader, or if it is not known yet.
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<SourceLeader> {
        let leader = self.topics.get(topic)?.leaders.get(&partition)?;
        (leader.broker >= 0).then_some(*leader)
    }

    /// Whether the partition has a leader. True until the source has returned the topic's partitions.
    pub(crate) fn has(&self, topic: &str, partition: i32) -> bool {
        let is_unknown = self
            .topics
            .get(topic)
            .is_none_or(|topic| topic.leaders.is_empty());
        is_unknown || self.get(topic, partition).is_some()
    }

    /// Whether the source has answered that it has no such partition.
    pub(crate) fn lacks(&self, topic: &str, partition: i32, now: Mono) -> bool {
        match self.topics.get(topic) {
            Some(known) if !known.leaders.is_empty() => !known.leaders.contains_key(&partition),
            _ => self.is_deleted(topic, now),
        }
    }

    /// Call this when a leader has refused a request or cannot be reached.
    pub(crate) fn forget(&mut self, topic: &str) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.is_stale = true;
        }
    }

    /// The topics whose leaders must be requested now.
    pub(crate) fn take_stale(&mut self, now: Mono) -> Vec<String> {
        let is_due = |topic: &SourceTopic| {
            let waits = topic.requested.is_some_and(|at| now.since(at) < REFRESH_INTERVAL);
            topic.is_stale && !waits
        };
        let stale = self.topics.iter_mut().filter(|(_, topic)| is_due(topic));
        let stale = stale.take(TOPICS_MAX).map(|(name, topic)| {
            topic.requested = Some(now);
            name.to_string()
        });
        stale.collect()
    }

    pub(crate) fn update(&mut self, now: Mono, response: &MetadataResponse) {
        for topic in &response.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            if let Some(known) = self.topics.get_mut(name) {
                known.update(now, topic);
            }
        }
    }

    pub(crate) fn is_deleted(&self, topic: &str, now: Mono) -> bool {
        let since = self.topics.get(topic).and_then(|topic| topic.missing_since);
        since.is_some_and(|since| now.since(since) >= DELETED_AFTER)
    }
}

impl SourceTopic {
    fn update(&mut self, now: Mono, topic: &MetadataResponseTopic) {
        if i32::from(topic.error_code) == ErrorCode::UnknownTopicOrPartition as i32 {
            self.missing_since.get_or_insert(now);
            return;
        }
        if topic.error_code != 0 {
            return;
        }
        self.missing_since = None;
        for partition in &topic.partitions {
            let leader = SourceLeader {
                broker: partition.leader_id,
                epoch: partition.leader_epoch,
            };
            let known = self.leaders.get(&partition.partition_index);
            // A broker that lags behind may still report an earlier leader.
            let is_older = known.is_some_and(|known| leader.epoch >= 0 && leader.epoch < known.epoch);
            if !is_older {
                self.leaders.insert(partition.partition_index, leader);
            }
        }
        self.is_stale = self.leaders.values().any(|leader| leader.broker < 0);
    }
}

#[cfg(test)]
mod tests {
    use strom_kafka_codec::messages::metadata_response::MetadataResponsePartition;

    use super::*;

    fn response(error_code: i16, leaders: &[(i32, i32)]) -> MetadataResponse {
        let partitions = (0..)
            .zip(leaders)
            .map(
                |(partition_index, (leader_id, leader_epoch))| MetadataResponsePartition {
                    partition_index,
                    leader_id: *leader_id,
                    leader_epoch: *leader_epoch,
                    ..Default::default()
                },
            );
        MetadataResponse {
            topics: vec![MetadataResponseTopic {
                error_code,
                name: Some("orders".into()),
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn leaders_are_requested_until_all_are_known() {
        let at = |ms| Mono(0) + Duration::from_millis(ms);
        let mut leaders = SourceLeaders::default();
        leaders.retain(&BTreeSet::from(["orders".into()]));
        assert_eq!(leaders.take_stale(at(0)), ["orders"]);
        assert_eq!(
            leaders.take_stale(at(10)),
            Vec::<String>::new(),
            "a request is under way"
        );
        leaders.update(at(20), &response(0, &[(1, 5), (-1, 3)]));
        assert_eq!(
            leaders.take_stale(at(300)),
            ["orders"],
            "a partition has no leader"
        );
        leaders.update(at(320), &response(0, &[(2, 4), (2, 4)]));
        assert_eq!(leaders.get("orders", 0).map(|leader| leader.broker), Some(1));
        assert_eq!(leaders.get("orders", 1).map(|leader| leader.broker), Some(2));
        assert_eq!(leaders.take_stale(at(900)), Vec::<String>::new());
        leaders.forget("orders");
        assert_eq!(leaders.take_stale(at(900)), ["orders"]);
    }

    #[test]
    fn only_an_answer_shows_that_a_partition_does_not_exist() {
        let mut leaders = SourceLeaders::default();
        leaders.retain(&BTreeSet::from(["orders".into()]));
        leaders.update(Mono(0), &response(3, &[]));
        assert!(!leaders.lacks("orders", 0, Mono(0)));
        assert!(leaders.lacks("orders", 0, Mono(0) + DELETED_AFTER));
        leaders.update(Mono(0), &response(0, &[(-1, 1)]));
        assert!(!leaders.lacks("orders", 0, Mono(0)), "it has no leader");
        assert!(leaders.lacks("orders", 1, Mono(0)));
    }

    #[test]
    fn a_topic_that_is_missing_for_a_moment_is_not_deleted() {
        let at = |s| Mono(0) + Duration::from_secs(s);
        let mut leaders = SourceLeaders::default();
        leaders.retain(&BTreeSet::from(["orders".into()]));
        leaders.update(at(0), &response(3, &[]));
        assert!(!leaders.is_deleted("orders", at(59)));
        assert!(leaders.is_deleted("orders", at(60)));
        leaders.update(at(60), &response(0, &[(1, 1)]));
        assert!(!leaders.is_deleted("orders", at(61)));
    }
}
