//! Backups. The active controller stops the high watermarks of all brokers for a moment, which is a restore point. Then
//! each leader uploads the records that are not in the object store yet, and one broker writes where all logs end.
//! `strom-remote-log` has the formats and decides what is missing.

mod cleanup;
mod controller_stream;
mod copies;
mod error;
mod first_point;
mod hold;
mod increments;
mod part;
mod plans;
mod writer;

use std::collections::HashMap;
use std::sync::Arc;

use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::Images;
use strom_broker_core::remote_log::RemoteStorage;
use strom_config::Effective;
use strom_grpc_client::Peers;
use strom_locks::Mutex;
use strom_proto::v1;
use strom_remote_log::backup::{BackupFolder, PartitionProgress, RestorePoint};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition, WallMs};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use copies::LogCopies;
use first_point::FolderCheck;
use hold::HeldPartitions;
use part::StoredPart;
use writer::CollectedParts;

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
    parts: CollectedParts,
    copies: LogCopies,
}

/// The object store, and the runtime for requests to it.
pub struct BackupStore {
    pub storage: Arc<RemoteStorage>,
    pub runtime: Handle,
}

#[derive(Default)]
struct State {
    /// The partitions at the current restore point, until they are uploaded.
    held: Option<HeldPartitions>,
    /// The upload for the last restore point.
    upload: Option<AbortHandle>,
    /// What this broker has uploaded for a restore point that may not be stored yet.
    uploaded: Option<StoredPart>,
    progress: HashMap<TopicIdPartition, LedProgress>,
    /// The last restore point in the object store, if this broker has written or read it.
    last: Option<Arc<RestorePoint>>,
    /// When this broker looked for expired objects last.
    cleaned_at: Option<Instant>,
    folder: FolderCheck,
}

/// What a leader remembers of its partition. It is valid in one leader epoch.
#[derive(Clone)]
struct LedProgress {
    leader_epoch: LeaderEpoch,
    /// The local log at the last restore point: its start and its end.
    log: (Offset, Offset),
    is_left_out: bool,
    /// When this broker first took part with the partition.
    since: WallMs,
    progress: PartitionProgress,
}

impl Backup {
    pub fn new(broker: Broker, images: Images, peers: Peers, store: Option<BackupStore>) -> Self {
        let inner = Inner {
            broker,
            images,
            peers,
            store,
            state: Mutex::default(),
            parts: CollectedParts::default(),
            copies: LogCopies::default(),
        };
        Backup {
            inner: Arc::new(inner),
        }
    }

    fn limits(&self) -> strom_config::RemoteLimits {
        let store = self.inner.store.as_ref();
        store.map(|store| store.storage.limits).unwrap_or_default()
    }

    /// `strom.backup.enable`.
    fn is_enabled(&self) -> bool {
        let partitions = self.inner.broker.partitions();
        partitions.with_layers(&(self.inner.images)(), |layers| {
            Effective::broker(layers).bool("strom.backup.enable")
        })
    }

    /// Takes the part of another broker, if this one writes the restore point.
    pub fn collect(&self, part: &v1::RestorePointPart) -> Result<(), error::BackupError> {
        self.inner.parts.add(part, &(self.inner.images)())
    }
}

impl BackupStore {
    fn folder(&self) -> BackupFolder {
        BackupFolder::new(&self.storage.cluster_id)
    }
}
