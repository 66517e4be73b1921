//! `strom.v1.ShareGroupCoordinator`: requests to share groups (KIP-932).

use std::collections::BTreeSet;

use futures::future::join_all;
use strom_groups::{Coordinator, Event, Reply as CoreReply, ShareGroupRequest, ShareOffset, TopicPartition};
use strom_proto::v1;
use strom_proto::v1::share_group_coordinator_server::ShareGroupCoordinator;
use strom_types::ErrorCode;
use tonic::{Request, Response};

use super::convert::codes;
use super::convert::consumer::heartbeat_reply;
use super::convert::share as convert;
use super::{Groups, JOINING, Reply};

impl Groups {
    async fn share_request(
        &self,
        group_id: String,
        action: ShareGroupRequest,
    ) -> Result<CoreReply, ErrorCode> {
        let group = group_id.clone();
        if let ShareGroupRequest::Heartbeat(heartbeat) = &action
            && heartbeat.member_epoch == JOINING
        {
            self.admission.admit(&group, &heartbeat.member_id, true).await?;
        }
        let make_event = |request| Event::ShareGroup {
            request,
            group_id,
            action,
        };
        self.request(&group, make_event, Some).await
    }

    /// For requests that get one error per partition or topic.
    async fn share_errors(
        &self,
        group_id: String,
        action: ShareGroupRequest,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        match self.share_request(group_id, action).await? {
            CoreReply::ShareErrors(errors) => errors,
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn alter_offsets(
        &self,
        group: String,
        offsets: Vec<ShareOffset>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let key = |topic: &str, partition: i32| TopicPartition {
            topic: topic.to_owned(),
            partition,
        };
        let partitions = Vec::from_iter(offsets.iter().map(|one| key(&one.topic, one.partition)));
        let cleared = BTreeSet::from_iter(
            offsets
                .iter()
                .filter(|one| one.start_offset < 0)
                .map(|one| key(&one.topic, one.partition)),
        );
        let deleted = |topic: &str, partition: i32| cleared.contains(&key(topic, partition));
        self.admission.check_deletion(&group, &deleted).await?;
        let commit = Box::pin(self.share_errors(group.clone(), ShareGroupRequest::AlterOffsets(offsets)));
        self.admission
            .commit_anonymously(&group, &partitions, commit)
            .await
    }

    async fn delete_offsets(&self, group: String, topics: Vec<String>) -> Result<Vec<ErrorCode>, ErrorCode> {
        let named = BTreeSet::from_iter(topics.clone());
        let deleted = |topic: &str, _: i32| named.contains(topic);
        self.admission.check_deletion(&group, &deleted).await?;
        self.share_errors(group, ShareGroupRequest::DeleteOffsets(topics))
            .await
    }

    async fn describe_share_group(&self, group_id: String) -> v1::ShareGroupDescription {
        let described = self
            .read_group(&group_id, Coordinator::describe_share_group)
            .await;
        match described {
            Ok(description) => convert::description(description),
            Err(error) => v1::ShareGroupDescription {
                error: error as i32,
                group_id,
                ..Default::default()
            },
        }
    }

    async fn describe_share_offsets_of(&self, group_id: String) -> v1::ShareGroupOffsets {
        let described = self
            .read_group(&group_id, Coordinator::describe_share_offsets)
            .await;
        let (error, offsets) = match described.flatten() {
            Ok(offsets) => (ErrorCode::None, offsets),
            Err(error) => (error, Vec::new()),
        };
        v1::ShareGroupOffsets {
            error: error as i32,
            group_id,
            partitions: offsets.iter().map(convert::offset).collect(),
        }
    }
}

#[tonic::async_trait]
impl ShareGroupCoordinator for Groups {
    async fn read_share_partitions(
        &self,
        request: Request<v1::ReadSharePartitionsRequest>,
    ) -> Reply<v1::ReadSharePartitionsReply> {
        let request = request.into_inner();
        let states = async {
            let action = convert::read_states(request.partitions)?;
            match self.share_request(request.group_id, action).await? {
                CoreReply::ShareStates(states) => states,
                _ => Err(ErrorCode::UnknownServerError),
            }
        };
        Ok(Response::new(match states.await {
            Ok(states) => v1::ReadSharePartitionsReply {
                error: 0,
                partitions: states.into_iter().map(convert::read_reply).collect(),
            },
            Err(error) => v1::ReadSharePartitionsReply {
                error: error as i32,
                partitions: Vec::new(),
            },
        }))
    }

    async fn write_share_partitions(
        &self,
        request: Request<v1::WriteSharePartitionsRequest>,
    ) -> Reply<v1::WriteSharePartitionsReply> {
        let request = request.into_inner();
        let errors = async {
            let action = convert::write_states(request.partitions)?;
            self.share_errors(request.group_id, action).await
        };
        let (error, errors) = split(errors.await);
        Ok(Response::new(v1::WriteSharePartitionsReply {
            error,
            partition_errors: errors,
        }))
    }

    async fn share_group_heartbeat(
        &self,
        request: Request<v1::ShareGroupHeartbeatRequest>,
    ) -> Reply<v1::ConsumerGroupHeartbeatReply> {
        let (group_id, heartbeat) = convert::heartbeat(request.into_inner());
        let action = ShareGroupRequest::Heartbeat(heartbeat);
        let error = match self.share_request(group_id, action).await {
            Ok(CoreReply::ConsumerGroupHeartbeat(reply)) => return Ok(Response::new(heartbeat_reply(reply))),
            Ok(_) => ErrorCode::UnknownServerError,
            Err(error) => error,
        };
        Ok(Response::new(v1::ConsumerGroupHeartbeatReply {
            error: error as i32,
            ..Default::default()
        }))
    }

    async fn describe_share_groups(
        &self,
        request: Request<v1::DescribeGroupsRequest>,
    ) -> Reply<v1::DescribeShareGroupsReply> {
        let groups = request.into_inner().group_ids.into_iter();
        let groups = join_all(groups.map(|group| self.describe_share_group(group))).await;
        Ok(Response::new(v1::DescribeShareGroupsReply { groups }))
    }

    async fn describe_share_offsets(
        &self,
        request: Request<v1::DescribeGroupsRequest>,
    ) -> Reply<v1::DescribeShareOffsetsReply> {
        let groups = request.into_inner().group_ids.into_iter();
        let groups = join_all(groups.map(|group| self.describe_share_offsets_of(group))).await;
        Ok(Response::new(v1::DescribeShareOffsetsReply { groups }))
    }

    async fn alter_share_offsets(
        &self,
        request: Request<v1::AlterShareOffsetsRequest>,
    ) -> Reply<v1::ShareOffsetsErrors> {
        let request = request.into_inner();
        let offsets = request.offsets.into_iter().map(convert::altered_offset);
        let (error, errors) = split(self.alter_offsets(request.group_id, offsets.collect()).await);
        Ok(Response::new(v1::ShareOffsetsErrors { error, errors }))
    }

    async fn delete_share_offsets(
        &self,
        request: Request<v1::DeleteShareOffsetsRequest>,
    ) -> Reply<v1::ShareOffsetsErrors> {
        let request = request.into_inner();
        let (error, errors) = split(self.delete_offsets(request.group_id, request.topics).await);
        Ok(Response::new(v1::ShareOffsetsErrors { error, errors }))
    }
}

/// The error of the whole request, and those of its parts.
fn split(errors: Result<Vec<ErrorCode>, ErrorCode>) -> (i32, Vec<i32>) {
    match errors {
        Ok(errors) => (0, codes(errors)),
        Err(error) => (error as i32, Vec::new()),
    }
}
