//! DescribeTrashRetention (key 20012, only in Strom): how long the trash would keep the records of topics.
//!
//! It reveals nothing of the trash's contents, so every client that may delete the topics may call it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_config::Effective;
use strom_kafka_codec::messages::describe_trash_retention_response::TopicTrashRetention;
use strom_kafka_codec::messages::{DescribeTrashRetentionRequest, DescribeTrashRetentionResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{ConfigResource, TRASH_LEVEL, TRASH_RETENTION, trash_retention_ms};
use strom_security::acl::{Operation, ResourceType};
use strom_types::BrokerId;

use super::list_trash;
use crate::api::call::unary;
use crate::api::config_layers::Layers;
use crate::api::{Call, Start};
use crate::error_codes::kafka;

/// No topic can have this name, so brokers report only the state of their disks.
const NO_TOPIC: &str = "/";
/// A broker that hangs must not delay a deletion for long.
const DISKS_TIMEOUT: Duration = Duration::from_secs(2);

pub(in crate::api) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeTrashRetentionRequest) -> DescribeTrashRetentionResponse {
    let mut response = DescribeTrashRetentionResponse::default();
    let names: BTreeSet<&str> = request.topics.iter().map(ByteStr::as_str).collect();
    if !call.may_on_cluster(Operation::Delete) {
        for name in &names {
            if let Err(code) = call.check(Operation::Delete, ResourceType::Topic, name) {
                response.error_code = kafka(code);
                return response;
            }
        }
    }
    if names.is_empty() {
        return response;
    }
    let image = call.gateway.metadata().image();
    let has_trash = image.feature_level() >= TRASH_LEVEL;
    let layers = Layers::in_force(&call, &image).await;
    let replies = match has_trash {
        true => list_trash(&call, &image, NO_TOPIC, BTreeMap::new(), DISKS_TIMEOUT).await,
        false => BTreeMap::new(),
    };
    let is_full =
        |id: &BrokerId| matches!(replies.get(&id.get()), Some(Ok(reply)) if !reply.full_dirs.is_empty());
    for topic in names.into_iter().filter_map(|name| image.topic_by_name(name)) {
        let own = image.config_map(&ConfigResource::Topic(topic.id));
        let configured = Effective::topic(&own, layers.view()).int(TRASH_RETENTION);
        let retention_ms =
            i64::try_from(trash_retention_ms(&image, topic.id, configured)).unwrap_or(i64::MAX);
        response.topics.push(TopicTrashRetention {
            name: ByteStr::from(topic.name.to_string()),
            retention_ms: if has_trash { retention_ms } else { -1 },
            lacks_room: topic
                .partitions
                .values()
                .any(|state| state.replicas.iter().all(is_full)),
        });
    }
    response
}
