//! Validates the records of topics that require schemas, before they are sent to their leaders.

mod batch_check;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_config::SchemaValidation;
use strom_kafka_codec::messages::ProduceRequest;
use strom_kafka_codec::messages::produce_request::TopicProduceData;
use strom_metadata::{Image, TopicImage};
use strom_proto::v1::{ProducePartitionReply, RecordError};
use strom_records::{Batch, decompressed_bytes_max};
use strom_schema_registry::Violation;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, Mono, TopicId};
use tracing::{error, warn};

use self::batch_check::BatchCheck;
use super::TOPIC_IDS_SINCE_VERSION;
use super::message_sets::max_message_bytes;
use super::partition_reply::Slot;
use crate::api::Call;
use crate::api::config_layers::Layers;
use crate::gateway_state::GatewayState;
use crate::schema_registry::{RequestTime, Snapshot, Turn, WorkError, WorkOwner};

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
    owner: WorkOwner,
    settings: SchemaValidation,
    decompressed_bytes_max: usize,
    /// When the validation of the request began.
    began: Mono,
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
    let mut time = RequestTime::start_produce();
    let (mut refused, mut caught_up) = (RefusedBatches::default(), None);
    let began = call.gateway.clock().mono();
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
            owner: WorkOwner::new(call.connection.login.client(), &topic.name),
            settings,
            began,
            decompressed_bytes_max: decompressed_bytes_max(max_message_bytes(
                image,
                &Layers::of_cluster(call, image),
                &topic.name,
            )),
        };
        for (partition, data) in data.partition_data.iter().enumerate() {
            let Some(records) = &data.records else { continue };
            let refusal = match rules.check(records, &mut time, &mut caught_up).await {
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
        time: &mut RequestTime,
        caught_up: &mut Option<Result<Arc<Snapshot>, String>>,
    ) -> Result<Violations, ErrorCode> {
        let topic = &self.gateway.schema_registry().topic;
        if let Some(snapshot) = topic.snapshot() {
            let is_from_replica = snapshot.is_from_replica;
            let violations = self.check_with(snapshot, records, time).await?;
            // A replica can be far behind, so only the leader's records can make a record invalid.
            if violations.count == 0 || !(violations.lacks_schema || is_from_replica) {
                return Ok(violations);
            }
        }
        let latest = match caught_up {
            Some(latest) => latest,
            None => {
                if self.settings.rejects && self.are_schemas_copied() {
                    tokio::time::sleep(SCHEMA_COPY_DELAY).await;
                }
                caught_up.insert(topic.catch_up().await)
            }
        };
        let snapshot = latest.clone().map_err(|_| ErrorCode::NotEnoughReplicas)?;
        self.check_with(snapshot, records, time).await
    }

    fn is_late(&self) -> bool {
        self.has_taken(REQUEST_TIME_MAX)
    }

    fn has_taken(&self, time: Duration) -> bool {
        self.gateway.clock().mono() > self.began + time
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
        time: &mut RequestTime,
    ) -> Result<Violations, ErrorCode> {
        // The leader refuses anything but one batch, with the usual error.
        let Ok(batch) = Batch::whole(records.clone()) else {
            return Ok(Violations::default());
        };
        let mut check = BatchCheck::new(self.clone(), snapshot, batch, records.len());
        if let Some(violations) = check.begin_in_task()? {
            return Ok(violations);
        }
        let work = move |turn: &Turn| check.take_turn(turn);
        match self
            .gateway
            .schema_registry()
            .workers
            .run(&self.owner, time, work)
            .await
        {
            Ok(checked) => checked,
            Err(WorkError::Busy | WorkError::TooSlow) => Err(ErrorCode::RequestTimedOut),
            Err(error @ WorkError::TooLarge { .. }) => Ok(Violations::of_whole_batch(&error)),
            Err(WorkError::Panicked(error)) => {
                error!(%error, "the validation of records has panicked");
                Err(ErrorCode::UnknownServerError)
            }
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

impl Violations {
    fn of_whole_batch(error: &WorkError) -> Self {
        let violation = Violation {
            reason: format!("its batch cannot be checked, because {error}"),
            lacks_schema: false,
        };
        Violations {
            first: vec![(0, violation)],
            count: 1,
            lacks_schema: false,
        }
    }
}
