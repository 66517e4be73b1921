//! Decisions about the trash: what stays in it, and which records a restore reads.
//!
//! Deleted records become [entries](TrashEntry) in the trash of their log directory. [`eviction`] and [`purges`] decide
//! when they leave it. Each broker joins its entries to [`copies`] that it can restore. A gateway groups the copies of all
//! brokers into [`deletions`], and chooses a source for each partition.

pub mod copies;
pub mod deletions;
mod entry;
pub mod eviction;
pub mod purges;

pub use entry::{EntryId, Reason, TrashEntry};
