//! Stores checkpoints in a compacted topic beside the dead-letter topic.
//!
//! Committed offsets would expire after a week without a run. The next run would then send all letters again.
//! For the same reason, the controller refuses to delete this topic while the dead-letter topic exists.

use strom_config::FORMER_TOPIC_IDS;
use strom_kafka_client::consume::offsets::stored_range;
use strom_kafka_client::{Client, Deadline, TopicPartition};
use strom_records::{BatchBuilder, Codec, Compression, NewRecord, Record};
use strom_redrive::{Checkpoint, RedriveProgress, TopicIds};
use strom_types::{REDRIVE_TOPIC_SUFFIX, WallMs};

use super::error::RedriveError;
use crate::checkpoint_topic::{self, PREVIEW_WAIT, wait_until_stable};
use crate::record_reader::RecordReader;

/// The keys of checkpoints are `SLOT/ID/GROUP`, with the id of the dead-letter topic. A header has its former ids.
pub(super) struct ProgressTopic {
    key: TopicPartition,
    /// Of the dead-letter topic.
    ids: TopicIds,
    group: String,
}

impl ProgressTopic {
    pub(super) fn new(dead_letter_topic: &str, ids: TopicIds, group: &str) -> Self {
        ProgressTopic {
            key: TopicPartition::new(&format!("{dead_letter_topic}{REDRIVE_TOPIC_SUFFIX}"), 0),
            ids,
            group: group.to_owned(),
        }
    }

    /// Creates the topic unless it exists.
    pub(super) async fn create(&self, client: &Client) -> Result<(), RedriveError> {
        match checkpoint_topic::create(client, &self.key.topic).await? {
            true => Ok(()),
            false => Err(RedriveError::NotCompacted(self.key.topic.to_string())),
        }
    }

    /// The progress for a preview. It may lack the last checkpoints.
    pub(super) async fn peek(&self, client: &Client) -> Result<RedriveProgress, RedriveError> {
        match client.topic(&self.key.topic).await {
            Err(error) if error.is_unknown_topic() => return Ok(RedriveProgress::default()),
            topic => topic?,
        };
        let (progress, _) = self.read(client, Deadline::after(PREVIEW_WAIT)).await?;
        Ok(progress)
    }

    /// The progress with all committed checkpoints. Earlier runs must have been fenced.
    pub(super) async fn load(&self, client: &Client) -> Result<RedriveProgress, RedriveError> {
        match self.read(client, client.deadline()).await? {
            (progress, true) => Ok(progress),
            (_, false) => Err(RedriveError::OpenTransaction(self.key.topic.to_string())),
        }
    }

    /// Also returns whether the open transactions have ended before the deadline. They hide later checkpoints.
    async fn read(
        &self,
        client: &Client,
        deadline: Deadline,
    ) -> Result<(RedriveProgress, bool), RedriveError> {
        let stored = stored_range(client, &self.key).await?;
        let stable = wait_until_stable(client, &self.key, stored.end, deadline).await?;
        let mut reader = RecordReader::new(client, self.key.clone(), stored.start..stable, true);
        let mut progress = RedriveProgress::default();
        while let Some(next) = reader.next_record().await? {
            let next = next.map_err(|unreadable| self.invalid(&unreadable.reason))?;
            if let Some(written_for) = self.topic_of(&next.record) {
                let checkpoint = serde_json::from_slice(next.record.value.as_deref().unwrap_or_default());
                let checkpoint = checkpoint.map_err(|error| self.invalid(&error))?;
                progress.apply(checkpoint, WallMs(next.record.timestamp), &written_for, &self.ids);
            }
        }
        Ok((progress, stable >= stored.end))
    }

    /// The dead-letter topic that a checkpoint was written for. `None` unless it belongs to the group.
    fn topic_of(&self, checkpoint: &Record) -> Option<TopicIds> {
        let key = String::from_utf8_lossy(checkpoint.key.as_deref()?);
        let (_slot, owner) = key.split_once('/')?;
        let (id, _) = owner.split_once('/').filter(|(_, group)| *group == self.group)?;
        let header = checkpoint
            .headers
            .iter()
            .find(|header| header.key == FORMER_TOPIC_IDS);
        let former = header.and_then(|header| header.value).unwrap_or_default();
        TopicIds::parse(id, &String::from_utf8_lossy(&former))
    }

    /// The batch that stores a checkpoint, and its partition.
    pub(super) fn batch(
        &self,
        checkpoint: &Checkpoint,
        timestamp: i64,
    ) -> Result<(TopicPartition, BatchBuilder), RedriveError> {
        let key = format!("{}/{}/{}", checkpoint.slot(), self.ids.current, self.group);
        let former = self.ids.former_list();
        let value = serde_json::to_vec(checkpoint).map_err(|error| self.invalid(&error))?;
        let record = NewRecord {
            timestamp,
            key: Some(key.as_bytes()),
            value: Some(value.as_slice()),
            headers: &[(FORMER_TOPIC_IDS.as_bytes(), Some(former.as_bytes()))],
        };
        let mut batch = BatchBuilder::new().compression(Compression::of(Codec::Lz4));
        batch.push(&record).map_err(|error| self.invalid(&error))?;
        Ok((self.key.clone(), batch))
    }

    fn invalid(&self, error: &impl ToString) -> RedriveError {
        RedriveError::InvalidCheckpoint(self.key.topic.to_string(), error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use strom_records::{Batch, MAX_DECOMPRESSED_BYTES};

    use super::*;

    #[test]
    fn a_checkpoint_names_its_group_and_all_ids_of_its_topic() {
        let [source, copy] = [1, 2].map(|id| format!("00000000-0000-0000-0000-00000000000{id}"));
        let of = |id: &str, former: &str, group: &str| {
            ProgressTopic::new("dlq.jobs", TopicIds::parse(id, former).unwrap(), group)
        };
        let stored = r#"{"positions":{},"page":0,"origins":[],"pending":[]}"#;
        let checkpoint = serde_json::from_str(stored).unwrap();
        let (_, batch) = of(&copy, &source, "a/b").batch(&checkpoint, 1).unwrap();
        let batch = Batch::whole(batch.build().unwrap()).unwrap();
        let mut records = batch.records(MAX_DECOMPRESSED_BYTES).unwrap();
        let record = records.next().unwrap().unwrap();
        assert_eq!(record.key.as_deref(), Some(format!("0/{copy}/a/b").as_bytes()));
        let ids = of(&source, "", "a/b").topic_of(&record).unwrap();
        assert_eq!(
            (ids.current.to_string(), ids.former_list()),
            (copy, source.clone())
        );
        assert!(of(&source, "", "b").topic_of(&record).is_none());
    }
}
