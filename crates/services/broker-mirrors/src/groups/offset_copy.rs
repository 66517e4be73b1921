//! Writes the source's offsets of a group to its coordinator here.

use std::collections::BTreeMap;

use strom_broker_core::end_offsets::EndRequest;
use strom_groups::{
    DeliveryState, Event, OffsetCommit, OffsetCommitPartition, Reply, RequestId, ShareGroupRequest,
    ShareOffset, ShareStateBatch,
};
use strom_kafka_client::TopicPartition;
use strom_kafka_client::consume::offsets::Offsets;
use strom_mirror::{DeliveredRange, GroupFacts, GroupTracker, OffsetCopy};
use strom_types::{ErrorCode, LeaderEpoch, TopicId};

use super::GroupCopier;
use super::source_group::{Ranges, SourceGroup};

/// Number of a share group's ranges after which its further partitions get another append. This limits its size.
const RANGES_PER_APPEND: usize = 20_000;

/// Which offsets of a group to copy.
#[derive(Clone, Copy)]
pub(super) enum CopyScope<'a> {
    /// Those that are missing here, or lie before these log start offsets.
    Invalid(&'a Offsets),
    All,
    /// All, right before the group begins here.
    Last,
}

impl GroupCopier {
    /// Commits the offsets that differ from those here.
    pub(super) async fn copy_offsets(
        &self,
        group: &str,
        tracker: &mut GroupTracker<TopicPartition>,
        facts: &GroupFacts<TopicPartition>,
        source: &SourceGroup,
        scope: CopyScope<'_>,
    ) -> Result<OffsetCopy<TopicPartition>, String> {
        let now = self.now();
        let mut keys = tracker.differing(now, facts);
        if let CopyScope::Invalid(starts) = scope {
            keys.retain(|key| !facts.here.has_valid_offset(key, starts.get(key).copied()));
        }
        let ends = self.shared_ends(&keys).await;
        let copy = tracker.copy(now, facts, &ends, matches!(scope, CopyScope::Last));
        if !copy.commits.is_empty() {
            let written = self.write(group, &copy.commits, &copy.ranges, source).await;
            written.map_err(|error| format!("cannot commit its offsets here: {error}"))?;
        }
        tracker.record_copy(now, facts, &copy);
        Ok(copy)
    }

    /// Where the records end that both clusters are known to have. Leaves out partitions whose leaders do not answer.
    pub(super) async fn shared_ends(&self, keys: &[TopicPartition]) -> Offsets {
        let requests = keys.iter().map(|key| EndRequest {
            topic: &key.topic,
            partition: key.partition,
            read_from: None,
        });
        let requests = Vec::from_iter(requests);
        let ends = self.ends.fetch(&requests).await.into_iter();
        let ends = ends.filter(|(_, end)| end.error == 0);
        ends.filter_map(|(index, end)| Some((keys.get(index)?.clone(), end.offset)))
            .collect()
    }

    pub(super) async fn write(
        &self,
        group: &str,
        offsets: &Offsets,
        ranges: &Ranges,
        source: &SourceGroup,
    ) -> Result<(), ErrorCode> {
        if !source.is_share {
            let commit = self.commit(group, offsets, source);
            return self.send(group, move |id| Event::OffsetCommit(id, commit)).await;
        }
        for offsets in share_offsets(offsets, ranges) {
            let (group_id, action) = (group.to_owned(), ShareGroupRequest::AlterOffsets(offsets));
            let event = move |request| Event::ShareGroup {
                request,
                group_id,
                action,
            };
            self.send(group, event).await?;
        }
        Ok(())
    }

    async fn send(
        &self,
        group: &str,
        make_event: impl FnOnce(RequestId) -> Event + Send + 'static,
    ) -> Result<(), ErrorCode> {
        let coordinators = self.broker.coordinators();
        let reply = coordinators
            .request(coordinators.partition_of(group)?, make_event)
            .await?;
        let errors = match reply {
            Reply::OffsetCommit(errors) => errors,
            Reply::ShareErrors(errors) => errors?,
            _ => vec![ErrorCode::UnknownServerError],
        };
        errors
            .into_iter()
            .find(|error| *error != ErrorCode::None)
            .map_or(Ok(()), Err)
    }

    /// The source's leader epochs are unknown here.
    fn commit(&self, group: &str, offsets: &Offsets, source: &SourceGroup) -> OffsetCommit {
        let image = self.broker.metadata().image();
        let partitions = offsets.iter().map(|(key, &offset)| {
            let (topic, committed) = (image.topic_by_name(&key.topic), source.committed.offsets.get(key));
            OffsetCommitPartition {
                topic: key.topic.to_string(),
                topic_id: topic.map_or(TopicId::ZERO, |topic| topic.id),
                partition: key.partition,
                offset,
                leader_epoch: LeaderEpoch::NONE,
                metadata: committed
                    .map(|committed| committed.metadata.clone())
                    .unwrap_or_default(),
            }
        });
        OffsetCommit {
            group_id: group.to_owned(),
            member_id: String::new(),
            group_instance_id: None,
            generation: -1,
            partitions: partitions.collect(),
            retention_ms: -1,
        }
    }
}

/// The offsets of each append.
fn share_offsets(offsets: &Offsets, ranges: &Ranges) -> Vec<Vec<ShareOffset>> {
    let (mut appends, mut count) = (BTreeMap::<usize, Vec<ShareOffset>>::new(), 0);
    for (key, &start_offset) in offsets {
        let batches = Vec::from_iter(ranges.get(key).into_iter().flatten().map(batch));
        count += batches.len();
        appends
            .entry(count / RANGES_PER_APPEND)
            .or_default()
            .push(ShareOffset {
                topic: key.topic.to_string(),
                partition: key.partition,
                start_offset,
                batches,
            });
    }
    appends.into_values().collect()
}

/// A lock does not move, so acquired records become available.
fn batch(range: &DeliveredRange) -> ShareStateBatch {
    ShareStateBatch {
        first_offset: range.first,
        last_offset: range.last,
        state: DeliveryState::from_id(range.state.into()).unwrap_or(DeliveryState::Available),
        delivery_count: range.delivery_count,
    }
}
