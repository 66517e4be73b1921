//! Parses a dead letter, and decides which record it stands for.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use strom_records::{Codec, Record, RecordHeader};
use strom_types::{Offset, TopicPartition, validate_topic_name};
use thiserror::Error;
use uuid::Uuid;

/// The first header that a broker adds. Headers before it belong to the record, which may itself be a dead letter.
const TOPIC_HEADER: &str = "__dlq.errors.topic";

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
    pub(crate) topic_id: Option<Uuid>,
    timestamp: i64,
    copy: Option<RecordContent>,
}

#[derive(Debug)]
pub(crate) struct Resolution {
    pub(crate) origin: Origin,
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
        let topic_id = text(added, "__dlq.strom.topic.id").map(Uuid::try_parse);
        let topic_id = topic_id.transpose().ok()?;
        let is_copy = match text(added, "__dlq.strom.record") {
            Some(state) => state == "copied",
            None => content.key.is_some() || content.value.is_some() || !content.headers.is_empty(),
        };
        (partition >= 0 && offset >= 0).then(|| Letter {
            source: TopicPartition::new(topic, partition),
            offset,
            topic_id,
            timestamp,
            copy: is_copy.then_some(content),
        })
    }

    /// Whether the run needs the record at the letter's offset in the topic with this id.
    pub fn needs_original(&self, current_id: Uuid) -> bool {
        // Kafka's copies lack the record's headers.
        self.topic_id
            .is_none_or(|id| id == current_id && self.copy.is_none())
    }

    /// Chooses between the letter's copy and the record at its offset, which may belong to a newer topic.
    pub(crate) fn resolve(self, current_id: Uuid, original: Result<StoredRecord, Obstacle>) -> Resolution {
        let equals_copy = match (&original, &self.copy) {
            (Ok(stored), Some(copy)) => {
                Some(stored.record.key == copy.key && stored.record.value == copy.value)
            }
            _ => None,
        };
        let is_recreated = match (self.topic_id, &original) {
            (Some(id), _) => id != current_id,
            // A record is older than its dead letter. A newer one can be equal, if it is the copy that was sent back.
            (None, Ok(stored)) => stored.record.timestamp > self.timestamp || equals_copy == Some(false),
            (None, Err(obstacle)) => *obstacle == Obstacle::TopicRecreated,
        };
        let topic_id = match self.topic_id {
            Some(id) => id.as_u128(),
            // The earlier topic's id is unknown. It only has to differ from the current one.
            None if is_recreated => !current_id.as_u128(),
            None => current_id.as_u128(),
        };
        let content = match (original, self.copy) {
            (Ok(stored), _) if !is_recreated || equals_copy == Some(true) => Ok(RecordContent::from(stored)),
            (_, Some(copy)) => Ok(copy),
            (Err(obstacle), None) if !is_recreated => Err(obstacle),
            (_, None) => Err(Obstacle::TopicRecreated),
        };
        Resolution {
            origin: Origin(topic_id, self.source.partition, self.offset),
            is_recreated,
            content,
        }
    }
}

fn text<'a>(headers: &'a [RecordHeader], name: &str) -> Option<&'a str> {
    let header = headers.iter().find(|header| header.key == name)?;
    std::str::from_utf8(header.value.as_deref()?).ok()
}

#[cfg(test)]
mod tests {
    use strom_records::{Batch, BatchBuilder, MAX_DECOMPRESSED_BYTES, NewRecord};

    use super::*;

    type TextHeader = (&'static str, &'static str);

    const ID: Uuid = Uuid::from_u128(1);
    const NEW_ID: Uuid = Uuid::from_u128(2);
    const OWN: &[TextHeader] = &[("trace", "t")];
    const KAFKA: &[TextHeader] = &[
        ("__dlq.errors.topic", "jobs"),
        ("__dlq.errors.partition", "3"),
        ("__dlq.errors.offset", "7"),
        ("__dlq.errors.group", "workers"),
    ];
    const WITH_ID: TextHeader = ("__dlq.strom.topic.id", "00000000-0000-0000-0000-000000000001");
    const COPIED: &[TextHeader] = &[WITH_ID, ("__dlq.strom.record", "copied")];
    const DISABLED: &[TextHeader] = &[WITH_ID, ("__dlq.strom.record", "disabled")];

    fn stored(timestamp: i64, value: Option<&str>, headers: &[TextHeader]) -> StoredRecord {
        let headers = headers
            .iter()
            .map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let headers: Vec<_> = headers.collect();
        let record = NewRecord {
            timestamp,
            key: None,
            value: value.map(str::as_bytes),
            headers: &headers,
        };
        let mut builder = BatchBuilder::new();
        builder.push(&record).unwrap();
        let batch = Batch::whole(builder.build().unwrap()).unwrap();
        StoredRecord {
            record: batch
                .records(MAX_DECOMPRESSED_BYTES)
                .unwrap()
                .next()
                .unwrap()
                .unwrap(),
            codec: Codec::None,
        }
    }

    /// A letter with the timestamp 100.
    fn letter(value: Option<&str>, headers: &[&[TextHeader]]) -> Letter {
        Letter::parse(stored(100, value, &headers.concat()), "workers")
            .unwrap()
            .unwrap()
    }

    fn content(value: Option<&str>, headers: &[TextHeader]) -> Result<RecordContent, Obstacle> {
        Ok(stored(0, value, headers).into())
    }

    #[test]
    fn an_offset_behind_the_end_belongs_to_an_earlier_topic() {
        assert_eq!(check_stored(4, &(5..7)), Err(Obstacle::RecordDeleted));
        assert_eq!(check_stored(5, &(5..7)), Ok(()));
        assert_eq!(check_stored(7, &(5..7)), Err(Obstacle::TopicRecreated));
    }

    #[test]
    fn only_valid_letters_of_the_group_are_parsed() {
        assert!(Letter::parse(stored(0, None, KAFKA), "others").is_none());
        assert!(Letter::parse(stored(0, Some("v"), OWN), "workers").is_none());
        for (index, wrong) in [(0, "a b"), (1, "-1"), (2, "seven")] {
            let mut headers = KAFKA.to_vec();
            headers[index].1 = wrong;
            let parsed = Letter::parse(stored(0, None, &headers), "workers").unwrap();
            assert_eq!(parsed.unwrap_err(), Obstacle::InvalidHeaders);
        }
    }

    #[test]
    fn a_copy_keeps_its_own_headers_even_if_they_are_those_of_a_dead_letter() {
        let own = [&[("__dlq.errors.topic", "other")][..], COPIED].concat();
        let letter = letter(Some("v"), &[own.as_slice(), KAFKA]);
        assert_eq!((&*letter.source.topic, letter.topic_id), ("jobs", None));
        let resolution = letter.resolve(ID, Err(Obstacle::RecordDeleted));
        assert_eq!(resolution.content, content(Some("v"), &own));
    }

    #[test]
    fn an_empty_copy_differs_from_a_missing_one() {
        assert!(!letter(None, &[KAFKA, COPIED]).needs_original(ID));
        assert!(letter(None, &[KAFKA, DISABLED]).needs_original(ID));
        let resolve = |added| letter(None, &[KAFKA, added]).resolve(ID, Err(Obstacle::RecordDeleted));
        assert_eq!(resolve(COPIED).content, content(None, &[]));
        assert_eq!(resolve(DISABLED).content, Err(Obstacle::RecordDeleted));
    }

    #[test]
    fn all_forms_of_a_letter_have_the_same_origin_and_content() {
        for letter in [
            letter(None, &[KAFKA]),
            letter(Some("v"), &[KAFKA]),
            letter(None, &[KAFKA, DISABLED]),
            letter(Some("v"), &[OWN, KAFKA, COPIED]),
        ] {
            let original = match letter.needs_original(ID) {
                true => Ok(stored(100, Some("v"), OWN)),
                false => Err(Obstacle::RecordDeleted),
            };
            let resolution = letter.resolve(ID, original);
            assert_eq!(resolution.origin, Origin(1, 3, 7));
            assert_eq!(resolution.content, content(Some("v"), OWN));
        }
    }

    #[test]
    fn a_copy_that_lands_on_its_own_offset_keeps_its_origin() {
        let origin = |original| letter(Some("v"), &[KAFKA]).resolve(NEW_ID, original).origin;
        assert_eq!(
            origin(Err(Obstacle::TopicRecreated)),
            origin(Ok(stored(101, Some("v"), &[])))
        );
    }

    #[test]
    fn a_record_of_a_newer_topic_is_never_sent() {
        for (letter, expected) in [
            (letter(None, &[KAFKA]), Err(Obstacle::TopicRecreated)),
            (letter(None, &[KAFKA, DISABLED]), Err(Obstacle::TopicRecreated)),
            (letter(Some("v"), &[KAFKA]), content(Some("v"), &[])),
            (letter(Some("v"), &[KAFKA, COPIED]), content(Some("v"), &[])),
        ] {
            let resolution = letter.resolve(NEW_ID, Ok(stored(101, Some("new"), &[])));
            assert_ne!(resolution.origin, Origin(2, 3, 7));
            assert_eq!(resolution.content, expected);
        }
    }
}
