//! The state of a group in the source cluster.

use std::collections::BTreeSet;

use strom_kafka_client::groups::{GroupView, ListedGroup, SHARE, describe_group, list_groups_at};
use strom_kafka_client::offsets::Offsets;
use strom_kafka_client::share_groups::share_start_offsets;
use strom_kafka_client::stable_offsets::{CommittedOffset, StableOffsets};
use strom_kafka_client::{Client, KafkaError};
use strom_types::ErrorCode;
use tokio::time::timeout;

use super::GROUP_MAX;

/// The default is a group that does not exist.
#[derive(Debug, Default)]
pub(super) struct SourceGroup {
    /// 1 if only the group's state is known, and that shows members.
    pub(super) members: usize,
    pub(super) has_had_members: bool,
    pub(super) is_share: bool,
    /// Topics that members subscribe or are assigned to.
    read: BTreeSet<String>,
    /// The members read no other topics.
    pub(super) is_assigned: bool,
    /// The start offsets, if it is a share group.
    pub(super) committed: StableOffsets,
}

/// Limits the time for requests about one group.
pub(super) async fn in_time<T>(
    request: impl Future<Output = Result<T, KafkaError>>,
) -> Result<T, KafkaError> {
    timeout(GROUP_MAX, request).await.unwrap_or_else(|_| {
        Err(KafkaError::Timeout {
            what: "waiting for an answer".to_owned(),
            limit: GROUP_MAX,
            last: None,
        })
    })
}

pub(super) fn is_missing(error: &KafkaError) -> bool {
    error.code() == Some(ErrorCode::GroupIdNotFound)
}

impl SourceGroup {
    /// The members come first. Once there are none, the offsets no longer change.
    pub(super) async fn request(client: &Client, group: &str) -> Result<Self, KafkaError> {
        let coordinator = client.coordinator(group).await?;
        let found = match Box::pin(describe_group(client, group)).await {
            Ok(described) => SourceGroup::described(&described),
            // Each API knows one type of groups. The group may have an unknown type, or have changed it in between.
            Err(error) if is_missing(&error) => {
                let listed = list_groups_at(client, coordinator).await?;
                let listed = listed.iter().find(|listed| listed.group == group);
                listed.map(SourceGroup::listed).unwrap_or_default()
            }
            Err(error) => return Err(error),
        };
        found.with_offsets(client, group, coordinator).await
    }

    fn described(group: &GroupView) -> Self {
        let assigned = group.members.iter().flat_map(|member| &member.assignment);
        let progress = group.members.iter().flat_map(|member| &member.progress);
        let subscribed = progress.flat_map(|progress| &progress.topics).cloned();
        SourceGroup {
            members: group.members.len(),
            has_had_members: !group.protocol_type.is_empty(),
            is_share: group.kind == SHARE,
            read: assigned
                .map(|key| key.topic.to_string())
                .chain(subscribed)
                .collect(),
            is_assigned: group.is_assigned(),
            committed: StableOffsets::default(),
        }
    }

    /// An unknown state counts as one with members.
    pub(super) fn listed(group: &ListedGroup) -> Self {
        SourceGroup {
            members: usize::from(group.has_members() != Some(false)),
            has_had_members: !group.protocol_type.is_empty(),
            is_share: group.group_type() == SHARE,
            ..SourceGroup::default()
        }
    }

    pub(super) async fn with_offsets(
        mut self,
        client: &Client,
        group: &str,
        coordinator: i32,
    ) -> Result<Self, KafkaError> {
        let committed = match self.is_share {
            true => share_start_offsets(client, group).await.map(without_metadata),
            false => client.stable_offsets(group, coordinator).await,
        };
        self.committed = match committed {
            Err(error) if is_missing(&error) => StableOffsets::default(),
            committed => committed?,
        };
        Ok(self)
    }

    pub(super) fn offsets(&self) -> Offsets {
        let offsets = self.committed.offsets.iter();
        offsets
            .map(|(key, committed)| (key.clone(), committed.offset))
            .collect()
    }

    /// The topics that the group reads or has read. May contain a topic more than once.
    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        let committed = self.committed.offsets.keys().map(|key| &*key.topic);
        committed.chain(self.read.iter().map(String::as_str))
    }
}

fn without_metadata(offsets: Offsets) -> StableOffsets {
    let offsets = offsets.into_iter().map(|(key, offset)| {
        let metadata = String::new();
        (key, CommittedOffset { offset, metadata })
    });
    StableOffsets {
        offsets: offsets.collect(),
        has_unstable: false,
    }
}
