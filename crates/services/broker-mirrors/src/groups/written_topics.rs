//! Makes a group wait for the copies of the topics that it may have written at the source.

use std::time::Duration;

use strom_kafka_client::consume::offsets::{EARLIEST, Offsets};
use strom_kafka_client::{Client, KafkaError, TopicPartition, TopicView};
use strom_mirror::{CopyProgress, GroupFacts, GroupTracker, GroupWait, GroupWriter, SourceEnds, TopicRole};
use strom_types::GroupSide;
use tokio::time::sleep;

use super::GroupCopier;
use super::source_group::in_time;

/// The pause while a leader of the source does not return the end of its backlog.
const RETRY_AFTER: Duration = Duration::from_secs(3);

impl GroupCopier {
    /// Ends when the ends of all partitions are known. The periodic copy reports a source that does not answer.
    pub(super) async fn read_backlog(&self) {
        loop {
            if let Ok(client) = self.mirror.source.client()
                && let Ok((_, ends)) = Box::pin(self.source_ends(&client, &|_| true)).await
            {
                let mut backlog = self.backlog.lock();
                let ends = match backlog.take() {
                    Some(earlier) => ends.limited_to(&earlier),
                    None => ends,
                };
                if backlog.insert(ends).is_complete() {
                    return;
                }
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Call this when the group has no members at the source.
    pub(super) async fn check_written_topics(
        &self,
        client: &Client,
        name: &str,
        tracker: &mut GroupTracker<TopicPartition>,
        facts: &GroupFacts<TopicPartition>,
    ) -> Result<(), GroupWait> {
        let (roles, source) = (self.roles(), &facts.source);
        let groups = self.listed.lock().clone().unwrap_or_default();
        let has_run =
            source.has_had_members || !source.offsets.is_empty() || facts.here.side == GroupSide::Returned;
        let writer = GroupWriter {
            name,
            has_run,
            is_consumer: self.mirror.gate.is_consumer(name),
            groups: &groups,
        };
        let dependency = |topic: &str| writer.dependency(topic, self.is_compacted(topic));
        if tracker.needs_source_ends(self.now()) {
            let is_needed =
                |topic: &str| roles.of_topic(topic) >= TopicRole::Following && dependency(topic).is_some();
            let ends = Box::pin(self.source_ends(client, &is_needed)).await;
            let (_, ends) = ends.map_err(|error| GroupWait::Source(error.to_string()))?;
            tracker.record_source_ends(self.now(), facts, ends);
        }
        let ends = self.shared_ends(&tracker.awaited_copies()).await;
        let backlog = self.backlog.lock();
        tracker.check_copies(|key| {
            let (end, has_failed) = roles.copy_state(key, &ends)?;
            Some(CopyProgress {
                dependency: dependency(&key.topic)?,
                has_failed,
                end,
                backlog_end: backlog.as_ref().and_then(|ends| ends.get(key)),
            })
        })
    }

    fn is_compacted(&self, topic: &str) -> bool {
        let (image, partitions) = (self.broker.metadata().image(), self.broker.partitions());
        let topic = image.topic_by_name(topic);
        topic.is_some_and(|topic| partitions.topic_config(&image, topic.id).cleanup_policy.compact)
    }

    /// Also returns the log start offsets.
    /// The source lists its topics, because the mirror may not have created all of them here yet.
    pub(super) async fn source_ends(
        &self,
        client: &Client,
        is_needed: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(Offsets, SourceEnds<TopicPartition>), KafkaError> {
        let mut topics = in_time(Box::pin(client.all_topics())).await?;
        topics.retain(|topic| {
            !topic.internal && self.mirror.copies_topic(&topic.name) && is_needed(&topic.name)
        });
        let offsets = async {
            let ends = client.available_end_offsets(&topics).await;
            Ok((client.available_offsets(&topics, EARLIEST).await, ends))
        };
        let (starts, ends) = in_time(Box::pin(offsets)).await?;
        let ends = topics.iter().flat_map(TopicView::keys).map(|key| {
            // Nothing is left to copy from an empty log, wherever it ends.
            let end = ends
                .get(&key)
                .map(|end| if starts.get(&key) >= Some(end) { 0 } else { *end });
            (key, end)
        });
        let ends = SourceEnds(ends.collect());
        Ok((starts, ends))
    }
}
