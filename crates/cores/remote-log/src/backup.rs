//! The objects of backups, and how a partition's log at a restore point is put together from them. See `OVERVIEW.md`.

mod assembly;
mod composition;
mod expiration;
mod increments;
mod metadata_copy;
mod names;
mod progress;
mod restore_point;
mod tombstones;

pub use assembly::{
    AssembledLog, LogPiece, MissingRecords, PieceObject, SegmentEnd, StoredSection, assemble,
    assemble_existing, reusable_segments,
};
pub use composition::{CompositionError, ReportedPartition, RestorePointHead, decode_report, encode_report};
pub use expiration::{NeededObjects, is_expired};
pub use increments::{INDEX_TAIL_BYTES, IncrementSection, IncrementsIndex};
pub use metadata_copy::MetadataCopy;
pub use names::{BackupFolder, BackupObjectId, FullLogUploadId, IncrementsId, RestorePointId};
pub use progress::{
    FinishedCopy, LogAtPoint, PartitionPlan, PartitionProgress, UploadedRecords, plan_compacted,
    plan_partition,
};
pub use restore_point::{FullLogUpload, KeptIncrements, PartitionEnd, RestorePoint};
pub use tombstones::TombstoneTimes;
