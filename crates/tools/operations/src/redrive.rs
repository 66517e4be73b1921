//! Sends the dead letters of a share group back to their original topics, each record once.
//!
//! A run proceeds in steps. Each step writes its records and a checkpoint in one transaction. All runs of a group have
//! the same transactional id, so a new run fences the previous one before it reads the checkpoints.
//!
//! That is not enough for groups with `share.isolation.level=read_uncommitted`, the default: they also get the records
//! of an aborted transaction. So a step first commits what it is going to write. If it is interrupted, the next run
//! looks for the records that have arrived, and does not send them again.

mod error;
mod group;
mod letter;
mod original_topics;
mod outbox;
mod progress;
mod progress_topic;
mod record_reader;
mod report;

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use strom_kafka_client::admin::configs::{Resource, ResourceKind};
use strom_kafka_client::admin::share_groups::share_positions;
use strom_kafka_client::consume::offsets::stored_range;
use strom_kafka_client::produce::transactional_producer::TransactionalProducer;
use strom_kafka_client::{Client, TopicPartition, TopicView};
use strom_types::{ErrorCode, WallMs};
use uuid::Uuid;

pub use self::error::RedriveError;
pub use self::letter::Obstacle;
pub use self::progress::LetterPositions;
pub use self::report::{LetterOffset, RedriveReport, TopicReport, UnsendableLetters};

use self::group::ReceivingGroup;
use self::letter::Letter;
use self::original_topics::{OriginalTopics, describe};
use self::outbox::Outbox;
use self::progress::{Checkpoint, RedriveProgress};
use self::progress_topic::ProgressTopic;
use self::record_reader::{RecordReader, StoredRecord};
use crate::groups::offsets::groups_with_offsets;

/// Number of records of the dead-letter topic that one step reads at most.
const STEP_RECORDS_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub struct RedriveOptions {
    pub group: String,
    /// `None` selects the topic in the group's settings.
    pub dead_letter_topic: Option<String>,
    /// Otherwise the run is a preview, which changes nothing.
    pub execute: bool,
    /// Whether to pass letters that cannot be sent. No later run reads them again. Otherwise the run stops there.
    pub skip_unsendable: bool,
    /// `None` selects the letters that exist at the start.
    pub until: Option<LetterPositions>,
}

/// A run or its preview.
pub struct Redrive<'a> {
    client: &'a Client,
    /// `None` in a preview.
    producer: Option<TransactionalProducer<'a>>,
    skips_unsendable: bool,
    /// The partitions of the dead-letter topic that have letters left.
    readers: VecDeque<RecordReader<'a>>,
    originals: OriginalTopics<'a>,
    group: ReceivingGroup,
    /// The topics that the run relies on. Requests name topics only by name.
    topic_ids: BTreeMap<String, Uuid>,
    progress_topic: ProgressTopic,
    progress: RedriveProgress,
    report: RedriveReport,
}

impl<'a> Redrive<'a> {
    /// Loads the group's progress. Unless this is a preview, it stops other runs for the group.
    pub async fn start(
        client: &'a Client,
        options: &RedriveOptions,
        now: WallMs,
    ) -> Result<Self, RedriveError> {
        let (topic, group) = group_settings(client, options).await?;
        let progress_topic = ProgressTopic::new(&topic, &options.group);
        let (producer, progress) = if options.execute {
            progress_topic.create(client).await?;
            let producer =
                TransactionalProducer::start(client, format!("strom-redrive-{}", options.group)).await?;
            (Some(producer), progress_topic.load(client).await?)
        } else {
            (None, progress_topic.peek(client).await?)
        };
        let mut redrive = Redrive {
            client,
            producer,
            skips_unsendable: options.skip_unsendable || !options.execute,
            readers: VecDeque::new(),
            originals: OriginalTopics::new(client),
            group,
            topic_ids: BTreeMap::from([(topic.name.clone(), topic.id)]),
            progress_topic,
            progress,
            report: RedriveReport {
                group: options.group.clone(),
                dead_letter_topic: topic.name.clone(),
                executed: options.execute,
                ..Default::default()
            },
        };
        if redrive.group.reads_aborted {
            redrive.recover(now).await?;
        }
        redrive.open_partitions(&topic, options.until.as_ref()).await?;
        Ok(redrive)
    }

    /// Remembers the records that an interrupted step has written.
    async fn recover(&mut self, now: WallMs) -> Result<(), RedriveError> {
        let pending = mem::take(&mut self.progress.pending);
        for write in &pending {
            for origin in self.originals.find_written(write, &self.group).await? {
                self.progress.remember(origin);
            }
        }
        if let Some(producer) = &mut self.producer
            && !pending.is_empty()
        {
            let checkpoint = self.progress_topic.batch(&self.progress.checkpoint(), now.0)?;
            producer.commit(vec![checkpoint]).await?;
        }
        Ok(())
    }

    async fn open_partitions(
        &mut self,
        topic: &TopicView,
        until: Option<&LetterPositions>,
    ) -> Result<(), RedriveError> {
        let settings = describe(self.client, &topic.name).await?;
        let limit = settings.map_or(0, |settings| settings.message_bytes_max);
        for &partition in topic.partitions.keys() {
            let key = TopicPartition::new(&topic.name, partition);
            let stored = stored_range(self.client, &key).await?;
            let position = self
                .progress
                .positions
                .get(&partition)
                .copied()
                .unwrap_or(stored.start);
            self.report.expired += u64::try_from(stored.start.saturating_sub(position)).unwrap_or(0);
            let start = position.clamp(stored.start, stored.end);
            self.progress.positions.insert(partition, start);
            let end = match until {
                Some(until) => until.get(&partition).copied().unwrap_or(start).min(stored.end),
                None => stored.end,
            };
            if start < end {
                let reader = RecordReader::new(self.client, key, start..end, false);
                self.readers.push_back(reader.message_bytes_max(limit));
            }
        }
        Ok(())
    }

    /// Number of records so far. After an error, it includes those of the failed step.
    pub fn records(&self) -> u64 {
        self.report.records
    }

    /// Handles the next letters, and returns whether more are left. Do not call it again after an error.
    /// `now` is the timestamp of the records.
    pub async fn step(&mut self, now: WallMs) -> Result<bool, RedriveError> {
        self.progress.make_room();
        let before = self.progress.checkpoint();
        let mut outbox = Outbox::new(now.0);
        let stop = self.collect(&mut outbox).await?;
        self.send(before, outbox, now).await?;
        stop.map_or(Ok(!self.readers.is_empty()), Err)
    }

    /// Fills the outbox. Returns the error for a letter at which the run must stop.
    async fn collect(&mut self, outbox: &mut Outbox) -> Result<Option<RedriveError>, RedriveError> {
        for _ in 0..STEP_RECORDS_MAX {
            let has_room = !outbox.is_full() && !self.progress.is_page_full();
            let Some(reader) = self.readers.front_mut().filter(|_| has_room) else {
                break;
            };
            let (key, end) = (reader.key().clone(), reader.end());
            let partition = key.partition;
            let Some(next) = reader.next_record().await? else {
                self.progress.positions.insert(partition, end);
                self.readers.pop_front();
                continue;
            };
            let (offset, outcome) = match next {
                Ok(stored) => (stored.record.offset, self.examine(stored, outbox).await?),
                Err(unreadable) => (unreadable.offset, Err(Obstacle::LetterUnreadable)),
            };
            match outcome {
                Ok(()) => {}
                Err(obstacle) if self.skips_unsendable => {
                    self.report
                        .add_unsendable(obstacle, LetterOffset { partition, offset });
                }
                Err(obstacle) => {
                    return Ok(Some(RedriveError::Unsendable {
                        partition: key,
                        offset,
                        obstacle,
                    }));
                }
            }
            self.progress
                .positions
                .insert(partition, offset.saturating_add(1));
        }
        Ok(None)
    }

    /// Adds the record of a letter to the outbox, unless it is not the group's or was sent before.
    async fn examine(
        &mut self,
        stored: StoredRecord,
        outbox: &mut Outbox,
    ) -> Result<Result<(), Obstacle>, RedriveError> {
        let letter = match Letter::parse(stored, &self.report.group) {
            Some(Ok(letter)) => letter,
            Some(Err(obstacle)) => return Ok(Err(obstacle)),
            None => {
                self.report.other_records += 1;
                return Ok(Ok(()));
            }
        };
        let (key, has_topic_id) = (letter.source.clone(), letter.topic_id.is_some());
        let Some(topic) = self.originals.destination(&key).await? else {
            return Ok(Err(Obstacle::PartitionMissing));
        };
        self.topic_ids.entry(key.topic.to_string()).or_insert(topic.id);
        let original = match letter.needs_original(topic.id) {
            true => self.originals.read(&key, letter.offset).await?,
            false => Err(Obstacle::RecordDeleted),
        };
        let resolution = letter.resolve(topic.id, original);
        let (origin, is_recreated) = (resolution.origin, resolution.is_recreated);
        if self.progress.was_sent(origin) {
            self.report.duplicates += 1;
            return Ok(Ok(()));
        }
        if !self.group.gets_new_records(&key, topic) {
            return Ok(Err(Obstacle::StartOffsetMissing));
        }
        let pushed = resolution
            .content
            .and_then(|content| outbox.push(&key, topic, origin, &content));
        if pushed.is_ok() {
            self.progress.remember(origin);
            self.report.add_record(&key.topic, |report| {
                report.compacted = topic.is_compacted == Some(true);
                report.from_earlier_topic += u64::from(is_recreated);
                report.without_topic_id += u64::from(!has_topic_id);
            });
        }
        Ok(pushed)
    }

    /// Commits the records and the new progress. `before` is the progress without these records.
    async fn send(
        &mut self,
        mut before: Checkpoint,
        outbox: Outbox,
        now: WallMs,
    ) -> Result<(), RedriveError> {
        let Some(producer) = &mut self.producer else {
            return Ok(());
        };
        let names: Vec<String> = self.topic_ids.keys().cloned().collect();
        for topic in self.client.topics(&names).await? {
            if self.topic_ids.get(&topic.name) != Some(&topic.id) {
                return Err(RedriveError::TopicReplaced(topic.name));
            }
        }
        let ends = self.client.list_offsets(&outbox.end_specs(), false).await?;
        // A commit can change the producer id, by which the next run would recognize the records.
        let mut announced_id = None;
        while self.group.reads_aborted && !ends.is_empty() && announced_id != Some(producer.id()) {
            announced_id = Some(producer.id());
            // The records follow in the transaction after this one.
            before.pending = outbox.pending_writes(&ends, producer.id(), producer.epoch().saturating_add(1));
            let checkpoint = self.progress_topic.batch(&before, now.0)?;
            producer.commit(vec![checkpoint]).await?;
        }
        let mut batches = outbox.into_batches();
        batches.push(self.progress_topic.batch(&self.progress.checkpoint(), now.0)?);
        producer.commit(batches).await?;
        Ok(())
    }

    /// The report of the steps so far.
    pub async fn finish(self) -> RedriveReport {
        let mut report = self.report;
        report.complete = self.readers.is_empty();
        report.until = self.progress.positions;
        if !report.executed && report.records > 0 {
            add_other_groups(self.client, &mut report).await;
        }
        report.write_notes();
        report
    }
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
    let receiver = ReceivingGroup {
        reads_aborted: !is_set("share.isolation.level", "read_committed"),
        starts_at_earliest: is_set("share.auto.offset.reset", "earliest"),
        positions,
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
