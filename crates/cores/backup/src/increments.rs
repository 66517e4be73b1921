//! Objects with records of several partitions: increments, and the copies of compacted logs.
//!
//! ```text
//! record batches of each section | IncrementsIndex | length of the index (8 bytes, big-endian)
//! ```

use std::ops::Range;

use bytes::{BufMut, Bytes};
use strom_proto::convert::{topic_id_bytes, topic_id_partition};
use strom_proto::v1;
use strom_remote_log::{Format, FormatError, epochs};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

const INCREMENTS_INDEX: Format = Format {
    name: "index of increments",
    magic: *b"SRIX",
    bytes_max: 64 << 20,
};

/// Read this many bytes at the end of an object first. They usually contain the whole index.
pub const INDEX_TAIL_BYTES: u64 = 64 << 10;

const LENGTH_BYTES: u64 = 8;

/// Consecutive records of one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IncrementSection {
    pub partition: TopicIdPartition,
    /// The first batch may begin earlier.
    pub base_offset: Offset,
    /// Exclusive. No batch ends later.
    pub end_offset: Offset,
    /// Bytes of the object.
    pub position: u64,
    pub length: u64,
    /// Where the leader epochs begin. The first one may begin before the section.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
}

impl IncrementSection {
    /// `history` are the leader epochs of the log, and `bytes` those of the object.
    pub fn new(
        partition: TopicIdPartition,
        offsets: Range<Offset>,
        bytes: Range<u64>,
        history: &[(LeaderEpoch, Offset)],
    ) -> Self {
        IncrementSection {
            partition,
            base_offset: offsets.start,
            end_offset: offsets.end,
            position: bytes.start,
            length: bytes.end.saturating_sub(bytes.start),
            leader_epochs: epochs::covering(history, &offsets),
        }
    }

    /// Whether it has none of these offsets.
    pub fn is_outside(&self, ranges: &[Range<Offset>]) -> bool {
        ranges
            .iter()
            .all(|range| range.end <= self.base_offset || self.end_offset <= range.start)
    }
}

/// What an object contains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct IncrementsIndex {
    pub sections: Vec<IncrementSection>,
}

impl IncrementsIndex {
    /// The end of the object, after the records.
    pub fn encode(&self) -> Bytes {
        let mut topic_ids: Vec<Bytes> = Vec::new();
        let mut last = None;
        let sections = self.sections.iter().map(|section| {
            let key = section.partition;
            if last.replace(key.topic_id) != Some(key.topic_id) {
                topic_ids.push(topic_id_bytes(key.topic_id));
            }
            v1::IncrementSection {
                topic: u32::try_from(topic_ids.len() - 1).unwrap_or(u32::MAX),
                partition: key.partition,
                base_offset: section.base_offset,
                end_offset: section.end_offset,
                position: section.position,
                length: section.length,
                leader_epochs: epochs::to_proto(&section.leader_epochs),
            }
        });
        let sections = sections.collect();
        let mut bytes = INCREMENTS_INDEX.encode(&v1::IncrementsIndex { topic_ids, sections });
        bytes.put_u64(bytes.len() as u64);
        bytes.into()
    }

    /// Where the index is in an object of `object_bytes`. `tail` is the object's end, of any length.
    pub fn locate(object_bytes: u64, tail: &[u8]) -> Result<Range<u64>, FormatError> {
        let length = tail.last_chunk().map(|length| u64::from_be_bytes(*length));
        let end = object_bytes.checked_sub(LENGTH_BYTES);
        let start = end.zip(length).and_then(|(end, length)| end.checked_sub(length));
        match (start, end, length) {
            (Some(start), Some(end), Some(length)) if length <= INCREMENTS_INDEX.bytes_max => Ok(start..end),
            _ => Err(FormatError::Damaged("the length of the index is wrong")),
        }
    }

    /// Reads the bytes that [`locate`](Self::locate) has returned.
    pub fn decode(bytes: &Bytes) -> Result<IncrementsIndex, FormatError> {
        let message: v1::IncrementsIndex = INCREMENTS_INDEX.decode(bytes)?;
        let section = |section: &v1::IncrementSection| {
            let topic = usize::try_from(section.topic).ok();
            let topic = topic.and_then(|topic| message.topic_ids.get(topic))?;
            let is_valid = section.base_offset >= 0
                && section.end_offset > section.base_offset
                && section.position.checked_add(section.length).is_some();
            is_valid.then_some(())?;
            Some(IncrementSection {
                partition: topic_id_partition(topic, section.partition).ok()?,
                base_offset: section.base_offset,
                end_offset: section.end_offset,
                position: section.position,
                length: section.length,
                leader_epochs: epochs::from_proto(&section.leader_epochs)?,
            })
        };
        let sections: Option<Vec<_>> = message.sections.iter().map(section).collect();
        let sections = sections.ok_or(FormatError::Damaged("a section is invalid"))?;
        Ok(IncrementsIndex { sections })
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;
    use uuid::Uuid;

    use super::*;

    fn section(topic: u128, base_offset: Offset, position: u64) -> IncrementSection {
        IncrementSection {
            partition: TopicIdPartition::new(TopicId(Uuid::from_u128(topic)), 3),
            base_offset,
            end_offset: base_offset + 10,
            position,
            length: 100,
            leader_epochs: vec![(LeaderEpoch(1), 0), (LeaderEpoch(4), base_offset + 5)],
        }
    }

    /// Reads the index of an object as a client of the object store does.
    fn read_back(object: &[u8], tail_bytes: usize) -> Result<IncrementsIndex, FormatError> {
        let tail = &object[object.len().saturating_sub(tail_bytes)..];
        let range = IncrementsIndex::locate(object.len() as u64, tail)?;
        let range = usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap();
        IncrementsIndex::decode(&Bytes::copy_from_slice(&object[range]))
    }

    #[test]
    fn an_index_is_found_at_the_end_of_its_object() {
        let index = IncrementsIndex {
            sections: vec![section(1, 7, 0), section(1, 90, 100), section(2, 7, 200)],
        };
        let object = [&[9; 300][..], &index.encode()].concat();
        for tail_bytes in [8, 100, 1_000] {
            assert_eq!(read_back(&object, tail_bytes), Ok(index.clone()));
        }
        let empty = IncrementsIndex::default();
        assert_eq!(read_back(&empty.encode(), 8), Ok(empty));
    }

    #[test]
    fn damage_is_found() {
        let index = IncrementsIndex {
            sections: vec![section(1, 7, 0)],
        };
        let object = index.encode();
        for at in 0..object.len() {
            let mut damaged = object.to_vec();
            damaged[at] ^= 0x10;
            assert!(read_back(&damaged, 8).is_err(), "byte {at}");
            assert!(read_back(&object[..at], 8).is_err(), "{at} bytes");
        }
        let contradiction = IncrementsIndex {
            sections: vec![IncrementSection {
                end_offset: 7,
                ..section(1, 7, 0)
            }],
        };
        assert!(read_back(&contradiction.encode(), 8).is_err());
    }
}
