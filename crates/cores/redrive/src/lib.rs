//! Decides how the dead letters of a share group are sent back to their original topics, each record once.
//!
//! A [`Run`] proceeds in steps. Each [`Step`] writes its records and a checkpoint in one transaction. All runs of a group
//! have the same transactional id, so a new run fences the previous one before it reads the checkpoints.
//!
//! That is not enough for groups with `share.isolation.level=read_uncommitted`, the default: they also get the records
//! of an aborted transaction. So a step first commits what it is going to write. If it is interrupted, the next run
//! looks for the records that have arrived, and does not send them again.
//!
//! Only a broker knows whether a topic accepts a record. A refused batch is split until the record is found.
//!
//! `crates/tools/operations/src/redrive.rs` reads the topics and commits the transactions.

mod group;
mod letter;
mod outbox;
mod progress;
mod report;
mod run;
mod step;
mod topic_ids;

pub use group::{GroupPosition, ReceivingGroup};
pub use letter::{Letter, Obstacle, Origin, StoredRecord, check_stored};
pub use outbox::OriginalTopic;
pub use progress::{Checkpoint, LetterPositions, PendingWrite, RedriveProgress};
pub use report::{LetterOffset, RedriveReport, TopicReport, UnsendableLetters};
pub use run::{RedriveOptions, Run};
pub use step::Step;
pub use topic_ids::TopicIds;
