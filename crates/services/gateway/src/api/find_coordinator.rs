//! FindCoordinator (key 10): returns the coordinator of groups or transactional ids.

use std::sync::Arc;

use strom_kafka_codec::messages::find_coordinator_response::Coordinator;
use strom_kafka_codec::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{BrokerImage, Image};
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};

use super::auto_create_topics::create_coordinator_topic;
use super::call::unary;
use super::coordinators::coordinator_id;
use super::nodes::Node;
use super::transactions::{check_level, upgrade_hint};
use super::{Call, Start};
use crate::client_software::is_librdkafka;
use crate::coordinator_lookups::UNKNOWN_BROKER;
use crate::error_codes::{error_text, kafka};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// From this version on, a request may have several keys.
const BATCHES_SINCE_VERSION: i16 = 4;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let keyed = if call.version < BATCHES_SINCE_VERSION {
        vec![request.key]
    } else {
        request.coordinator_keys
    };
    let topic = match request.key_type {
        GROUP => Some(GROUP_METADATA_TOPIC),
        TRANSACTION => Some(TRANSACTION_STATE_TOPIC),
        _ => None,
    };
    let allowed: Vec<_> = keyed.iter().map(|key| check(&call, topic, key)).collect();
    if let Some(topic) = topic.filter(|_| allowed.iter().any(Result::is_ok)) {
        create_coordinator_topic(&call, topic).await;
    }
    let image = call.gateway.metadata().image();
    let found = keyed
        .into_iter()
        .zip(allowed)
        .map(|(key, allowed)| answer(&call, &image, topic, key, allowed));
    if call.version >= BATCHES_SINCE_VERSION {
        return FindCoordinatorResponse {
            coordinators: found.collect(),
            ..Default::default()
        };
    }
    let only = found.into_iter().next().unwrap_or_default();
    FindCoordinatorResponse {
        error_code: only.error_code,
        error_message: only.error_message,
        node_id: only.node_id,
        host: only.host,
        port: only.port,
        ..Default::default()
    }
}

fn check(call: &Call, topic: Option<&str>, key: &str) -> Result<(), ErrorCode> {
    match topic {
        Some(GROUP_METADATA_TOPIC) => call.check(Operation::Describe, ResourceType::Group, key),
        Some(_) => call.check(Operation::Describe, ResourceType::TransactionalId, key),
        None => Ok(()),
    }
}

fn answer(
    call: &Call,
    image: &Image,
    topic: Option<&str>,
    key: ByteStr,
    allowed: Result<(), ErrorCode>,
) -> Coordinator {
    let found = match allowed {
        Ok(()) => find(image, topic, &key),
        Err(code) => Err((code, code.name().to_owned())),
    };
    let (node, error, message) = match found {
        Ok(broker) if topic == Some(TRANSACTION_STATE_TOPIC) && needs_new_metadata(call, broker) => (
            Node {
                id: UNKNOWN_BROKER,
                ..Node::of(call, broker)
            },
            ErrorCode::None,
            None,
        ),
        Ok(broker) => (Node::of(call, broker), ErrorCode::None, None),
        Err((code, message)) => (Node::none(), code, Some(error_text(message))),
    };
    Coordinator {
        key,
        node_id: node.id,
        host: node.host,
        port: node.port,
        error_code: kafka(error),
        error_message: message,
    }
}

fn find<'a>(
    image: &'a Image,
    topic: Option<&str>,
    key: &str,
) -> Result<&'a Arc<BrokerImage>, (ErrorCode, String)> {
    let topic = topic.ok_or_else(|| {
        let message = "There is no coordinator of this type.";
        (ErrorCode::InvalidRequest, message.to_owned())
    })?;
    if topic == TRANSACTION_STATE_TOPIC {
        check_level(image).map_err(|code| (code, upgrade_hint(image)))?;
    }
    coordinator_id(image, topic, key)
        .and_then(|id| image.broker(id).ok_or(ErrorCode::CoordinatorNotAvailable))
        .map_err(|code| (code, "The coordinator is not available.".to_owned()))
}

fn needs_new_metadata(call: &Call, coordinator: &BrokerImage) -> bool {
    let connection = &call.connection;
    connection.software.name().is_some_and(is_librdkafka)
        && !connection.coordinator_lookups.allows(coordinator.id)
}
