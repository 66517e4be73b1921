//! Parses a dead letter, and decides which record it stands for.

#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use strom_records::{Codec, Record, RecordHeader};
use strom_types::{Offset, TopicPartition, validate_topic_name};
use thiserror::Error;

use crate::topic_ids::{TopicIds, TopicRelation};

/// The first header that a broker adds. Headers before it belong to the record, which may itself be a dead letter.
const TOPIC_HEADER: &str = "__dlq.errors.topic";
/// How far a producer's clock may be ahead of the broker's. A failover takes longer.
const CLOCK_SKEW_MS_MAX: i64 = 1000;

/// Why a dead letter cannot be sent back.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    #[error(
        "the letter's batch is damaged, or exceeds max.message.bytes of the dead-letter topic after decompression"
    )]
    LetterUnreadable,
    #[error("the headers do not name a record")]
    InvalidHeaders,
    #[error("the original topic or partition does not exist")]
    PartitionMissing,
    #[error("there is no copy, and the topic seems to have been created again")]
    TopicRecreated,
    #[error("there is no copy, and the original record was deleted")]
    RecordDeleted,
    #[error("there is no copy, and the original record cannot be decoded")]
    RecordUnreadable,
    #[error("the record exceeds max.message.bytes of the original topic")]
    TooLarge,
    #[error("the record has no key, and the original topic is compacted")]
    KeyMissing,
    #[error("message.timestamp.before.max.ms of the original topic is below 10 s")]
    TimestampLimit,
    #[error(
        "the group has no start offset in the original partition; start a consumer, or reset the group's offsets"
    )]
    StartOffsetMissing,
    #[error(
        "the group has no offsets in the topic that the letter names; if it should read that topic, start a consumer, or reset the group's offsets"
    )]
    TopicNotRead,
    #[error("there is no copy, and the original record seems not to have reached this cluster")]
    RecordNotMirrored,
    #[error("the original topic refuses the record")]
    RecordRefused,
}

/// Whether a letter's record can be among the offsets that its partition has now.
pub fn check_stored(offset: Offset, stored: &Range<Offset>) -> Result<(), Obstacle> {
    if offset >= stored.end {
        return Err(Obstacle::TopicRecreated);
    }
    if offset < stored.start {
        return Err(Obstacle::RecordDeleted);
    }
    Ok(())
}

/// A record, and the compression of its batch.
#[derive(Debug)]
pub struct StoredRecord {
    pub record: Record,
    pub codec: Codec,
}

/// Identifies an original record by its topic id, partition and offset. A record that was sent back has a new offset,
/// so it has another origin if it fails again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin(pub(crate) u128, pub(crate) i32, pub(crate) Offset);

/// What is sent back.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordContent {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<RecordHeader>,
    pub(crate) codec: Codec,
}

impl From<StoredRecord> for RecordContent {
    fn from(stored: StoredRecord) -> Self {
        RecordContent {
            headers: stored.record.headers.to_vec(),
            key: stored.record.key,
            value: stored.record.value,
            codec: stored.codec,
        }
    }
}

/// A dead letter, and the position of its original record.
#[derive(Debug)]
pub struct Letter {
    pub source: TopicPartition,
    pub offset: Offset,
    /// Missing in the letters of Kafka, and of older versions of Strom.
    pub(crate) topic_ids: Option<TopicIds>,
    timestamp: i64,
    copy: Option<RecordContent>,
}

#[derive(Debug)]
pub(crate) struct Resolution {
    pub(crate) origin: Origin,
    /// What runs in other clusters have stored for a letter without a topic id.
    pub(crate) former_origins: Vec<Origin>,
    /// Whether the record comes from an earlier topic with the same name.
    pub(crate) is_recreated: bool,
    pub(crate) content: Result<RecordContent, Obstacle>,
}

impl Letter {
    /// Returns `None` unless the record is a dead letter of this group.
    pub(crate) fn parse(stored: StoredRecord, group: &str) -> Option<Result<Letter, Obstacle>> {
        let timestamp = stored.record.timestamp;
        let mut content = RecordContent::from(stored);
        let first = content
            .headers
            .iter()
            .rposition(|header| header.key == TOPIC_HEADER)?;
        let added = content.headers.split_off(first);
        let is_own = text(&added, "__dlq.errors.group") == Some(group);
        is_own.then(|| Letter::of(&added, content, timestamp).ok_or(Obstacle::InvalidHeaders))
    }

    fn of(added: &[RecordHeader], content: RecordContent, timestamp: i64) -> Option<Letter> {
        let topic = text(added, TOPIC_HEADER).filter(|topic| validate_topic_name(topic).is_ok())?;
        let partition: i32 = text(added, "__dlq.errors.partition")?.parse().ok()?;
        let offset: Offset = text(added, "__dlq.errors.offset")?.parse().ok()?;
        let former_ids = text(added, "__dlq.strom.former.topic.ids").unwrap_or_default();
        let topic_ids = match text(added, "__dlq.strom.topic.id") {
            Some(id) => Some(TopicIds::parse(id, former_ids)?),
            None => None,
        };
        let is_copy = match text(added, "__dlq.strom.record") {
            Some(state) => state == "copied",
            None => content.key.is_some() || content.value.is_some() || !content.headers.is_empty(),
        };
        (partition >= 0 && offset >= 0).then(|| Letter {
            source: TopicPartition::new(topic, partition),
            offset,
            topic_ids,
            timestamp,
            copy: is_copy.then_some(content),
        })
    }

    /// Whether the run needs the record at the letter's offset in this topic.
    pub fn needs_original(&self, topic: &TopicIds) -> bool {
        // Kafka's copies lack the record's headers.
        self.relation(topic)
            .is_none_or(|relation| relation != TopicRelation::Unrelated && self.copy.is_none())
    }

    fn relation(&self, topic: &TopicIds) -> Option<TopicRelation> {
        self.topic_ids.as_ref().map(|ids| ids.relation(topic))
    }

    /// A mirror may have copied the letter but not its record. After a failover, a newer record gets that offset.
    fn check_mirrored(&self, original: Result<StoredRecord, Obstacle>) -> Result<StoredRecord, Obstacle> {
        let newest = self.timestamp.saturating_add(CLOCK_SKEW_MS_MAX);
        match original {
            Ok(stored) if stored.record.timestamp > newest => Err(Obstacle::RecordNotMirrored),
            Err(Obstacle::TopicRecreated) => Err(Obstacle::RecordNotMirrored),
            original => original,
        }
    }

    /// Chooses between the letter's copy and the record at its offset, which may belong to a newer topic.
    pub(crate) fn resolve(self, topic: &TopicIds, original: Result<StoredRecord, Obstacle>) -> Resolution {
        let relation = self.relation(topic);
        let original = match relation {
            Some(TopicRelation::Mirrored) => self.check_mirrored(original),
            _ => original,
        };
        let equals_copy = match (&original, &self.copy) {
            (Ok(stored), Some(copy)) => {
                Some(stored.record.key == copy.key && stored.record.value == copy.value)
            }
            _ => None,
        };
        let is_recreated = match (relation, &original) {
            (Some(relation), _) => relation == TopicRelation::Unrelated,
            // A record is older than its dead letter. A newer one can be equal, if it is the copy that was sent back.
            (None, Ok(stored)) => stored.record.timestamp > self.timestamp || equals_copy == Some(false),
            (None, Err(obstacle)) => *obstacle == Obstacle::TopicRecreated,
        };
        // A letter keeps its id in all clusters. After a failover, two ids can have different records at one offset.
        let (id, former_ids) = match &self.topic_ids {
            Some(own) => (own.current, &[][..]),
            None => (topic.current, &topic.former[..]),
        };
        // The earlier topic's id is unknown. It only has to differ from the current one.
        let is_unknown = relation.is_none() && is_recreated;
        let (partition, offset) = (self.source.partition, self.offset);
        let origin = |id: u128| Origin(if is_unknown { !id } else { id }, partition, offset);
        let content = match (original, self.copy) {
            (Ok(stored), _) if !is_recreated || equals_copy == Some(true) => Ok(RecordContent::from(stored)),
            (_, Some(copy)) => Ok(copy),
            (Err(obstacle), None) if !is_recreated => Err(obstacle),
            (_, None) => Err(Obstacle::TopicRecreated),
        };
        Resolution {
            origin: origin(id.as_u128()),
            former_origins: former_ids.iter().map(|id| origin(id.as_u128())).collect(),
            is_recreated,
            content,
        }
    }
}

fn text<'a>(headers: &'a [RecordHeader], name: &str) -> Option<&'a str> {
    let header = headers.iter().find(|header| header.key == name)?;
    std::str::from_utf8(header.value.as_deref()?).ok()
}
