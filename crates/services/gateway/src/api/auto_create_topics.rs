//! Creates topics automatically: those that clients request, and the internal topics of coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_settings::Settings;
use strom_tasks::random_id;
use strom_types::{
    ErrorCode, GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC, is_internal_topic, validate_topic_name,
};
use tracing::{debug, info, warn};

use super::Call;
use super::admin::{Deadline, await_leaders, wait_until};
use super::create_topics::call_controllers;
use super::transactions::{lacks_transactions, upgrade_hint};
use crate::auto_topic_creation::{AutoTopicCreation, CreationClaim};
use crate::config::GatewayConfig;

/// The reply waits at most this long for the new topic, so that the client's next request finds it.
pub(super) const CREATION_TIMEOUT: Duration = Duration::from_millis(1500);
/// Number of topics that one request may create. The client requests the remaining ones again.
const TOPICS_PER_REQUEST_MAX: usize = 100;

/// The gateway chooses the id of a new topic, so that a retry does not create a second topic.
pub(super) fn new_topic_id() -> Bytes {
    Bytes::copy_from_slice(random_id().as_bytes())
}

/// The missing topics of one request.
#[derive(Default)]
pub(super) struct NewTopics {
    /// Topics that did not exist when the request arrived.
    missing: BTreeSet<String>,
    /// Topics that the controllers refused to create, with the error.
    pub(super) refused: BTreeMap<String, ErrorCode>,
}

impl NewTopics {
    pub(super) fn was_missing(&self, name: &str) -> bool {
        self.missing.contains(name)
    }
}

/// Creates `__consumer_offsets` or `__transaction_state` when a client first needs it.
pub(super) async fn create_coordinator_topic(call: &Call, topic: &str) {
    let image = call.gateway.metadata().image();
    if image.topic_by_name(topic).is_some() {
        return;
    }
    if topic == TRANSACTION_STATE_TOPIC && lacks_transactions(&image) {
        // Clients do not show the reason to their users, so it is logged here.
        if call.gateway.auto_topic_creation().is_first_warning(topic) {
            warn!(reason = %upgrade_hint(&image), "a client requested a transaction, which this cluster does not support yet");
        }
        return;
    }
    // If the creation is refused, the client gets COORDINATOR_NOT_AVAILABLE.
    create_missing(call, &[topic]).await;
}

/// Creates the missing topics among `names`, and waits briefly until they exist.
pub(super) async fn create_missing(call: &Call, names: &[&str]) -> NewTopics {
    let image = call.gateway.metadata().image();
    let missing: BTreeSet<&str> = names
        .iter()
        .copied()
        .filter(|name| image.topic_by_name(name).is_none())
        .filter(|name| validate_topic_name(name).is_ok())
        .filter(|name| *name != TRANSACTION_STATE_TOPIC || !lacks_transactions(&image))
        // With the default configs, its schemas would expire.
        .filter(|name| *name != call.gateway.schema_registry().topic.name())
        .take(TOPICS_PER_REQUEST_MAX)
        .collect();
    if missing.is_empty() {
        return NewTopics::default();
    }
    let deadline = Deadline::after(CREATION_TIMEOUT);
    let creation = call.gateway.auto_topic_creation();
    let claims: Vec<CreationClaim<'_>> = missing.iter().filter_map(|name| creation.claim(name)).collect();
    let mut waiting = missing.clone();
    let refused = match create(call, &claims, deadline).await {
        Some(refused) => refused,
        None => {
            // Clients retry, and so does the creation. Only topics that other requests are creating are worth waiting
            // for.
            for claim in &claims {
                waiting.remove(claim.topic());
            }
            BTreeMap::new()
        }
    };
    drop(claims);
    waiting.retain(|name| !refused.contains_key(*name));
    wait_until(call, deadline.left(), |image| {
        waiting.iter().all(|name| image.topic_by_name(name).is_some())
    })
    .await;
    NewTopics {
        missing: missing.into_iter().map(str::to_owned).collect(),
        refused,
    }
}

/// Creates the claimed topics. `None` = it is unknown whether they were created.
async fn create(
    call: &Call,
    claims: &[CreationClaim<'_>],
    deadline: Deadline,
) -> Option<BTreeMap<String, ErrorCode>> {
    if claims.is_empty() {
        return Some(BTreeMap::new());
    }
    let config = call.gateway.config();
    let request = v1::CreateTopicsRequest {
        topics: claims
            .iter()
            .map(|claim| new_topic(config, claim.topic()))
            .collect(),
        validate_only: false,
    };
    match call_controllers(call, deadline, request).await {
        Ok(changed) => {
            let names: Vec<&str> = claims.iter().map(|claim| claim.topic()).collect();
            await_leaders(call, deadline, changed.reply.metadata_offset, &names).await;
            Some(refusals(call.gateway.auto_topic_creation(), &changed.reply))
        }
        Err(failed) => {
            let reason = failed.message.unwrap_or_default();
            debug!(error = %failed.error, %reason, topics = claims.len(), "automatic creation of topics failed");
            None
        }
    }
}

fn refusals(creation: &AutoTopicCreation, reply: &v1::CreateTopicsReply) -> BTreeMap<String, ErrorCode> {
    let mut refused = BTreeMap::new();
    for result in &reply.results {
        match result.error.as_ref().map(|error| (error_code(error.code), error)) {
            None => info!(topic = %result.name, "created a topic that a client requested"),
            Some((ErrorCode::TopicAlreadyExists, _)) => {}
            Some((code, error)) => {
                let name = &result.name;
                if is_internal_topic(name) && creation.is_first_warning(name) {
                    let reason = &error.message;
                    warn!(topic = %name, %reason, "cannot create the coordinators' topic; groups or transactions are not available");
                }
                refused.insert(result.name.clone(), code);
            }
        }
    }
    refused
}

/// On small clusters, users lower the replication factor of `__consumer_offsets`. The lower value then applies to
/// `__transaction_state` too, unless it has one of its own.
fn transaction_replication_factor(settings: &Settings) -> i32 {
    const OWN: &str = "transaction.state.log.replication.factor";
    let factor = match settings.setting(OWN) {
        Some(_) => settings.int(OWN),
        None => settings
            .int(OWN)
            .min(settings.int("offsets.topic.replication.factor")),
    };
    i32::try_from(factor).unwrap_or(1)
}

fn new_topic(config: &GatewayConfig, name: &str) -> v1::NewTopic {
    let number = |key| config.settings.int(key);
    let count = |key| i32::try_from(number(key)).unwrap_or(1);
    // The values are those of Kafka's `AutoTopicCreationManager`. The controllers refuse the topic if there are fewer
    // brokers than replicas, because nothing would add the missing replicas later.
    let (partitions, replication_factor, configs) = match name {
        GROUP_METADATA_TOPIC => (
            count("offsets.topic.num.partitions"),
            count("offsets.topic.replication.factor"),
            vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", number("offsets.topic.segment.bytes").to_string()),
            ],
        ),
        TRANSACTION_STATE_TOPIC => (
            count("transaction.state.log.num.partitions"),
            transaction_replication_factor(&config.settings),
            vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                (
                    "min.insync.replicas",
                    count("transaction.state.log.min.isr")
                        .min(transaction_replication_factor(&config.settings))
                        .to_string(),
                ),
                (
                    "segment.bytes",
                    number("transaction.state.log.segment.bytes").to_string(),
                ),
                ("unclean.leader.election.enable", "false".to_owned()),
            ],
        ),
        _ => (-1, -1, Vec::new()),
    };
    v1::NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor,
        topic_id: new_topic_id(),
        configs: configs
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect(),
        ..Default::default()
    }
}
