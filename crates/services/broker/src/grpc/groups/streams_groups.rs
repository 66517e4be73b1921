//! `strom.v1.StreamsGroupCoordinator`: requests to Streams groups (KIP-1071).

use futures::future::join_all;
use strom_groups::{Coordinator, Event, Reply as CoreReply};
use strom_proto::v1;
use strom_proto::v1::streams_group_coordinator_server::StreamsGroupCoordinator;
use strom_types::ErrorCode;
use tonic::{Request, Response};

use super::convert::streams as convert;
use super::{Groups, JOINING, Reply};

const NOT_SERVED: &str = "the streams protocol is not enabled in group.coordinator.rebalance.protocols";

impl Groups {
    async fn streams_heartbeat(
        &self,
        request: v1::StreamsGroupHeartbeatRequest,
    ) -> Result<v1::StreamsGroupHeartbeatReply, ErrorCode> {
        let heartbeat = Box::new(convert::heartbeat(request)?);
        let group = heartbeat.group_id.clone();
        let joining = (heartbeat.member_epoch == JOINING).then(|| heartbeat.member_id.clone());
        let make_event = move |id| Event::StreamsGroupHeartbeat(id, heartbeat);
        let reply = match joining {
            Some(member) => self.join(&group, &member, make_event, Some).await?,
            None => self.request(&group, make_event, Some).await?,
        };
        match reply {
            CoreReply::StreamsGroupHeartbeat(reply) => Ok(convert::heartbeat_reply(*reply)),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn describe_streams_group(&self, group_id: String) -> v1::StreamsGroupDescription {
        let described = match self.coordinators.serves_streams_protocol() {
            true => {
                self.read_group(&group_id, Coordinator::describe_streams_group)
                    .await
            }
            false => Err(ErrorCode::UnsupportedVersion),
        };
        match described {
            Ok(description) => convert::description(description),
            Err(error) => v1::StreamsGroupDescription {
                error: error as i32,
                group_id,
                ..Default::default()
            },
        }
    }
}

#[tonic::async_trait]
impl StreamsGroupCoordinator for Groups {
    async fn streams_group_heartbeat(
        &self,
        request: Request<v1::StreamsGroupHeartbeatRequest>,
    ) -> Reply<v1::StreamsGroupHeartbeatReply> {
        if !self.coordinators.serves_streams_protocol() {
            return Ok(Response::new(v1::StreamsGroupHeartbeatReply {
                error: ErrorCode::UnsupportedVersion as i32,
                error_message: Some(NOT_SERVED.to_owned()),
                ..Default::default()
            }));
        }
        let reply = self.streams_heartbeat(request.into_inner()).await;
        Ok(Response::new(reply.unwrap_or_else(|error| {
            v1::StreamsGroupHeartbeatReply {
                error: error as i32,
                ..Default::default()
            }
        })))
    }

    async fn describe_streams_groups(
        &self,
        request: Request<v1::DescribeGroupsRequest>,
    ) -> Reply<v1::DescribeStreamsGroupsReply> {
        let groups = request.into_inner().group_ids.into_iter();
        let groups = join_all(groups.map(|group| self.describe_streams_group(group))).await;
        Ok(Response::new(v1::DescribeStreamsGroupsReply { groups }))
    }
}
