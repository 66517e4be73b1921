//! The broker's background tasks: metadata, partition events, ticks, checkpoints, retention, compaction, scrubbing,
//! moves between log directories, load reports, the progress of groups, and health.

mod alter_log_dirs;
mod compaction;
mod follower_lags;
mod group_progress;
mod health;
mod load_reports;
mod metadata;
mod partition_events;
mod producer_memory;
mod retention;
mod scrub;
mod status_reports;
mod store_identity;
mod stored_positions;
mod upkeep;

pub(crate) use alter_log_dirs::alter_log_dirs;
pub(crate) use compaction::{Cleaner, compact};
pub(crate) use group_progress::GroupSampler;
pub(crate) use health::report_health;
pub(crate) use load_reports::report_load;
pub(crate) use metadata::apply_metadata;
pub(crate) use partition_events::{run_coordinators, sort_partition_events};
#[cfg(test)]
pub(crate) use retention::check as check_retention;
pub(crate) use retention::delete_old_records;
pub(crate) use scrub::scrub;
pub(crate) use status_reports::report_status;
pub(crate) use store_identity::{access_during_recovery, verify_store};
pub(crate) use stored_positions::StoredPositions;
pub(crate) use upkeep::{checkpoint, checkpoint_now, tick};
