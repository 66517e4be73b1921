//! The outputs of [`RemoteLog::step`](crate::RemoteLog::step).

use std::sync::Arc;

use strom_types::{LeaderEpoch, Offset, TopicIdPartition, WallMs};
use thiserror::Error;

use crate::manifest::Manifest;
use crate::names::{ManifestId, ObjectId};
use crate::segment::Upload;

/// The order in which effects are carried out does not matter. Each request to the object store (all but the last two
/// effects) gets exactly one answer, and there is at most one request of each kind in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// List the manifests, and read the one with the highest id, or that of the witness if it is higher. If a
    /// later one than that is unreadable, read that of the witness. Report
    /// [`Event::ManifestRead`](crate::Event::ManifestRead) or
    /// [`Event::ManifestUnreadable`](crate::Event::ManifestUnreadable).
    ReadManifest,
    /// Upload the records with a [`SegmentIndexer`](crate::SegmentIndexer), and report its result with
    /// [`Event::Uploaded`](crate::Event::Uploaded).
    Upload(Upload),
    /// Write the manifest to the object `Manifest::id`, and report
    /// [`Event::ManifestWritten`](crate::Event::ManifestWritten). The request fails unless the
    /// [`newest_objects`](crate::RemoteLog::newest_objects) exist before the write, and the last of them after it.
    WriteManifest(Arc<Manifest>),
    /// List all objects of the partition, and report them in one or more [`Event::Listed`](crate::Event::Listed).
    List,
    /// Delete up to 1,000 objects, and report [`Event::Deleted`](crate::Event::Deleted). Some may not exist.
    Delete(Vec<ObjectId>),

    /// Every later leader will find this range. So local records may be deleted up to
    /// [`RemoteLog::local_deletion_end`](crate::RemoteLog::local_deletion_end), and calls of DeleteRecords up to its log
    /// start are complete.
    RangeStored(StoredRange),
    /// Log and count the alarm.
    Raise(Alarm),
}

/// What a written manifest says about the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredRange {
    /// Records below it are deleted.
    pub log_start: Offset,
    /// Records below it are in the object store or deleted.
    pub remote_end: Offset,
    pub has_segments: bool,
}

/// What an operator must know about.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Alarm {
    #[error(
        "the newest manifest has the leader epoch {found}, newer than this leader's epoch {own}. The metadata of the \
         cluster may have been restored from an old state"
    )]
    NewerLeader { found: LeaderEpoch, own: LeaderEpoch },
    #[error("the manifest belongs to partition {found}")]
    OtherPartition { found: TopicIdPartition },
    #[error(
        "after an unclean leader election, the log has other records from offset {from} on than the object store, or \
         none. Those in the object store up to {to} are removed"
    )]
    Diverged { from: Offset, to: Offset },
    #[error(
        "the records with offsets from {from} to {to} are neither on this broker's disk nor in the object store, so \
         clients cannot read older ones"
    )]
    Gap { from: Offset, to: Offset },
    #[error("the metadata records this manifest, but the object store has shown only older ones")]
    HiddenManifest { manifest: ManifestId },
    #[error(
        "the manifest is damaged or missing, and the segments in the object store lack some of its records. Bring \
         the objects back. If they are lost for good, set strom.remote.lost.before.ms for the cluster to the current \
         time, which must be after {}. A tiered log then begins after its last gap, and restore points may lack records",
        .written_at.0
    )]
    MissingSegments {
        manifest: ManifestId,
        written_at: WallMs,
    },
    #[error(
        "the manifest is damaged, so it is unknown which records below offset {end} are deleted. Bring it back. To \
         rebuild it instead, although deleted records may return, set strom.remote.lost.before.ms for the cluster to the \
         current time"
    )]
    UnknownLogStart { manifest: ManifestId, end: Offset },
    #[error("the manifest is damaged or missing, and was rebuilt from the segments")]
    Rebuilt { manifest: ManifestId },
    #[error(
        "the object store has lost objects, and may have been rolled back. The manifest is written again. Segments to \
         upload again: {segments}"
    )]
    LostObjects { segments: usize },
    #[error(
        "the object store has lost segments between the offsets {from} and {to}, which this broker's disk cannot \
         replace. Bring the objects back. If they are lost for good, set strom.remote.lost.before.ms for the cluster to \
         the current time, which must be after {}. A tiered log then begins after its last gap, and restore points may \
         lack records",
        .written_at.0
    )]
    LostSegments {
        from: Offset,
        to: Offset,
        written_at: WallMs,
    },
    #[error(
        "the topic was tiered, but the metadata has lost that setting. Its objects stay as they are. Set \
         remote.storage.enable=true to read their records again"
    )]
    TieringLost,
}

impl Alarm {
    /// The manifest that the message is about.
    pub fn manifest(&self) -> Option<ManifestId> {
        match self {
            Alarm::HiddenManifest { manifest }
            | Alarm::MissingSegments { manifest, .. }
            | Alarm::UnknownLogStart { manifest, .. }
            | Alarm::Rebuilt { manifest } => Some(*manifest),
            _ => None,
        }
    }
}
