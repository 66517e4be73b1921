//! The names of a cluster's backup objects, relative to the URL of the object store.
//!
//! ```text
//! <cluster id>/restore/points/<time>-<previous until>-<index>
//! <cluster id>/restore/metadata/<index>
//! <cluster id>/restore/increments/<index>-<broker>-<uuid>
//! <cluster id>/restore/compacted/<index>-<broker>-<uuid>
//! <cluster id>/restore/pins/<index>-<uuid>
//! <cluster id>/restore/clock/<uuid>
//! <cluster id>/topics/<topic id>/<partition>/copies/<end offset>-<uuid>
//! ```
//!
//! Times have 15 digits, in milliseconds since the Unix epoch. `<previous until>` is 0 if there is no previous restore
//! point. `<index>` is the Raft index of the restore point, with 20 digits, as offsets have. So a listing alone shows to
//! which moments the cluster can be restored.

use std::ops::Range;
use std::time::Duration;

use strom_proto::v1;
use strom_remote_log::{OFFSET_DIGITS, PartitionFolder, parse_digits};
use strom_types::{BrokerId, MetadataOffset, Offset, WallMs};
use uuid::{Builder, Uuid, Version};

const TIME_DIGITS: usize = 15;
const TIME_MAX: i64 = 999_999_999_999_999;
/// Restore points are missing if more than this many intervals have passed without one.
const INTERVALS_MAX: i64 = 3;
const BROKER_DIGITS: usize = 10;
const COPY_INDEX_MASK: u64 = (1 << 56) - 1;

/// Identifies a restore point. The order is that of the cluster's history, also if its clocks were wrong.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RestorePointId {
    /// Raft index of the record. Everything before it is in the restore point.
    pub index: MetadataOffset,
    /// The time of the active controller.
    pub time: WallMs,
    /// Until this time, nothing had changed since the previous restore point. `None` if there is no previous one.
    pub previous_until: Option<WallMs>,
}

impl From<v1::StoredRestorePoint> for RestorePointId {
    fn from(id: v1::StoredRestorePoint) -> Self {
        RestorePointId {
            index: MetadataOffset(id.index),
            time: WallMs(id.time_ms),
            previous_until: (id.previous_until_ms > 0).then_some(WallMs(id.previous_until_ms)),
        }
    }
}

impl From<RestorePointId> for v1::StoredRestorePoint {
    fn from(id: RestorePointId) -> Self {
        v1::StoredRestorePoint {
            index: id.index.get(),
            time_ms: id.time.0,
            previous_until_ms: id.previous_until.map_or(0, |time| time.0),
        }
    }
}

impl RestorePointId {
    /// The time before this restore point for which none exists, because no object could be written or a broker was
    /// away. `None` if there is no gap: the previous one was taken shortly before, or nothing had changed since.
    /// `interval` is [`RestorePoint::interval`](crate::RestorePoint::interval).
    pub fn gap_before(&self, interval: Duration) -> Option<Range<WallMs>> {
        let from = self.previous_until?;
        let interval = i64::try_from(interval.as_millis()).unwrap_or(i64::MAX);
        let length = self.time.0.saturating_sub(from.0);
        (length > interval.saturating_mul(INTERVALS_MAX)).then_some(from..self.time)
    }
}

/// The object with the increments of one broker's partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct IncrementsId {
    /// The restore point that they were written for.
    pub index: MetadataOffset,
    pub broker: BrokerId,
    pub uuid: Uuid,
    /// Whether they belong to compacted partitions.
    pub compacted: bool,
}

/// The object with a copy of a compacted log. It begins with the first record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FullLogUploadId {
    /// Exclusive.
    pub end_offset: Offset,
    pub uuid: Uuid,
}

impl FullLogUploadId {
    /// The UUID has version 8, which is for custom formats. Its last seven bytes are the index of the restore point.
    pub fn new(end_offset: Offset, index: MetadataOffset, random: Uuid) -> Self {
        let (random, _) = random.as_u64_pair();
        let bytes = Uuid::from_u64_pair(random, index.get() & COPY_INDEX_MASK).into_bytes();
        FullLogUploadId {
            end_offset,
            uuid: Builder::from_custom_bytes(bytes).into_uuid(),
        }
    }

    /// The restore point at which the log ended there. `None` for the copies of feature level 8, whose UUIDs are random.
    pub fn index(&self) -> Option<MetadataOffset> {
        let (_, low) = self.uuid.as_u64_pair();
        (self.uuid.get_version() == Some(Version::Custom)).then_some(MetadataOffset(low & COPY_INDEX_MASK))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum BackupObjectId {
    RestorePoint(RestorePointId),
    /// The metadata at this index.
    Metadata(MetadataOffset),
    Increments(IncrementsId),
}

impl From<RestorePointId> for BackupObjectId {
    fn from(id: RestorePointId) -> Self {
        BackupObjectId::RestorePoint(id)
    }
}

impl From<IncrementsId> for BackupObjectId {
    fn from(id: IncrementsId) -> Self {
        BackupObjectId::Increments(id)
    }
}

/// The folder of a cluster's restore points.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupFolder(String);

impl BackupFolder {
    pub fn new(cluster_id: &str) -> Self {
        BackupFolder(format!("{cluster_id}/restore"))
    }

    /// Without a slash at the end.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn points(&self) -> String {
        format!("{}/points", self.0)
    }

    pub fn metadata(&self) -> String {
        format!("{}/metadata", self.0)
    }

    pub fn increments(&self, compacted: bool) -> String {
        let kind = if compacted { "compacted" } else { "increments" };
        format!("{}/{kind}", self.0)
    }

    /// Objects that are written only to read the store's clock from their modification times.
    pub fn clock(&self) -> String {
        format!("{}/clock", self.0)
    }

    pub fn pins(&self) -> String {
        format!("{}/pins", self.0)
    }

    /// An object with which another cluster keeps the restore point `index` from expiring.
    pub fn pin(&self, index: MetadataOffset, random: Uuid) -> String {
        format!("{}/{:020}-{random}", self.pins(), index.get())
    }

    /// The restore point of a pin. `None` for other objects.
    pub fn parse_pin(&self, name: &str) -> Option<MetadataOffset> {
        let (index, random) = name
            .strip_prefix(&self.pins())?
            .strip_prefix('/')?
            .split_once('-')?;
        Uuid::try_parse(random).ok()?;
        parse_digits(index, OFFSET_DIGITS).map(MetadataOffset)
    }

    pub fn name(&self, id: BackupObjectId) -> String {
        match id {
            BackupObjectId::RestorePoint(id) => {
                let previous_until = id.previous_until.unwrap_or(WallMs(0));
                let [time, previous_until] = [id.time, previous_until].map(|time| time.0.clamp(0, TIME_MAX));
                let index = id.index.get();
                format!("{}/{time:015}-{previous_until:015}-{index:020}", self.points())
            }
            BackupObjectId::Metadata(index) => format!("{}/{:020}", self.metadata(), index.get()),
            BackupObjectId::Increments(id) => {
                let folder = self.increments(id.compacted);
                format!(
                    "{folder}/{:020}-{:010}-{}",
                    id.index.get(),
                    id.broker.get(),
                    id.uuid
                )
            }
        }
    }

    /// Reads a name back. `None` for objects that Strom has not written, which must be left alone.
    pub fn parse(&self, name: &str) -> Option<BackupObjectId> {
        let (folder, name) = name.strip_prefix(&self.0)?.strip_prefix('/')?.split_once('/')?;
        let index = |text| parse_digits(text, OFFSET_DIGITS).map(MetadataOffset);
        match folder {
            "points" => {
                let mut fields = name.splitn(3, '-');
                let [time, previous_until] = [fields.next()?, fields.next()?];
                let previous_until = parse_digits(previous_until, TIME_DIGITS)?;
                Some(BackupObjectId::RestorePoint(RestorePointId {
                    index: index(fields.next()?)?,
                    time: WallMs(parse_digits(time, TIME_DIGITS)?),
                    previous_until: (previous_until > 0).then_some(WallMs(previous_until)),
                }))
            }
            "metadata" => index(name).map(BackupObjectId::Metadata),
            "increments" | "compacted" => {
                let mut fields = name.splitn(3, '-');
                Some(BackupObjectId::Increments(IncrementsId {
                    index: index(fields.next()?)?,
                    broker: BrokerId(parse_digits(fields.next()?, BROKER_DIGITS)?),
                    uuid: Uuid::try_parse(fields.next()?).ok()?,
                    compacted: folder == "compacted",
                }))
            }
            _ => None,
        }
    }
}

/// The folder of the copies of a compacted partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopyFolder(String);

impl CopyFolder {
    pub fn new(partition: &PartitionFolder) -> Self {
        CopyFolder(format!("{}/copies", partition.as_str()))
    }

    /// Without a slash at the end.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn name(&self, id: FullLogUploadId) -> String {
        format!("{}/{:020}-{}", self.0, id.end_offset, id.uuid)
    }

    /// Reads a name back. `None` for other objects.
    pub fn parse(&self, name: &str) -> Option<FullLogUploadId> {
        let (end_offset, uuid) = name.strip_prefix(&self.0)?.strip_prefix('/')?.split_once('-')?;
        Some(FullLogUploadId {
            end_offset: parse_digits(end_offset, OFFSET_DIGITS)?,
            uuid: Uuid::try_parse(uuid).ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{TopicId, TopicIdPartition};

    use super::*;

    fn increments(compacted: bool) -> IncrementsId {
        IncrementsId {
            index: MetadataOffset(1_234),
            broker: BrokerId(7),
            uuid: Uuid::from_u128(9),
            compacted,
        }
    }

    #[test]
    fn names_read_back() {
        let folder = BackupFolder::new("5L6g3nShT-eMCtK--X86sw");
        let point = RestorePointId {
            index: MetadataOffset(u64::MAX),
            time: WallMs(1_797_861_790_000),
            previous_until: Some(WallMs(1_797_861_780_000)),
        };
        let first = RestorePointId {
            previous_until: None,
            ..point
        };
        let objects = [
            BackupObjectId::from(point),
            BackupObjectId::Metadata(MetadataOffset(12)),
            increments(false).into(),
            increments(true).into(),
            first.into(),
        ];
        for id in objects {
            assert_eq!(folder.parse(&folder.name(id)), Some(id));
        }
        assert_eq!(
            folder.name(objects[0]),
            "5L6g3nShT-eMCtK--X86sw/restore/points/001797861790000-001797861780000-18446744073709551615"
        );
        assert_eq!(
            folder.name(objects[3]),
            "5L6g3nShT-eMCtK--X86sw/restore/compacted/\
             00000000000000001234-0000000007-00000000-0000-0000-0000-000000000009"
        );
    }

    #[test]
    fn a_pin_names_its_restore_point() {
        let folder = BackupFolder::new("c");
        let name = folder.pin(MetadataOffset(12), Uuid::max());
        assert_eq!(
            (folder.parse_pin(&name), folder.parse(&name)),
            (Some(MetadataOffset(12)), None)
        );
        assert_eq!(folder.parse_pin(&format!("{name}.bak")), None);
    }

    #[test]
    fn copies_are_beside_the_segments() {
        let partition = TopicIdPartition::new(TopicId(Uuid::from_u128(7)), 12);
        let folder = PartitionFolder::new("c", partition);
        let copy = FullLogUploadId::new(500, MetadataOffset(1 << 40), Uuid::max());
        assert_eq!(copy.index(), Some(MetadataOffset(1 << 40)));
        let uuid = Builder::from_random_bytes([8; 16]).into_uuid();
        assert_eq!(FullLogUploadId { uuid, ..copy }.index(), None);
        let copies = CopyFolder::new(&folder);
        let name = copies.name(copy);
        assert_eq!(copies.parse(&name), Some(copy));
        assert_eq!(folder.parse(&name), None);
        assert_eq!(copies.parse(&format!("{}/5-1", copies.as_str())), None);
    }

    #[test]
    fn other_names_are_not_ours() {
        let folder = BackupFolder::new("c");
        for name in [
            "c/restore",
            "c/restore/",
            "c/restore/points",
            "c/restore/points/1-2",
            "c/restore/points/001797861790000",
            "c/restore/points/001797861790000-00000000000000001234",
            "c/restore/metadata/12",
            "c/restore/increments/00000000000000001234-0000000007",
            "c/restore/other/00000000000000001234",
            "c2/restore/metadata/00000000000000001234",
        ] {
            assert_eq!(folder.parse(name), None, "{name}");
        }
    }

    #[test]
    fn an_idle_cluster_has_no_gap() {
        let mut id = RestorePointId {
            index: MetadataOffset(1),
            time: WallMs(100_000),
            previous_until: Some(WallMs(70_000)),
        };
        let interval = Duration::from_secs(10);
        assert_eq!(id.gap_before(interval), None);
        id.previous_until = Some(WallMs(69_999));
        assert_eq!(id.gap_before(interval), Some(WallMs(69_999)..WallMs(100_000)));
        id.previous_until = None;
        assert_eq!(id.gap_before(interval), None);
    }

    #[test]
    fn a_wrong_clock_does_not_spoil_names() {
        let folder = BackupFolder::new("c");
        for time in [i64::MIN, -1, i64::MAX] {
            let id = RestorePointId {
                index: MetadataOffset(1),
                time: WallMs(time),
                previous_until: Some(WallMs(time)),
            };
            assert!(folder.parse(&folder.name(id.into())).is_some());
        }
    }
}
