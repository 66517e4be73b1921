//! A broker's part in backups: it uploads restore points, and restores partitions from them or from the trash.
//! See `OVERVIEW.md`.

mod backup;
mod newest_points;
mod restore;

pub use backup::{Backup, BackupStore, DeletableEnd};
pub use newest_points::newest_points;
pub use restore::{BackupTopics, Restores, live_log};
