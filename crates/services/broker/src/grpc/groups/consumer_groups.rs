//! Requests of the consumer protocol (KIP-848).

use futures::future::join_all;
use strom_groups::{Coordinator, Event, Reply as CoreReply};
use strom_proto::v1;
use strom_types::ErrorCode;
use tonic::Response;
use uuid::Uuid;

use super::convert::consumer as convert;
use super::{Groups, JOINING, Reply};

const NOT_SERVED: &str = "the consumer protocol is not enabled in group.coordinator.rebalance.protocols";

pub(super) async fn heartbeat(
    groups: &Groups,
    request: v1::ConsumerGroupHeartbeatRequest,
) -> Reply<v1::ConsumerGroupHeartbeatReply> {
    if !groups.coordinators.serves_consumer_protocol() {
        return Ok(Response::new(v1::ConsumerGroupHeartbeatReply {
            error: ErrorCode::UnsupportedVersion as i32,
            error_message: Some(NOT_SERVED.to_owned()),
            ..Default::default()
        }));
    }
    let heartbeat = convert::heartbeat(request, Uuid::new_v4().to_string());
    let group = heartbeat.group_id.clone();
    let joining = (heartbeat.member_epoch == JOINING).then(|| heartbeat.member_id.clone());
    let make_event = move |id| Event::ConsumerGroupHeartbeat(id, heartbeat);
    let read = |reply| match reply {
        CoreReply::ConsumerGroupHeartbeat(reply) => Some(reply),
        _ => None,
    };
    let answer = match joining {
        Some(member) => groups.join(&group, &member, make_event, read).await,
        None => groups.request(&group, make_event, read).await,
    };
    Ok(Response::new(match answer {
        Ok(reply) => convert::heartbeat_reply(reply),
        Err(error) => v1::ConsumerGroupHeartbeatReply {
            error: error as i32,
            ..Default::default()
        },
    }))
}

pub(super) async fn describe(
    groups: &Groups,
    request: v1::DescribeGroupsRequest,
) -> Reply<v1::DescribeConsumerGroupsReply> {
    let described = request
        .group_ids
        .into_iter()
        .map(|group| describe_one(groups, group));
    Ok(Response::new(v1::DescribeConsumerGroupsReply {
        groups: join_all(described).await,
    }))
}

async fn describe_one(groups: &Groups, group_id: String) -> v1::ConsumerGroupDescription {
    let described = match groups.coordinators.serves_consumer_protocol() {
        true => {
            groups
                .read_group(&group_id, Coordinator::describe_consumer_group)
                .await
        }
        false => Err(ErrorCode::UnsupportedVersion),
    };
    match described {
        Ok(description) => convert::description(description),
        Err(error) => v1::ConsumerGroupDescription {
            error: error as i32,
            group_id,
            ..Default::default()
        },
    }
}
