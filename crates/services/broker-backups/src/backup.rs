//! Backups. The active controller stops the high watermarks of all brokers for a moment, which is a restore point. Then
//! each leader uploads the records that are not in the object store yet, and one broker writes where all logs end.
//! `strom-backup` has the formats and makes the decisions.

mod backoff;
mod cleanup;
mod controller_stream;
mod copies;
mod error;
mod first_point;
mod frozen;
mod held_partition;
mod hold;
mod increments;
mod part;
mod pins;
mod record_deletions;
mod replaced_increments;
mod retention;
mod rollback;
mod topic_deletions;
mod unreadable_partitions;
mod verification;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_backup::{
    BackupFolder, BackupLimits, BackupUse, CollectedParts, Participant, RestorePoint, TombstoneTimes,
};
use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::Images;
use strom_broker_core::remote_log::RemoteStorage;
use strom_grpc_client::Peers;
use strom_locks::Mutex;
use strom_metadata::LedPartitions;
use strom_types::{Offset, TopicIdPartition};
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;

use cleanup::CleanupState;
use error::BackupError;
use first_point::FolderCheck;
use hold::HeldPartitions;
use rollback::RollbackCheck;
use topic_deletions::DeletionChecks;
use unreadable_partitions::UnreadablePartitions;

pub use record_deletions::DeletableEnd;

/// Compacted logs that are copied at the same time.
const COPIES_MAX: usize = 2;

/// This broker's part in backups. Cheap to clone.
#[derive(Clone)]
pub struct Backup {
    inner: Arc<Inner>,
}

struct Inner {
    broker: Broker,
    images: Images,
    peers: Peers,
    /// `None` without `strom.object.store.url`.
    store: Option<BackupStore>,
    state: Mutex<State>,
    /// As of the last hold or preparation.
    led: Mutex<LedPartitions>,
    part_collected: Notify,
    copies: Semaphore,
    /// Locked while a cleanup runs.
    cleanup: Arc<tokio::sync::Mutex<CleanupState>>,
    /// Locked while a check runs.
    deletion_check: Arc<tokio::sync::Mutex<()>>,
}

/// The object store, and the runtime for requests to it.
pub struct BackupStore {
    pub storage: Arc<RemoteStorage>,
    pub runtime: Handle,
}

struct State {
    participant: Participant,
    /// The partitions while the high watermarks stand still.
    held: Option<HeldPartitions>,
    /// The upload for the last restore point.
    upload: Option<AbortHandle>,
    unreadable: UnreadablePartitions,
    parts: CollectedParts,
    /// The first records that the last check could not read. Each leader gets its own in the reply to its next part.
    damaged: BTreeMap<TopicIdPartition, Offset>,
    /// The last restore point that this broker has written or read.
    last: Option<Arc<RestorePoint>>,
    folder: FolderCheck,
    rollback: RollbackCheck,
    deletion_checks: DeletionChecks,
}

impl Backup {
    /// The connections to other brokers.
    pub fn peers(&self) -> &Peers {
        &self.inner.peers
    }

    pub fn new(broker: Broker, images: Images, peers: Peers, store: Option<BackupStore>) -> Self {
        let limits = broker.config().remote_limits();
        let participant = Participant::new(BackupLimits {
            increments_bytes_max: limits.increments_bytes_max,
            copy_bytes_min: limits.copy_bytes_min,
            copy_interval: limits.copy_interval,
            tombstones: TombstoneTimes::new(limits.tombstone_retention),
        });
        let state = State {
            participant,
            held: None,
            upload: None,
            unreadable: UnreadablePartitions::default(),
            parts: CollectedParts::default(),
            damaged: BTreeMap::new(),
            last: None,
            folder: FolderCheck::default(),
            rollback: RollbackCheck::default(),
            deletion_checks: DeletionChecks::new(),
        };
        let inner = Inner {
            led: Mutex::new(LedPartitions::new(broker.id())),
            broker,
            images,
            peers,
            store,
            state: Mutex::new(state),
            part_collected: Notify::new(),
            copies: Semaphore::new(COPIES_MAX),
            cleanup: Arc::default(),
            deletion_check: Arc::default(),
        };
        Backup {
            inner: Arc::new(inner),
        }
    }

    fn usage(&self) -> BackupUse {
        self.inner.broker.partitions().backup_use(&(self.inner.images)())
    }

    fn store(&self) -> Result<&BackupStore, BackupError> {
        self.inner.store.as_ref().ok_or(BackupError::NoStore)
    }
}

impl BackupStore {
    fn folder(&self) -> BackupFolder {
        BackupFolder::new(&self.storage.cluster_id)
    }

    fn reader(&self) -> strom_backup_reader::Backup {
        strom_backup_reader::Backup::new(self.storage.requests(), &self.storage.cluster_id)
    }
}
