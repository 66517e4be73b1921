//! Creates the registry's topic, and appends to it if no other gateway has done so first.

use std::time::Duration;

use bytes::Bytes;
use strom_config::SCHEMA_REGISTRY;
use strom_grpc_client::{CallError, RetrySafety};
use strom_metadata::{Image, SCHEMA_REGISTRY_LEVEL};
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::splice::Payload;
use strom_proto::v1;
use strom_records::{BatchBuilder, BuildError, NewRecord};
use strom_schema_registry::{HighestIds, Record};
use strom_tasks::random_id;
use strom_types::{ErrorCode, MetadataOffset, TopicId};
use tokio::time::timeout;
use tracing::info;

use super::{CALL_TIMEOUT, SchemaTopic, Snapshot, TopicClient};

/// Room for the largest schema with its escapes, and for the tombstones of a subject.
const BATCH_BYTES_MAX: usize = 8 << 20;
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) enum AppendError {
    /// Nothing was written. A decision on a newer snapshot may succeed.
    Retry(String),
    /// Nothing was written, and an operator must act.
    Refused(String),
    TooLarge(String),
    /// The records may have been written.
    Indeterminate(String),
}

impl SchemaTopic {
    /// Commits the records directly after those of `snapshot`.
    pub(crate) async fn append(&self, snapshot: &Snapshot, records: &[Record]) -> Result<(), AppendError> {
        let client = &self.client;
        let too_large = || {
            let limit = "the change exceeds max.message.bytes of the topic";
            AppendError::TooLarge(format!("{limit} {}", client.name))
        };
        let batch = batch_of(records, client.clock.wall().0).ok();
        let batch = batch
            .filter(|batch| batch.len() <= BATCH_BYTES_MAX)
            .ok_or_else(too_large)?;
        self.check_writable().map_err(AppendError::Refused)?;
        let Some(topic) = snapshot.topic else {
            self.create().await?;
            return Err(AppendError::Retry(format!(
                "the topic {} is being created",
                client.name
            )));
        };
        let reason = |code| format!("the leader of {} has answered {code}", client.name);
        match client.produce(topic, snapshot, batch).await? {
            ErrorCode::None => {
                let new = HighestIds::after(records).and_then(|ids| ids.above(&snapshot.origin.given));
                let Some(new) = new else { return Ok(()) };
                let recorded = self.record_ids(snapshot, &new).await;
                recorded.map_err(AppendError::Indeterminate)
            }
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Err(too_large()),
            ErrorCode::OffsetOutOfRange => Err(AppendError::Retry("other changes came first".to_owned())),
            code @ (ErrorCode::PolicyViolation | ErrorCode::NotEnoughReplicas | ErrorCode::Overloaded) => {
                Err(AppendError::Retry(reason(code)))
            }
            code => Err(AppendError::Indeterminate(reason(code))),
        }
    }

    /// Says why the registry is read-only. The leader does not rely on this check.
    pub(crate) fn check_writable(&self) -> Result<(), String> {
        let (name, image) = (&self.client.name, self.client.metadata.image());
        let topic = image.topic_by_name(name);
        let is_mirror = |id| {
            image
                .mirrors()
                .topic(id)
                .is_some_and(|mirrored| !mirrored.is_promoted(1))
        };
        let problem = match topic.map(|topic| topic.id) {
            _ if image.feature_level() < SCHEMA_REGISTRY_LEVEL => {
                format!(
                    "it needs strom.version {SCHEMA_REGISTRY_LEVEL}. Raise the level: strom features upgrade"
                )
            }
            Some(id) if is_mirror(id) => {
                format!("the topic {name} is a mirror. Make changes at its source, or promote it")
            }
            Some(id) if !image.is_schema_registry(id) => {
                format!(
                    "the topic {name} may belong to another registry. Stop that one, and set cleanup.policy=compact and \
                     {SCHEMA_REGISTRY}=true on the topic"
                )
            }
            None if let Some(awaited) = awaited_copy(&image, name) => {
                let configs = self
                    .configs()
                    .map(|(key, value)| format!("-c {key}={value}"))
                    .join(" ");
                format!(
                    "{awaited}, run `strom topic create {name} -p 1 -r {} {configs}`",
                    self.replication_factor
                )
            }
            _ => return Ok(()),
        };
        Err(format!("The registry is read-only, because {problem}."))
    }

    fn configs(&self) -> [(&'static str, String); 7] {
        [
            (SCHEMA_REGISTRY, "true".to_owned()),
            ("cleanup.policy", "compact".to_owned()),
            ("delete.retention.ms", "86400000".to_owned()),
            ("max.message.bytes", BATCH_BYTES_MAX.to_string()),
            ("min.insync.replicas", self.replication_factor.min(2).to_string()),
            ("strom.durability", "durable".to_owned()),
            ("unclean.leader.election.enable", "false".to_owned()),
        ]
    }

    async fn create(&self) -> Result<(), AppendError> {
        let topic = v1::NewTopic {
            replication_factor: self.replication_factor,
            configs: self
                .configs()
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value))
                .collect(),
            ..self.client.new_topic()
        };
        let name = &self.client.name;
        let created = self.client.create_topic(topic, false).await;
        match created
            .map_err(|error| AppendError::Retry(format!("cannot create the topic {name}: {error}")))?
        {
            None => info!(topic = name, "created the topic of the schema registry"),
            Some(error) if error_code(error.code) == ErrorCode::TopicAlreadyExists => {}
            // A mirror asks its source whether it has the topic.
            Some(error) if error_code(error.code) == ErrorCode::LeaderNotAvailable => {
                return Err(AppendError::Retry(error.message));
            }
            Some(error) => {
                return Err(AppendError::Refused(format!(
                    "Cannot create the topic {name}: {}",
                    error.message
                )));
            }
        }
        Ok(())
    }
}

/// Why no empty topic may take the name, up to the condition under which an operator should create one.
fn awaited_copy(image: &Image, name: &str) -> Option<String> {
    if let Some(mirror) = image.mirrors().selecting(name) {
        let mirror = &mirror.name;
        return Some(format!(
            "the mirror {mirror} may copy the topic {name}. If its source has none"
        ));
    }
    let is_in_backup = image.removed_topics().any(|topic| *topic.name == *name);
    is_in_backup.then(|| {
        format!(
            "the topic {name} was deleted. Restore it with `strom topic restore {name}`. To begin without schemas instead"
        )
    })
}

fn batch_of(records: &[Record], timestamp: i64) -> Result<Bytes, BuildError> {
    let mut builder = BatchBuilder::new();
    for Record { key, value } in records {
        builder.push(&NewRecord {
            timestamp,
            key: Some(key),
            value: value.as_deref(),
            ..NewRecord::default()
        })?;
    }
    builder.build()
}

impl TopicClient {
    async fn produce(
        &self,
        topic: TopicId,
        after: &Snapshot,
        batch: Bytes,
    ) -> Result<ErrorCode, AppendError> {
        let (_, leader) = self.leader(topic).map_err(AppendError::Retry)?;
        let stream = leader.produce(0).stream().await;
        let stream = stream.map_err(|error| AppendError::Retry(error.to_string()))?;
        let head = v1::ProduceHead {
            acks: -1,
            timeout_ms: u32::try_from(APPEND_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
            partitions: vec![v1::ProducePartition {
                topic_id: topic_id_bytes(topic),
                partition: 0,
                length: u32::try_from(batch.len()).unwrap_or(u32::MAX),
                expected_offset: Some(after.next_offset),
            }],
            ..Default::default()
        };
        let append = async {
            let reply = stream
                .submit(head, Payload::from(batch))
                .await
                .ok()?
                .await
                .ok()?
                .ok()?;
            Some(error_code(reply.partitions.first()?.error))
        };
        let code = timeout(APPEND_TIMEOUT + CALL_TIMEOUT, append)
            .await
            .ok()
            .flatten();
        code.ok_or_else(|| {
            AppendError::Indeterminate(format!("the leader of {} has not answered", self.name))
        })
    }

    /// Asks the controllers, because another gateway may just have created the topic.
    pub(super) async fn confirm_absence(&self) -> Result<(), String> {
        let refusal = self.create_topic(self.new_topic(), true).await;
        let refusal = refusal.map_err(|error| format!("cannot look up the topic {}: {error}", self.name))?;
        if refusal.is_some_and(|error| error_code(error.code) == ErrorCode::TopicAlreadyExists) {
            return Err(format!("the topic {} is being created", self.name));
        }
        let image = self.metadata.peek();
        if image.safeguards().has_lost_metadata() {
            return Err("the controllers have lost metadata".to_owned());
        }
        match image.is_being_restored() {
            true => Err("the cluster is being restored".to_owned()),
            false => Ok(()),
        }
    }

    fn new_topic(&self) -> v1::NewTopic {
        v1::NewTopic {
            name: self.name.clone(),
            partitions: 1,
            replication_factor: 1,
            topic_id: topic_id_bytes(TopicId(random_id())),
            ..Default::default()
        }
    }

    /// Returns why the controllers refuse the topic.
    async fn create_topic(
        &self,
        topic: v1::NewTopic,
        validate_only: bool,
    ) -> Result<Option<v1::ServiceError>, CallError> {
        let request = v1::CreateTopicsRequest {
            topics: vec![topic],
            validate_only,
        };
        let send = |mut stub: v1::controller_client::ControllerClient<_>, request| async move {
            stub.create_topics(request).await
        };
        let mut reply = self
            .controller
            .call(CALL_TIMEOUT, RetrySafety::Idempotent, request, send)
            .await?;
        self.metadata
            .wait_for(MetadataOffset(reply.metadata_offset), CALL_TIMEOUT)
            .await;
        Ok(reply.results.pop().and_then(|result| result.error))
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::metadata_record;

    use super::*;

    #[test]
    fn no_empty_topic_takes_the_name_of_one_that_the_backup_can_restore() {
        let record = Some(metadata_record::Record::RemovedTopic(v1::RemovedTopicRecord {
            topic_id: topic_id_bytes(TopicId(random_id())),
            name: "_schemas".to_owned(),
            partitions: 1,
            ..Default::default()
        }));
        let image = Image::from_records(MetadataOffset(1), [v1::MetadataRecord { record }]).unwrap();
        let reason = awaited_copy(&image, "_schemas").unwrap();
        assert!(reason.contains("strom topic restore _schemas"), "{reason}");
        assert_eq!(awaited_copy(&image, "other"), None);
    }
}
