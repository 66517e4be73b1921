//! The integration tests of logs and their directories.
//! They share one binary, because each binary takes time to build.

#![allow(clippy::disallowed_methods, reason = "tests damage files")]
#![allow(clippy::unwrap_used)]

mod active_index;
mod basics;
mod compaction;
mod compaction_model;
mod copied;
mod crash;
mod dirs;
mod disk_reserve;
mod faults;
mod file_handles;
mod gaps;
mod handover;
mod inspect;
mod lookups;
mod missing_logs;
mod missing_records;
mod model;
mod mutations;
mod policies;
mod producer_snapshots;
mod removal;
mod repair;
mod replica;
mod retention;
mod scrub;
mod skip_damage;
mod slow_disk;
mod support;
mod threads;
mod tiered;
mod topic_settings;
mod transactions;
mod trash;
mod wal;
mod wal_full_disk;
mod wal_release;
