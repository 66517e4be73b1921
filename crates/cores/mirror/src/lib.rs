//! The decisions of a mirror for one partition: copying it from another cluster, forwarding writes to that cluster, and
//! copying records back. It is pure: the caller sends the requests and reports the replies. See `OVERVIEW.md`.

mod copy;
mod groups;
mod identity;
mod late_records;
mod partition;
mod recopy;
mod reverse_pipeline;
mod rules;
mod source_checks;
mod source_write;
mod write_gate;
mod write_queue;

pub use copy::{
    CopyPosition, FetchLane, ForwardedWrite, MirrorCopy, MirrorEffect, MirrorFailure, MirrorGoal,
    MirrorStatus, MirrorWait, PROBE_BYTES, ReverseCopy, ReverseEnd, ReverseReply, ReverseRequest,
    SourceExtent, SourceLeader, SourceOffsets, SourceRecords, TombstoneRetention, WriteRoute,
};
pub use groups::{
    CopyDependency, CopyProgress, DeliveredRange, GroupAtSource, GroupAtTarget, GroupFacts, GroupMode,
    GroupScope, GroupStep, GroupTopics, GroupTracker, GroupWait, GroupWriter, OffsetCopy, PartitionRole,
    ShareStart, SourceCommit, SourceEnds, TopicRole,
};
pub use identity::BatchIdentity;
pub use late_records::{AnnouncedBatch, LateCheckpoint, LateObstacle, LatePolicy, LocalWrites, SourceWriter};
pub use partition::{MirroredPartition, PartitionGoal};
pub use recopy::RecopyRule;
pub use reverse_pipeline::{ReversePipeline, ReverseStep, SourceHistory};
pub use rules::Rules as MirrorRules;
pub use source_checks::SourceChecks;
pub use source_write::{SourceWriteError, TRY_AGAIN};
pub use write_gate::{MirrorRole, WriteAdmission, WriteGate};
pub use write_queue::{ForwardId, WriteHeader};
