//! A broker's part in backups: it uploads restore points, and restores partitions from them. See `OVERVIEW.md`.

mod backup;
mod restore;

pub use backup::{Backup, BackupStore};
pub use restore::{BackupTopics, Restores};
