//! Reads the backup of a cluster from an object store: its restore points, metadata, and the logs of partitions.
//!
//! Restoring brokers and `strom backup` use it. It never writes. `strom-backup` defines the objects.

mod backup;
mod completeness;
mod error;
mod footer;
mod location;
mod log_groups;
mod partition_log;
mod partition_logs;
mod piece_reader;
mod point_search;
mod record_reader;
#[cfg(test)]
mod tests;
mod timeline;

pub use backup::Backup;
pub use completeness::{
    TORN_TRANSACTIONS, may_be_torn, outdated_in_cluster, outdated_in_topic, topic_losses, torn_topics,
    unfinished_copies,
};
pub use error::BackupError;
pub use footer::{read_footer, refuse_other_segment};
pub use partition_log::PartitionLog;
pub use partition_logs::{PartitionLogs, read_index};
pub use piece_reader::StoredRecords;
pub use record_reader::RecordReader;
pub use timeline::{NoRestorePoint, Timeline};
