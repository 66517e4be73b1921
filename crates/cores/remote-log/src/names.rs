//! The names of a partition's objects, relative to the URL of the object store.
//!
//! ```text
//! <cluster id>/topics/<topic id>/<partition>/segments/<base offset>-<leader epoch>-<uuid>
//! <cluster id>/topics/<topic id>/<partition>/manifests/<leader epoch>-<sequence>
//! ```
//!
//! Offsets have 20 digits, as in the names of Kafka's segments, epochs and sequences 10. So names have the same order as
//! numbers.

use strom_types::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use uuid::Uuid;

const SEGMENTS: &str = "/segments/";
const MANIFESTS: &str = "/manifests";
/// The digits of an offset in the name of an object.
pub const OFFSET_DIGITS: usize = 20;
const EPOCH_DIGITS: usize = 10;

/// The object of a segment. No two uploads have the same id, so no object is ever overwritten.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SegmentId {
    pub base_offset: Offset,
    /// The leader that uploaded the segment.
    pub leader_epoch: LeaderEpoch,
    pub uuid: Uuid,
}

/// The object of a manifest. The newest manifest has the highest id, because a leader epoch has one leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ManifestId {
    pub leader_epoch: LeaderEpoch,
    /// Counts the manifests of this leader.
    pub sequence: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ObjectId {
    Segment(SegmentId),
    Manifest(ManifestId),
}

impl From<SegmentId> for ObjectId {
    fn from(id: SegmentId) -> Self {
        ObjectId::Segment(id)
    }
}

impl From<ManifestId> for ObjectId {
    fn from(id: ManifestId) -> Self {
        ObjectId::Manifest(id)
    }
}

/// The folder of all partitions of a topic, without a slash at the end.
pub fn topic_folder(cluster_id: &str, topic_id: TopicId) -> String {
    format!("{cluster_id}/topics/{topic_id}")
}

/// The folder of a partition's objects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionFolder(String);

impl PartitionFolder {
    pub fn new(cluster_id: &str, partition: TopicIdPartition) -> Self {
        let topic = topic_folder(cluster_id, partition.topic_id);
        PartitionFolder(format!("{topic}/{}", partition.partition))
    }

    /// Without a slash at the end.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The folder of the partition's manifests.
    pub fn manifests(&self) -> String {
        format!("{}{MANIFESTS}", self.0)
    }

    pub fn name(&self, id: ObjectId) -> String {
        let folder = &self.0;
        match id {
            ObjectId::Segment(SegmentId {
                base_offset,
                leader_epoch,
                uuid,
            }) => format!("{folder}{SEGMENTS}{base_offset:020}-{leader_epoch:010}-{uuid}"),
            ObjectId::Manifest(ManifestId {
                leader_epoch,
                sequence,
            }) => format!("{folder}{MANIFESTS}/{leader_epoch:010}-{sequence:010}"),
        }
    }

    /// Reads a name back. `None` for objects that Strom has not written, which must be left alone.
    pub fn parse(&self, name: &str) -> Option<ObjectId> {
        let name = name.strip_prefix(&self.0)?;
        if let Some(manifest) = name.strip_prefix(MANIFESTS) {
            let (epoch, sequence) = manifest.strip_prefix('/')?.split_once('-')?;
            return Some(ObjectId::Manifest(ManifestId {
                leader_epoch: LeaderEpoch(parse_digits(epoch, EPOCH_DIGITS)?),
                sequence: parse_digits(sequence, EPOCH_DIGITS)?,
            }));
        }
        let mut fields = name.strip_prefix(SEGMENTS)?.splitn(3, '-');
        Some(ObjectId::Segment(SegmentId {
            base_offset: parse_digits(fields.next()?, OFFSET_DIGITS)?,
            leader_epoch: LeaderEpoch(parse_digits(fields.next()?, EPOCH_DIGITS)?),
            uuid: Uuid::try_parse(fields.next()?).ok()?,
        }))
    }
}

/// Reads a number with exactly this many digits.
pub fn parse_digits<T: std::str::FromStr>(text: &str, digits: usize) -> Option<T> {
    let is_number = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder() -> PartitionFolder {
        PartitionFolder::new(
            "5L6g3nShT-eMCtK--X86sw",
            TopicIdPartition::new(TopicId(Uuid::from_u128(7)), 12),
        )
    }

    #[test]
    fn names_read_back() {
        let folder = folder();
        let objects = [
            ObjectId::Segment(SegmentId {
                base_offset: 1_000,
                leader_epoch: LeaderEpoch(5),
                uuid: Uuid::from_u128(9),
            }),
            ObjectId::Segment(SegmentId {
                base_offset: Offset::MAX,
                leader_epoch: LeaderEpoch(i32::MAX),
                uuid: Uuid::from_u128(u128::MAX),
            }),
            ObjectId::Manifest(ManifestId {
                leader_epoch: LeaderEpoch(5),
                sequence: u32::MAX,
            }),
        ];
        for id in objects {
            assert_eq!(folder.parse(&folder.name(id)), Some(id));
        }
        assert_eq!(
            folder.name(objects[0]),
            "5L6g3nShT-eMCtK--X86sw/topics/00000000-0000-0000-0000-000000000007/12/segments/\
             00000000000000001000-0000000005-00000000-0000-0000-0000-000000000009"
        );
        assert_eq!(
            folder.name(objects[2]),
            format!("{}/0000000005-4294967295", folder.manifests())
        );
    }

    #[test]
    fn names_and_ids_have_the_same_order() {
        let id = |leader_epoch, sequence| {
            ObjectId::Manifest(ManifestId {
                leader_epoch: LeaderEpoch(leader_epoch),
                sequence,
            })
        };
        let ids = [id(0, 9), id(0, 10), id(9, 0), id(10, 1), id(i32::MAX, 0)];
        assert!(ids.is_sorted());
        assert!(ids.map(|id| folder().name(id)).is_sorted());
    }

    #[test]
    fn other_names_are_not_ours() {
        let folder = folder();
        for name in [
            "",
            "segments",
            "other/0000000005-0000000001",
            "manifests/5-1",
            "manifests/0000000005",
            "manifests/0000000005-0000000001x",
            "manifests/+000000005-0000000001",
            "manifests/9999999999-0000000001",
            "segments/00000000000000001000-0000000005",
            "segments/00000000000000001000-0000000005-x",
            "segments/99999999999999999999-0000000005-00000000-0000-0000-0000-000000000009",
        ] {
            assert_eq!(
                folder.parse(&format!("{}/{name}", folder.as_str())),
                None,
                "{name}"
            );
        }
        assert_eq!(folder.parse("manifests/0000000005-0000000001"), None);
    }
}
