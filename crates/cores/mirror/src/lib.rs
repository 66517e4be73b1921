//! The decisions of a mirror for one partition: copying it from another cluster, forwarding writes to that cluster, and
//! copying records back. It is pure: the caller sends the requests and reports the replies. See `OVERVIEW.md`.

mod copy;
mod groups;
mod identity;
mod rules;
mod source_sequences;
mod write_queue;

pub use copy::{
    CopyPosition, ForwardOutcome, ForwardedWrite, LATE_WRITE_MAX, MirrorCopy, MirrorEffect, MirrorFailure,
    MirrorGoal, MirrorStatus, MirrorWait, ReverseCopy, ReverseEnd, ReverseReply, ReverseRequest,
    SourceExtent, SourceLeader, SourceRecords, WriteRoute,
};
pub use groups::{
    GroupAtSource, GroupFacts, GroupHere, GroupMode, GroupScope, GroupStep, GroupTopics, GroupTracker,
    GroupWait, OffsetCopy, PartitionEnd, SourceSilence, TopicRole,
};
pub use identity::BatchIdentity;
pub use rules::Rules as MirrorRules;
pub use source_sequences::SourceSequences;
pub use write_queue::WriteQueue;
