//! Validates the records of topics that require schemas, before they are sent to their leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_config::SchemaValidation;
use strom_kafka_codec::messages::ProduceRequest;
use strom_kafka_codec::messages::produce_request::TopicProduceData;
use strom_metadata::{Image, TopicImage};
use strom_proto::v1::{ProducePartitionReply, RecordError};
use strom_records::{Batch, Codec, decompressed_bytes_max};
use strom_schema_registry::{Validator, Violation};
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, Mono, TopicId};
use tracing::warn;

use super::TOPIC_IDS_SINCE_VERSION;
use super::message_sets::max_message_bytes;
use super::partition_reply::Slot;
use crate::api::Call;
use crate::api::config_layers::Layers;
use crate::gateway_state::GatewayState;
use crate::message_conversion::RequestConversion;
use crate::schema_registry::Snapshot;

/// A reply names at most this many records of a batch.
const NAMED_RECORDS_MAX: usize = 10;
/// The ids in an uncompressed batch of this size are checked in less time than a change of threads takes.
const SHORT_BATCH_BYTES_MAX: usize = 128 << 10;
/// The work for one record is limited, but a request can have millions of them.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// Time for a mirror to copy a schema that a producer has just registered in the source cluster.
const SCHEMA_COPY_DELAY: Duration = Duration::from_millis(500);

/// The batches of a request that must not be written.
#[derive(Default)]
pub(super) struct RefusedBatches(BTreeMap<Slot, Refusal>);

pub(super) enum Refusal {
    Invalid(ProducePartitionReply),
    /// The batch could not be checked. The client retries it.
    Unchecked(ErrorCode),
}

impl RefusedBatches {
    pub(super) fn take(&mut self, slot: Slot) -> Option<Refusal> {
        self.0.remove(&slot)
    }
}

/// The rules of one topic.
#[derive(Clone)]
struct TopicRules {
    gateway: Arc<GatewayState>,
    name: Arc<str>,
    settings: SchemaValidation,
    decompressed_bytes_max: usize,
    deadline: Mono,
}

/// The invalid records of a batch.
#[derive(Default)]
struct Violations {
    first: Vec<(i32, Violation)>,
    count: u64,
    lacks_schema: bool,
}

/// Whether any topic of the request is validated.
pub(super) fn is_needed(call: &Call, image: &Image, request: &ProduceRequest) -> bool {
    request
        .topic_data
        .iter()
        .any(|data| validated_topic(call, image, data).is_some())
}

fn validated_topic<'a>(
    call: &Call,
    image: &'a Image,
    data: &TopicProduceData,
) -> Option<(&'a TopicImage, SchemaValidation)> {
    let topic = match call.version >= TOPIC_IDS_SINCE_VERSION {
        true => image.topic(TopicId(data.topic_id))?,
        false => image.topic_by_name(&data.name)?,
    };
    Some((topic, image.schema_validation(topic.id)?))
}

pub(super) async fn validate(call: &Call, image: &Image, request: &ProduceRequest) -> RefusedBatches {
    let mut threads = call
        .gateway
        .message_conversion()
        .of_produce(call.gateway.memory());
    let (mut refused, mut caught_up) = (RefusedBatches::default(), None);
    let deadline = call.gateway.clock().mono() + REQUEST_TIME_MAX;
    for (topic_index, data) in request.topic_data.iter().enumerate() {
        let Some((topic, settings)) = validated_topic(call, image, data) else {
            continue;
        };
        // The refusal is audited later.
        if !call.may(Operation::Write, ResourceType::Topic, &topic.name) {
            continue;
        }
        let rules = TopicRules {
            gateway: call.gateway.clone(),
            name: topic.name.clone(),
            settings,
            deadline,
            decompressed_bytes_max: decompressed_bytes_max(max_message_bytes(
                image,
                &Layers::of_cluster(call, image),
                &topic.name,
            )),
        };
        for (partition, data) in data.partition_data.iter().enumerate() {
            let Some(records) = &data.records else { continue };
            let refusal = match rules.check(records, &mut threads, &mut caught_up).await {
                Ok(violations) => rules.report(call, &violations).map(Refusal::Invalid),
                Err(code) => Some(Refusal::Unchecked(code)),
            };
            let slot = Slot {
                topic: topic_index,
                partition,
            };
            refused.0.extend(
                refusal
                    .filter(|_| rules.settings.rejects)
                    .map(|refusal| (slot, refusal)),
            );
        }
    }
    refused
}

impl TopicRules {
    /// Catches up with the registry before it calls an id unknown, at most once for each request.
    async fn check(
        &self,
        records: &Bytes,
        threads: &mut RequestConversion,
        caught_up: &mut Option<Result<Arc<Snapshot>, String>>,
    ) -> Result<Violations, ErrorCode> {
        let topic = &self.gateway.schema_registry().topic;
        if let Some(snapshot) = topic.snapshot() {
            let violations = self.check_with(snapshot, records, threads).await?;
            if !violations.lacks_schema {
                return Ok(violations);
            }
        }
        let latest = match caught_up {
            Some(latest) => latest,
            None => {
                threads.pause();
                if self.settings.rejects && self.are_schemas_copied() {
                    tokio::time::sleep(SCHEMA_COPY_DELAY).await;
                }
                caught_up.insert(topic.catch_up().await)
            }
        };
        let snapshot = latest.clone().map_err(|_| ErrorCode::NotEnoughReplicas)?;
        self.check_with(snapshot, records, threads).await
    }

    /// Whether the registry's topic follows another cluster.
    fn are_schemas_copied(&self) -> bool {
        let image = self.gateway.metadata().image();
        let topic = image.topic_by_name(self.gateway.schema_registry().topic.name());
        let copy = topic.and_then(|topic| image.mirrors().topic(topic.id));
        copy.is_some_and(|copy| !copy.is_promoted(1))
    }

    async fn check_with(
        &self,
        snapshot: Arc<Snapshot>,
        records: &Bytes,
        threads: &mut RequestConversion,
    ) -> Result<Violations, ErrorCode> {
        // The leader refuses anything but one batch, with the usual error.
        let Ok(batch) = Batch::whole(records.clone()) else {
            return Ok(Violations::default());
        };
        let is_plain = matches!(batch.header.attributes.codec(), Ok(Codec::None));
        if is_plain && records.len() <= SHORT_BATCH_BYTES_MAX && !self.settings.needs_parsed_schemas() {
            return self.violations(&snapshot, &batch);
        }
        let rules = self.clone();
        threads
            .run(records.clone(), move |_| rules.violations(&snapshot, &batch))
            .await
    }

    fn violations(&self, snapshot: &Snapshot, batch: &Batch) -> Result<Violations, ErrorCode> {
        let is_late = || self.gateway.clock().mono() > self.deadline;
        let mut validator = Validator::new(
            &snapshot.registry,
            &self.gateway.schema_registry().parsed_schemas,
            &self.name,
            &self.settings,
        )
        .until(&is_late);
        let unreadable = |_| {
            batch
                .verify_crc()
                .map_or(ErrorCode::CorruptMessage, |()| ErrorCode::InvalidRecord)
        };
        let (mut found, mut searches) = (Violations::default(), None);
        for (index, record) in (0..).zip(batch.records(self.decompressed_bytes_max).map_err(unreadable)?) {
            let has_searched = searches.replace(validator.searches()) != Some(validator.searches());
            if (has_searched || self.settings.needs_parsed_schemas()) && is_late() {
                return Err(ErrorCode::RequestTimedOut);
            }
            if let Err(violation) = validator.validate(&record.map_err(unreadable)?) {
                if is_late() {
                    return Err(ErrorCode::RequestTimedOut);
                }
                found.count += 1;
                found.lacks_schema |= violation.lacks_schema;
                found.first.push((index, violation));
            }
            // A rejected batch needs no more reasons, and each one can cost a search for its id.
            if found.first.len() == NAMED_RECORDS_MAX && self.settings.rejects {
                break;
            }
            found.first.truncate(NAMED_RECORDS_MAX);
        }
        match found.count > 0 && batch.verify_crc().is_err() {
            true => Err(ErrorCode::CorruptMessage),
            false => Ok(found),
        }
    }

    /// Counts and logs invalid records. Returns the reply that rejects them.
    fn report(&self, call: &Call, violations: &Violations) -> Option<ProducePartitionReply> {
        let (index, first) = violations.first.first()?;
        let (topic, rejects) = (&*self.name, self.settings.rejects);
        let metrics = &self.gateway.schema_registry().metrics;
        metrics.count_invalid(topic, rejects, violations.count);
        if metrics.may_log(topic, self.gateway.clock().mono()) {
            let principal = &call.connection.login.client().principal;
            warn!(topic, %principal, client_id = call.client_id(), rejects, reason = first.reason, "a record does not match its schema");
        }
        let describe = |(index, violation): &(i32, Violation)| RecordError {
            batch_index: *index,
            message: format!("Record {index} of the batch is invalid: {}", violation.reason),
        };
        Some(ProducePartitionReply {
            error: ErrorCode::InvalidRecord as i32,
            error_message: format!("Record {index} of the batch is invalid: {}", first.reason),
            record_errors: violations.first.iter().map(describe).collect(),
            log_append_time_ms: -1,
            log_start_offset: -1,
            ..Default::default()
        })
    }
}
