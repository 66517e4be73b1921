//! Backups: their objects, what brokers upload for a restore point, how a log is put together from it, and what the cleanup
//! deletes. See `OVERVIEW.md`.

mod assembly;
mod composition;
mod earlier_intervals;
mod expiration;
mod held_log;
mod incomplete_times;
mod increments;
mod log_copies;
mod metadata_copy;
mod names;
mod needs;
mod participant;
mod planner;
mod progress;
mod removal;
mod report;
mod restore_point;
mod tombstones;

#[cfg(test)]
mod model_tests;

pub use assembly::{
    AssembledLog, LogPiece, MissingRecords, PieceObject, SegmentEnd, StoredSection, assemble,
    assemble_existing, reusable_segments,
};
pub use composition::{CompositionError, RestorePointHead};
pub use earlier_intervals::EarlierIntervals;
pub use expiration::{ExpiredPoints, Expiry, ExpiryTerms, NeededObjects, PIN_INTERVAL};
pub use held_log::{HeldLog, LogDetails, LogKind};
pub use incomplete_times::IncompleteTimes;
pub use increments::{INDEX_TAIL_BYTES, IncrementSection, IncrementsIndex};
pub use log_copies::CopyJob;
pub use metadata_copy::MetadataCopy;
pub use names::{BackupFolder, BackupObjectId, CopyFolder, FullLogUploadId, IncrementsId, RestorePointId};
pub use needs::{BackupNeeds, BackupUse, FrozenBackup};
pub use participant::{Participant, PreviousPoint};
pub use planner::{Backlog, BackupLimits, Increment, PlannedObject, PlannedPart, Planner};
pub use removal::{RemovalRefusal, RemovalScope, RemovalWitness};
pub use report::{CollectedParts, PartReport, ReportedPartition};
pub use restore_point::{FullLogUpload, KeptIncrements, PartitionEnd, RestorePoint, SinceCopy};
pub use tombstones::TombstoneTimes;
