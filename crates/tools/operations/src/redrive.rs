//! Sends the dead letters of a share group back to their original topics, as `strom-redrive` decides.

mod error;
mod notes;
mod original_topics;
mod progress_topic;

use std::collections::{BTreeMap, VecDeque};

use futures::future::BoxFuture;
use strom_kafka_client::admin::configs::{Resource, ResourceKind};
use strom_kafka_client::admin::share_groups::share_positions;
use strom_kafka_client::consume::offsets::{LATEST, OffsetSpecs, offset_at, stored_range};
use strom_kafka_client::produce::transactional_producer::TransactionalProducer;
use strom_kafka_client::{Client, TopicPartition, TopicView};
use strom_redrive::{
    GroupPosition, LetterOffset, Obstacle, OriginalTopic, ReceivingGroup, RedriveProgress, Run, Step,
    StoredRecord, TopicIds,
};
use strom_types::{ErrorCode, WallMs};

pub use strom_redrive::{LetterPositions, RedriveOptions, RedriveReport, TopicReport};

pub use self::error::RedriveError;
use self::notes::notes;
use self::original_topics::{OriginalTopics, describe};
use self::progress_topic::ProgressTopic;
use crate::groups::offsets::groups_with_offsets;
use crate::record_reader::RecordReader;

/// A run or its preview.
pub struct Redrive<'a> {
    client: &'a Client,
    /// `None` in a preview.
    producer: Option<TransactionalProducer<'a>>,
    /// The partitions of the dead-letter topic that have letters left.
    readers: VecDeque<RecordReader<'a>>,
    originals: OriginalTopics<'a>,
    progress_topic: ProgressTopic,
    /// Whether the dead-letter topic is compacted.
    is_compacted: bool,
    run: Run,
}

impl<'a> Redrive<'a> {
    /// Loads the group's progress. Unless this is a preview, it stops other runs for the group.
    pub fn start(
        client: &'a Client,
        options: &'a RedriveOptions,
        now: WallMs,
    ) -> BoxFuture<'a, Result<Self, RedriveError>> {
        Box::pin(async move {
            let (topic, group) = group_settings(client, options).await?;
            let settings = describe(client, &topic.name).await?.unwrap_or_default();
            let ids = TopicIds {
                current: topic.id,
                former: settings.ids.former.clone(),
            };
            let progress_topic = ProgressTopic::new(&topic.name, ids, &options.group);
            let (producer, mut progress) = if options.execute {
                progress_topic.create(client).await?;
                let producer =
                    TransactionalProducer::start(client, format!("strom-redrive-{}", options.group)).await?;
                (Some(producer), progress_topic.load(client).await?)
            } else {
                (None, progress_topic.peek(client).await?)
            };
            rewind(client, &topic, &mut progress).await?;
            let mut redrive = Redrive {
                client,
                producer,
                readers: VecDeque::new(),
                originals: OriginalTopics::new(client),
                progress_topic,
                is_compacted: settings.is_compacted == Some(true),
                run: Run::new(options, &topic.name, topic.id, group, progress),
            };
            redrive.recover(now).await?;
            redrive.open_partitions(&topic, &settings).await?;
            Ok(redrive)
        })
    }

    /// Searches for the records that an interrupted step has written.
    async fn recover(&mut self, now: WallMs) -> Result<(), RedriveError> {
        let pending = self.run.take_interrupted_writes();
        for write in &pending {
            self.originals.find_written(write, &mut self.run).await?;
        }
        if let Some(producer) = &mut self.producer
            && !pending.is_empty()
        {
            let checkpoint = self.progress_topic.batch(&self.run.checkpoint(), now.0)?;
            producer.commit(checkpoint).await?;
        }
        Ok(())
    }

    async fn open_partitions(
        &mut self,
        topic: &TopicView,
        settings: &OriginalTopic,
    ) -> Result<(), RedriveError> {
        for &partition in topic.partitions.keys() {
            let key = TopicPartition::new(&topic.name, partition);
            let stored = stored_range(self.client, &key).await?;
            let offsets = self.run.open_partition(partition, &stored);
            if !offsets.is_empty() {
                let reader = RecordReader::new(self.client, key, offsets, false);
                self.readers
                    .push_back(reader.message_bytes_max(settings.message_bytes_max));
            }
        }
        Ok(())
    }

    /// Number of records so far. After an error, it includes those of the failed step.
    pub fn records(&self) -> u64 {
        self.run.records()
    }

    /// Handles the next letters, and returns whether more are left. Do not call it again after an error.
    /// `now` is the timestamp of the records.
    pub fn step(&mut self, now: WallMs) -> BoxFuture<'_, Result<bool, RedriveError>> {
        Box::pin(async move {
            let mut step = self.run.begin_step(now);
            let stop = self.collect(&mut step).await?;
            self.commit(step, now).await?;
            stop.map_or(Ok(!self.readers.is_empty()), Err)
        })
    }

    /// Fills the step. Returns the error for a letter at which the run must stop.
    async fn collect(&mut self, step: &mut Step) -> Result<Option<RedriveError>, RedriveError> {
        while let Some(reader) = self.readers.front_mut()
            && self.run.begin_read(step)
        {
            let (key, end) = (reader.key().clone(), reader.end());
            let partition = key.partition;
            let (offset, stored) = match reader.next_record().await? {
                Some(Ok(stored)) => (stored.record.offset, Some(stored)),
                Some(Err(unreadable)) => (unreadable.offset, None),
                None => {
                    self.run.close_partition(partition, end);
                    self.readers.pop_front();
                    continue;
                }
            };
            if let Err(obstacle) = self.add(step, LetterOffset { partition, offset }, stored).await? {
                return Ok(Some(RedriveError::Unsendable {
                    partition: key,
                    offset,
                    obstacle,
                }));
            }
        }
        Ok(None)
    }

    /// Passes a record of the dead-letter topic to the run, and looks up what the run needs for a letter.
    async fn add(
        &mut self,
        step: &mut Step,
        at: LetterOffset,
        stored: Option<StoredRecord>,
    ) -> Result<Result<(), Obstacle>, RedriveError> {
        let letter = match self.run.parse_letter(at, stored) {
            Ok(Some(letter)) => letter,
            other => return Ok(other.map(drop)),
        };
        let topic = self.originals.destination(&letter.source).await?;
        let original = match topic
            .as_ref()
            .is_some_and(|topic| letter.needs_original(&topic.ids))
        {
            true => Some(self.originals.read(&letter.source, letter.offset).await?),
            false => None,
        };
        Ok(self.run.add_letter(step, at, letter, topic.as_ref(), original))
    }

    /// Commits the records and the new progress.
    async fn commit(&mut self, mut step: Step, now: WallMs) -> Result<(), RedriveError> {
        let Some(producer) = &mut self.producer else {
            return Ok(());
        };
        for topic in self.client.topics(&self.run.topic_names()).await? {
            if self.run.is_replaced(&topic.name, topic.id) {
                return Err(RedriveError::TopicReplaced(topic.name));
            }
        }
        let at_end: OffsetSpecs = step.partitions().map(|key| (key.clone(), LATEST)).collect();
        let ends = self.client.list_offsets(&at_end, false).await?;
        loop {
            while let Some(announcement) = step.announcement(&ends, producer.id(), producer.epoch()) {
                let checkpoint = self.progress_topic.batch(announcement, now.0)?;
                producer.commit(checkpoint).await?;
            }
            let Some((key, batch)) = step.next_batch() else {
                let checkpoint = self.progress_topic.batch(&self.run.checkpoint(), now.0)?;
                return Ok(producer.commit(checkpoint).await?);
            };
            let Err(refusal) = producer.write(&key, batch).await? else {
                step.accept_batch();
                continue;
            };
            if let Err(letter) = self.run.refuse_batch(&mut step, &refusal.to_string()) {
                let checkpoint = self
                    .progress_topic
                    .batch(&step.into_partial_checkpoint(), now.0)?;
                producer.commit(checkpoint).await?;
                return Err(RedriveError::RecordRefused {
                    partition: TopicPartition::new(self.run.dead_letter_topic(), letter.partition),
                    offset: letter.offset,
                    refusal: refusal.to_string(),
                });
            }
        }
    }

    /// The report of the steps so far.
    pub async fn finish(self) -> RedriveReport {
        let mut report = self.run.into_report(self.readers.is_empty());
        if !report.executed && report.records > 0 {
            add_other_groups(self.client, &mut report).await;
        }
        report.notes = notes(&report, self.is_compacted);
        report
    }
}

/// Makes sure that positions from another cluster skip no letter that was written after them.
async fn rewind(
    client: &Client,
    topic: &TopicView,
    progress: &mut RedriveProgress,
) -> Result<(), RedriveError> {
    let Some(time) = progress.mirrored_at() else {
        return Ok(());
    };
    for &partition in topic.partitions.keys() {
        let key = TopicPartition::new(&topic.name, partition);
        let end = offset_at(client, &key, LATEST, false).await?;
        let newer = offset_at(client, &key, time.0.max(0), false).await?;
        progress.rewind(partition, if newer < 0 { end } else { newer });
    }
    Ok(())
}

/// The dead-letter topic, and how the group reads the original topics.
async fn group_settings(
    client: &Client,
    options: &RedriveOptions,
) -> Result<(TopicView, ReceivingGroup), RedriveError> {
    let group = Resource {
        kind: ResourceKind::Group,
        name: options.group.clone(),
    };
    let configs = client.describe_configs(&group).await?;
    let value = |key: &str| configs.iter().find(|entry| entry.key == key)?.value.clone();
    let is_set = |key: &str, to: &str| value(key).is_some_and(|text| text.eq_ignore_ascii_case(to));
    let name = options.dead_letter_topic.clone();
    let name = name.or_else(|| value("errors.deadletterqueue.topic.name"));
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        return Err(RedriveError::NoDeadLetterTopic(group.name));
    };
    let topic = client.topic(&name).await?;
    let positions = match share_positions(client, &options.group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        positions => positions?,
    };
    let positions = positions.into_iter().map(|(key, position)| {
        let position = GroupPosition {
            topic_id: position.topic_id,
            start_offset: position.start_offset,
        };
        (key, position)
    });
    let receiver = ReceivingGroup {
        reads_aborted: !is_set("share.isolation.level", "read_committed"),
        starts_at_earliest: is_set("share.auto.offset.reset", "earliest"),
        positions: positions.collect(),
    };
    Ok((topic, receiver))
}

/// Ignores errors, because the notes warn of other consumers also without their names.
async fn add_other_groups(client: &Client, report: &mut RedriveReport) {
    let brokers = client.broker_ids().await.unwrap_or_default();
    let mut groups = groups_with_offsets(client, &brokers).await.unwrap_or_default();
    groups.remove(&report.group);
    for (name, group) in groups {
        let offsets = group.committed.unwrap_or_default();
        for topic in &mut report.topics {
            if offsets.keys().any(|key| *key.topic == *topic.topic) {
                topic.other_groups.push(name.clone());
            }
        }
    }
}
