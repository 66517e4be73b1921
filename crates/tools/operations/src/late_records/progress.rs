//! Stores which late records are appended. The key of a checkpoint is `TOPIC_ID/PARTITION`.

use std::collections::BTreeMap;

use strom_kafka_client::consume::offsets::stored_range;
use strom_kafka_client::produce::transactional_producer::TransactionalProducer;
use strom_kafka_client::{Client, Deadline, TopicPartition};
use strom_mirror::LateCheckpoint;
use strom_records::{BatchBuilder, NewRecord};
use strom_types::WallMs;

use super::error::LateError;
use crate::checkpoint_topic::{self, PREVIEW_WAIT, wait_until_stable};
use crate::record_reader::RecordReader;

/// Mirrors neither copy nor reserve a name with two underscores.
const TOPIC: &str = "__strom_late_records";
const TRANSACTIONAL_ID: &str = "strom-late-records";

#[derive(Default)]
pub struct LateProgress<'a> {
    checkpoints: BTreeMap<String, LateCheckpoint>,
    /// `None` in a preview, and after a failed commit.
    producer: Option<(TransactionalProducer<'a>, WallMs)>,
}

fn unusable(reason: &str) -> LateError {
    LateError::Progress(format!("{TOPIC} {reason}"))
}

impl<'a> LateProgress<'a> {
    /// The progress for a preview. It may lack the last checkpoints.
    pub async fn peek(client: &Client) -> Result<Self, LateError> {
        let mut progress = Self::default();
        if !client.existing_topics(&[TOPIC.to_owned()]).await?.is_empty() {
            progress.read(client, Deadline::after(PREVIEW_WAIT)).await?;
        }
        Ok(progress)
    }

    /// Fences other runs. `now` is the timestamp of checkpoints.
    pub async fn take_over(client: &'a Client, now: WallMs) -> Result<Self, LateError> {
        if !checkpoint_topic::create(client, TOPIC).await? {
            return Err(unusable("must have cleanup.policy=compact"));
        }
        let producer = TransactionalProducer::start(client, TRANSACTIONAL_ID.to_owned()).await?;
        let mut progress = LateProgress {
            checkpoints: BTreeMap::new(),
            producer: Some((producer, now)),
        };
        match progress.read(client, client.deadline()).await? {
            true => Ok(progress),
            false => Err(unusable("has an open transaction")),
        }
    }

    /// Returns whether it has read all checkpoints.
    async fn read(&mut self, client: &Client, deadline: Deadline) -> Result<bool, LateError> {
        let key = TopicPartition::new(TOPIC, 0);
        let stored = stored_range(client, &key).await?;
        let stable = wait_until_stable(client, &key, stored.end, deadline).await?;
        let mut reader = RecordReader::new(client, key, stored.start..stable, true);
        let invalid = || unusable("has an invalid checkpoint");
        while let Some(next) = reader.next_record().await? {
            let record = next.map_err(|_| invalid())?.record;
            let [key, value] = [record.key, record.value]
                .map(|bytes| String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned());
            self.checkpoints
                .insert(key, LateCheckpoint::parse(&value).ok_or_else(invalid)?);
        }
        Ok(stable >= stored.end)
    }

    pub(super) fn get(&self, key: &str) -> Option<LateCheckpoint> {
        self.checkpoints.get(key).copied()
    }

    pub(super) async fn commit(&mut self, key: &str, checkpoint: LateCheckpoint) -> Result<(), LateError> {
        let Some((mut producer, now)) = self.producer.take() else {
            return Err(unusable("has not accepted an earlier checkpoint"));
        };
        let (value, mut batch) = (checkpoint.to_string(), BatchBuilder::new());
        batch.push(&NewRecord {
            timestamp: now.0,
            key: Some(key.as_bytes()),
            value: Some(value.as_bytes()),
            headers: &[],
        })?;
        Box::pin(producer.commit((TopicPartition::new(TOPIC, 0), batch))).await?;
        self.producer = Some((producer, now));
        self.checkpoints.insert(key.to_owned(), checkpoint);
        Ok(())
    }
}
