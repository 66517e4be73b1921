//! The backups that this broker can restore from: that of its own cluster, and the one of `strom.restore.from`.

use std::sync::Arc;

use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, BackupError};
use strom_broker_core::broker::Broker;
use strom_broker_core::config::InvalidRestoreTime;
use strom_grpc_client::CallError;
use strom_log::{AppendError, LogError};
use strom_metadata::RestoreOrigin;
use strom_types::Offset;
use strom_types::datetime::rfc3339;
use thiserror::Error;
use tokio::sync::OnceCell;

/// Why something cannot be restored yet.
#[derive(Debug, Error)]
pub(super) enum RestoreError {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(
        "the records come from the backup of cluster {0}. Set strom.restore.from to its address until all partitions have \
         their records"
    )]
    UnknownSource(Arc<str>),
    #[error("the restore point of {0} has been deleted from the backup")]
    Expired(String),
    #[error(
        "records are missing in the backup, with the offsets {}. To restore the others, set \
         strom.restore.allow.missing=true for a cluster, or restore a topic again with --allow-missing",
        ranges(.0)
    )]
    Missing(Vec<std::ops::Range<Offset>>),
    #[error(
        "the restore point of {time} is incomplete: {partitions} had no leader or were not backed up yet, such as {example}, \
         so the last records may be missing. Choose another time with strom.restore.time, or set \
         strom.restore.allow.outdated=true"
    )]
    Outdated {
        time: String,
        partitions: String,
        example: String,
    },
    #[error(
        "a mirror was copying {topics} at {time}, such as {example}, so transactions may be restored in some partitions \
         only. To accept that, set strom.restore.allow.outdated=true and strom.restore.time={time}"
    )]
    Torn {
        time: String,
        topics: String,
        example: String,
    },
    #[error(
        "the outcome of an open transaction is unknown, because records of {0} are missing in the backup. To abort it, set \
         strom.restore.allow.missing=true for a cluster, or restore a topic again with --allow-missing"
    )]
    UnknownOutcome(String),
    #[error(
        "{0}. Keep the new topic. Another broker may have the records, so first run `strom trash restore` with --to and \
         another name, which prefers other copies. To accept the loss, repeat the first command with --allow-missing"
    )]
    IncompleteTrash(String),
    #[error("the broker has no strom.object.store.url")]
    WithoutStore,
    #[error("this broker's replica of the original topic has not reached offset {0} yet")]
    SourceBehind(Offset),
    #[error(
        "an unclean leader election has replaced offset {0} of the original topic. To finish with the records that were \
         copied, keep the new topic, and repeat `strom trash restore` with --allow-missing"
    )]
    SourceReplaced(Offset),
    #[error(transparent)]
    Store(#[from] strom_object_store::Error),
    #[error(transparent)]
    Time(#[from] InvalidRestoreTime),
    #[error("{0} Add brokers, or enlarge their disks")]
    Placement(#[from] strom_metadata::PlacementError),
    #[error("an internal error occurred, which the log shows")]
    Panicked,
    #[error("{0}")]
    Waiting(String),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Controller(#[from] CallError),
}

/// Names ranges of offsets, such as `0 to 4, 10 to 19`.
pub(super) fn ranges(missing: &[std::ops::Range<Offset>]) -> String {
    const NAMED_MAX: usize = 10;
    let named = missing.iter().take(NAMED_MAX);
    let named = named.map(|offsets| format!("{} to {}", offsets.start, offsets.end - 1));
    let named = named.collect::<Vec<_>>().join(", ");
    match missing.last().filter(|_| missing.len() > NAMED_MAX) {
        Some(last) => format!("{named}, and others up to {}", last.end - 1),
        None => named,
    }
}

pub(super) struct BackupSources {
    /// `None` without an object store.
    pub(super) own: Option<Backup>,
    /// `strom.restore.from`.
    from: Option<String>,
    options: Vec<String>,
    foreign: OnceCell<Backup>,
}

impl BackupSources {
    pub(super) fn new(broker: &Broker) -> Self {
        let storage = broker.context().remote_storage();
        let settings = &broker.config().settings;
        BackupSources {
            own: storage.map(|storage| Backup::new(storage.store.clone(), &storage.cluster_id)),
            from: settings.text("strom.restore.from"),
            options: settings.list("strom.object.store.options"),
            foreign: OnceCell::new(),
        }
    }

    /// The backup of `strom.restore.from`. `None` if it is not set.
    pub(super) async fn foreign(&self) -> Result<Option<&Backup>, BackupError> {
        let Some(url) = &self.from else {
            return Ok(None);
        };
        // This cluster may write its own backup to the same address.
        let own = self.own.as_ref().map(|own| own.cluster_id());
        let open = || Backup::open(url, &self.options, own);
        self.foreign.get_or_try_init(open).await.map(Some)
    }

    /// The backup and the restore point that something comes from.
    pub(super) async fn find(&self, origin: &RestoreOrigin) -> Result<(Backup, RestorePoint), RestoreError> {
        let is_origin = |backup: &&Backup| *backup.cluster_id() == *origin.cluster_id;
        let backup = match self.own.as_ref().filter(is_origin) {
            Some(own) => own.clone(),
            None => {
                let foreign = self.foreign().await?.filter(is_origin);
                let unknown = || RestoreError::UnknownSource(origin.cluster_id.clone());
                foreign.ok_or_else(unknown)?.clone()
            }
        };
        let point = backup.known_point(origin.index, origin.time).await?;
        let point = point.ok_or_else(|| RestoreError::Expired(rfc3339(origin.time.0)))?;
        Ok((backup, point))
    }
}
