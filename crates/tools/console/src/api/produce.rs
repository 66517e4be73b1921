//! Produces a message that a user has entered.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use strom_kafka_client::produce::partitioner::partition_of;
use strom_kafka_client::{Client, Deadline, KafkaError, Target};
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_kafka_codec::messages::{ProduceRequest, ProduceResponse};
use strom_records::{BatchBuilder, NewRecord};
use strom_types::{ErrorCode, Offset};
use tokio::time::sleep;
use uuid::Uuid;

use super::payload_input::{HeaderInput, MessageAddress, PayloadInput, headers};
use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::input::Input;
use crate::user::User;

/// A message of 8 MB takes 11 MB in base64.
const BODY_MAX: usize = 12 << 20;
const ACKS_ALL: i16 = -1;
/// How many times to retry after the leader has moved.
const LEADER_RETRIES_MAX: u32 = 20;
const LEADER_RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
pub(super) struct NewMessage {
    partition: Option<i32>,
    key: Option<PayloadInput>,
    value: Option<PayloadInput>,
    headers: Option<Vec<HeaderInput>>,
    /// The message that is sent again.
    source: Option<MessageAddress>,
    /// Unlike other changes, this one is not a dry run by default.
    #[serde(default = "is_executed")]
    execute: bool,
}

const fn is_executed() -> bool {
    true
}

#[derive(Serialize)]
pub(super) struct ProduceResult {
    executed: bool,
    /// `None` in a dry run without a key, because the partition is then random.
    partition: Option<i32>,
    offset: Option<Offset>,
    /// Total size of key, value and headers.
    size: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

pub(super) async fn produce(
    State(app): State<Arc<App>>,
    user: User,
    Path(topic): Path<String>,
    Input(new): Input<NewMessage, BODY_MAX>,
) -> Result<Json<ProduceResult>, ApiError> {
    user.check_change(new.execute)?;
    let client = &user.session.client;
    let source = match &new.source {
        Some(source) => Some(source.read(&app, &user, &topic).await?),
        None => None,
    };
    let original_key = source.as_ref().map(|source| source.key.as_ref());
    let original_value = source.as_ref().map(|source| source.value.as_ref());
    let mut warnings = Vec::new();
    let key = bytes(&app, &user, new.key, original_key, "key", &mut warnings).await?;
    let value = bytes(&app, &user, new.value, original_value, "value", &mut warnings).await?;
    let headers = headers(&app, &user, new.headers, source.as_ref(), &mut warnings).await;
    let headers = headers.map_err(|error| error.in_field("headers"))?;
    let headers: Vec<(&[u8], Option<&[u8]>)> = headers
        .iter()
        .map(|header| (header.key.as_ref(), header.value.as_deref()))
        .collect();
    let record = NewRecord {
        timestamp: app.clock.wall().0,
        key: key.as_deref(),
        value: value.as_deref(),
        headers: &headers,
    };
    // Producers use different partitioners, so only the original shows where the records of its key belong.
    let same_key = new.source.filter(|_| original_key == Some(key.as_ref()));
    let original = same_key.and_then(|source| source.partition_in(&topic));
    let wanted = new.partition.or(original);
    let partition = choose_partition(client, &topic, wanted, key.as_deref()).await?;
    if let Some(original) = original.filter(|original| *original != partition && key.is_some()) {
        warnings.push(format!(
            "The original is in partition {original}. Ordering by key and log compaction only work within a partition."
        ));
    }
    let offset = match new.execute {
        true => Some(send(client, &topic, partition, &batch(&record)?).await?),
        false => None,
    };
    let is_random = wanted.is_none() && key.is_none();
    Ok(Json(ProduceResult {
        executed: new.execute,
        partition: (new.execute || !is_random).then_some(partition),
        offset,
        size: size(&record),
        warnings,
    }))
}

async fn bytes(
    app: &App,
    user: &User,
    input: Option<PayloadInput>,
    original: Option<Option<&Bytes>>,
    field: &'static str,
    warnings: &mut Vec<String>,
) -> Result<Option<Bytes>, ApiError> {
    match input {
        Some(input) => {
            let bytes = input.bytes(app, user, original, warnings).await;
            bytes.map_err(|error| error.in_field(field))
        }
        None => Ok(None),
    }
}

fn size(record: &NewRecord<'_>) -> usize {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| name.len() + len(*value));
    len(record.key) + len(record.value) + headers.sum::<usize>()
}

fn batch(record: &NewRecord<'_>) -> Result<Bytes, ApiError> {
    let invalid = |error: strom_records::BuildError| ApiError::bad_request(error.to_string());
    let mut builder = BatchBuilder::new();
    builder.push(record).map_err(invalid)?;
    builder.build().map_err(invalid)
}

/// The partition that Kafka's Java producer would choose.
async fn choose_partition(
    client: &Client,
    topic: &str,
    wanted: Option<i32>,
    key: Option<&[u8]>,
) -> Result<i32, ApiError> {
    let partitions = client.topic(topic).await?.partitions;
    let missing = || {
        let error = ApiError::new(ErrorKind::NotFound, format!("{topic} has no such partition"));
        error.in_field("partition")
    };
    if let Some(wanted) = wanted {
        return partitions
            .contains_key(&wanted)
            .then_some(wanted)
            .ok_or_else(missing);
    }
    let at = match key {
        Some(key) => partition_of(key, partitions.len()),
        None => usize::from(Uuid::new_v4().as_bytes()[0]) % partitions.len().max(1),
    };
    partitions.keys().nth(at).copied().ok_or_else(missing)
}

async fn send(client: &Client, topic: &str, partition: i32, batch: &Bytes) -> Result<Offset, KafkaError> {
    for _ in 0..LEADER_RETRIES_MAX {
        match send_to_leader(client, topic, partition, batch).await {
            Err(error) if has_moved(&error) => sleep(LEADER_RETRY_PAUSE).await,
            other => return other,
        }
    }
    send_to_leader(client, topic, partition, batch).await
}

/// Only retry after these errors, because they guarantee that nothing was written.
fn has_moved(error: &KafkaError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable)
    )
}

async fn send_to_leader(
    client: &Client,
    topic: &str,
    partition: i32,
    batch: &Bytes,
) -> Result<Offset, KafkaError> {
    let subject = format!("producing to {topic}-{partition}");
    let view = client.topic(topic).await?;
    let leader = view.partitions.get(&partition).map_or(-1, |view| view.leader);
    if leader < 0 {
        return Err(KafkaError::Server {
            subject,
            code: ErrorCode::LeaderNotAvailable,
            message: None,
        });
    }
    let build = |_: i16, deadline: Deadline| ProduceRequest {
        transactional_id: None,
        acks: ACKS_ALL,
        timeout_ms: deadline.remaining_ms(),
        topic_data: vec![TopicProduceData {
            name: topic.to_owned().into(),
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(batch.clone()),
            }],
            ..Default::default()
        }],
    };
    let response: ProduceResponse = client
        .request(Target::Broker(leader), &subject, build, |_| None)
        .await?;
    let result = response
        .responses
        .first()
        .and_then(|topic| topic.partition_responses.first());
    let result = result.ok_or_else(|| {
        KafkaError::Records(subject.clone(), "the response has no result for it".to_owned())
    })?;
    KafkaError::check(&subject, result.error_code, result.error_message.as_deref())?;
    Ok(result.base_offset)
}
