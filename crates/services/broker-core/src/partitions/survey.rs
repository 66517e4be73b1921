//! Describes this broker's logs for a recovery of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_log::LogDir;
use strom_metadata::{Image, LogReplacement};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{LeaderEpoch, TopicIdPartition};
use tracing::warn;

use super::Partitions;
use crate::log_bounds::log_bounds;

impl Partitions {
    /// Opens the logs of a directory with the configs in `image`, which the replicas need not have applied. It creates and
    /// deletes no log. Waits for the disk.
    pub fn survey_logs(&self, image: &Image, dir: &Arc<LogDir>) -> Vec<v1::SurveyedLog> {
        let mut topics = BTreeMap::from_iter(dir.partitions());
        let mut assigned = Vec::new();
        for (key, state) in image.partitions() {
            if !state.replicas.contains(&self.config.broker_id) {
                continue;
            }
            assigned.push(key);
            // Other directories have only what a move has left behind.
            if self.home(key, state).is_some_and(|home| Arc::ptr_eq(home, dir)) {
                topics.insert(key, image.topic(key.topic_id).map(|topic| topic.name.clone()));
            } else {
                topics.remove(&key);
            }
        }
        self.recover_logs(image, &assigned);
        topics.retain(|key, _| !dir.is_missing(*key) && dir.future_source(*key).is_none());
        let mut replaced = dir.damaged().set_aside_logs();
        replaced.retain(|old| {
            let replacement = LogReplacement::of(image, old.id, self.config.broker_id, old.epoch);
            matches!(replacement, LogReplacement::Copying)
        });
        let logs = topics.into_iter().filter_map(|(key, topic)| {
            let topic = topic.as_deref().unwrap_or_default();
            let mut bounds = self.bounds(image, dir, key, topic)?;
            bounds.is_damaged |= self.context.damaged_logs().contains(key)
                || dir.damaged().is_marked(key)
                || replaced.iter().any(|old| old.id == key);
            Some(v1::SurveyedLog {
                topic_id: topic_id_bytes(key.topic_id),
                partition: key.partition,
                topic: topic.to_owned(),
                bounds: Some(bounds),
            })
        });
        logs.collect()
    }

    fn bounds(
        &self,
        image: &Image,
        dir: &LogDir,
        key: TopicIdPartition,
        topic: &str,
    ) -> Option<v1::LogBounds> {
        // A log has no folder before its first append.
        if !dir.holds(key) {
            return Some(v1::LogBounds {
                last_epoch: LeaderEpoch::NONE.get(),
                ..Default::default()
            });
        }
        let open = || {
            dir.log(
                key,
                topic,
                self.log_config(image, &self.topic_config(image, key.topic_id)),
            )
        };
        match dir.get(key).map_or_else(open, Ok) {
            Ok(log) => Some(log_bounds(&log, false)),
            Err(error) => {
                warn!(partition = %key, %error, "cannot open a log for a recovery");
                None
            }
        }
    }
}
