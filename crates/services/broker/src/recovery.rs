//! The broker's part in `strom cluster recover`. It needs neither a registration nor controllers.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use strom_backup_reader::Backup;
use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::BrokerContext;
use strom_broker_core::config::BrokerConfig;
use strom_broker_core::lease::GrantExchange;
use strom_broker_core::metrics::Metrics;
use strom_broker_core::partitions::Partitions;
use strom_locks::Mutex;
use strom_log::{LogDir, LogDirs};
use strom_metadata::Image;
use strom_metadata::recovery::summary;
use strom_object_store::ObjectStore;
use strom_proto::v1;
use strom_tasks::{Clock, join};
use strom_types::BrokerEpoch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;
use tracing::{info, warn};

use crate::lifecycle::directory_positions;
use crate::stored_metadata::StoredMetadata;
use crate::tasks::access_during_recovery;

const PROMISE_WRITE_MAX: Duration = Duration::from_secs(5);
const BACKUP_READ_MAX: Duration = Duration::from_secs(20);

/// Cheap to clone, and does not keep the broker alive. Calls fail with UNAVAILABLE unless the log directories are open, and
/// with FAILED_PRECONDITION if they belong to another cluster.
#[derive(Clone, Default)]
pub struct BrokerRecovery {
    participant: Arc<Mutex<Weak<RecoveryParticipant>>>,
}

/// Exists while the log directories are open.
pub(crate) struct RecoveryParticipant {
    config: Arc<BrokerConfig>,
    clock: Clock,
    dirs: Arc<LogDirs>,
    /// One for each directory.
    pub copies: Vec<Arc<StoredMetadata>>,
    store: Option<ObjectStore>,
    broker: OnceLock<Broker>,
    /// Promises, surveys of the logs and the broker's start take turns.
    turn: tokio::sync::Mutex<()>,
}

impl BrokerRecovery {
    /// Answers calls until the result is dropped. Waits for the disks.
    pub(crate) fn open(
        &self,
        config: Arc<BrokerConfig>,
        clock: Clock,
        dirs: Arc<LogDirs>,
        store: Option<&ObjectStore>,
    ) -> Arc<RecoveryParticipant> {
        let copies = dirs
            .all()
            .iter()
            .cloned()
            .map(StoredMetadata::open)
            .map(Arc::new)
            .collect();
        let participant = Arc::new(RecoveryParticipant {
            config,
            clock,
            dirs,
            copies,
            store: store.map(ObjectStore::with_own_access),
            broker: OnceLock::new(),
            turn: tokio::sync::Mutex::default(),
        });
        *self.participant.lock() = Arc::downgrade(&participant);
        participant
    }

    /// `with_logs` opens all logs, which can take minutes after a crash.
    pub async fn survey(&self, cluster_id: &str, with_logs: bool) -> Result<v1::BrokerSurvey, Status> {
        let participant = self.participant(cluster_id)?;
        Ok(join(spawn_blocking(move || participant.survey(with_logs))).await)
    }

    /// The metadata in memory, or else the newest copy on the disks.
    pub async fn metadata(&self, cluster_id: &str) -> Result<Option<Arc<Image>>, Status> {
        let participant = self.participant(cluster_id)?;
        let image = join(spawn_blocking(move || participant.metadata())).await;
        Ok(image.filter(|image| image.cluster_id() == cluster_id))
    }

    /// The metadata at the last restore point. `None` without an object store or a backup.
    pub async fn backup_metadata(&self, cluster_id: &str) -> Result<Option<Arc<Image>>, Status> {
        let Some(store) = self.participant(cluster_id)?.store.clone() else {
            return Ok(None);
        };
        let backup = Backup::new(store, cluster_id);
        let read = timeout(BACKUP_READ_MAX, Box::pin(backup.last_metadata())).await;
        let read = read.map_err(|_| Status::deadline_exceeded("the object store does not answer"))?;
        let image = read.map_err(|error| Status::internal(format!("cannot read the backup: {error}")))?;
        Ok(image.map(Arc::new))
    }

    /// The broker serves nothing until it has metadata of this timeline, also after a restart. Fails with ABORTED if it has
    /// seen or promised this timeline or a later one.
    pub async fn promise(&self, cluster_id: &str, timeline: u64) -> Result<(), Status> {
        let participant = self.participant(cluster_id)?;
        // A stored promise must take effect even if the caller gives up.
        join(tokio::spawn(async move { participant.promise(timeline).await })).await
    }

    fn participant(&self, cluster_id: &str) -> Result<Arc<RecoveryParticipant>, Status> {
        let participant = self.participant.lock().upgrade();
        let participant =
            participant.ok_or_else(|| Status::unavailable("the broker's log directories are not open"))?;
        match participant.dirs.cluster_id().filter(|own| own != cluster_id) {
            Some(own) => Err(Status::failed_precondition(format!(
                "the broker belongs to cluster {own}"
            ))),
            None => Ok(participant),
        }
    }
}

impl RecoveryParticipant {
    /// Call this before the broker runs. A promise may have overtaken the reply to its registration.
    pub(crate) async fn attach(&self, broker: Broker) {
        let _turn = self.turn.lock().await;
        let (broker, promised) = (self.broker.get_or_init(|| broker), self.dirs.promised_timeline());
        broker
            .context()
            .lease()
            .update(|exchange| exchange.registered(broker.epoch()));
        if promised > broker.epoch().timeline() {
            stop_serving(broker, promised);
        }
    }

    fn timeline(&self) -> u64 {
        let running = self.broker.get().map_or(0, |broker| {
            let received = broker.metadata().peek().index.timeline();
            received.max(broker.context().lease().read(GrantExchange::timeline))
        });
        running
            .max(self.dirs.seen_timeline())
            .max(self.dirs.promised_timeline())
    }

    fn metadata(&self) -> Option<Arc<Image>> {
        let in_memory = self.broker.get().map(|broker| broker.metadata().image());
        in_memory.filter(|image| image.index.get() > 0).or_else(|| {
            let online = self.copies.iter().filter(|copy| copy.dir.failure().is_none());
            let images = online.filter_map(|copy| {
                let image = copy.read();
                image
                    .inspect_err(|error| warn!(%error, "ignoring the stored copy of the metadata"))
                    .ok()?
            });
            images.max_by_key(|image| image.index).map(Arc::new)
        })
    }

    fn survey(&self, with_logs: bool) -> v1::BrokerSurvey {
        let _turn = with_logs.then(|| self.turn.blocking_lock());
        let (broker, image) = (self.broker.get(), self.metadata());
        let metadata = image.as_deref().map(summary);
        let (image, partitions) = (image.unwrap_or_default(), with_logs.then(|| self.partitions()));
        let directories = self.dirs.online().map(|dir| v1::DirectoryLogs {
            directory_id: Bytes::copy_from_slice(dir.directory_id().as_bytes()),
            index: dir.index().get().into(),
            logs: partitions
                .as_ref()
                .map_or_else(Vec::new, |all| all.survey_logs(&image, dir)),
        });
        v1::BrokerSurvey {
            broker_id: self.config.broker_id.get(),
            broker_epoch: broker.map_or(BrokerEpoch::NONE, Broker::epoch).get(),
            metadata,
            directories: directories.collect(),
            timeline: self.timeline(),
            directory_positions: directory_positions(&self.dirs),
            has_kept_page_cache: broker.is_some() || self.dirs.clean_shutdown_epoch().is_some(),
        }
    }

    /// Before the registration, they have no replicas, and only find the logs and their configs.
    fn partitions(&self) -> Arc<Partitions> {
        if let Some(broker) = self.broker.get() {
            return broker.partitions().clone();
        }
        let (context, _) =
            BrokerContext::new(self.clock.clone(), Metrics::default(), Default::default(), None);
        Arc::new(Partitions::new(
            self.config.clone(),
            BrokerEpoch::NONE,
            self.dirs.clone(),
            context,
        ))
    }

    async fn promise(&self, timeline: u64) -> Result<(), Status> {
        let _turn = self.turn.lock().await;
        let known = self.timeline();
        if timeline <= known {
            return Err(Status::aborted(format!(
                "the broker has already seen or promised timeline {known}"
            )));
        }
        let writes: Vec<_> = self
            .dirs
            .online()
            .map(|dir| store_promise(dir.clone(), timeline))
            .collect();
        if !join_all(writes).await.contains(&true) {
            return Err(Status::internal("the broker cannot write to any log directory"));
        }
        if let Some(broker) = self.broker.get() {
            stop_serving(broker, timeline);
        }
        info!(
            timeline,
            "the broker serves nothing until strom cluster recover has finished"
        );
        Ok(())
    }
}

async fn store_promise(dir: Arc<LogDir>, timeline: u64) -> bool {
    let write = spawn_blocking(move || {
        let stored = dir.promise(timeline);
        stored
            .inspect_err(|error| warn!(%error, "cannot store that a recovery has begun"))
            .is_ok()
    });
    timeout(PROMISE_WRITE_MAX, join(write)).await.unwrap_or(false)
}

fn stop_serving(broker: &Broker, timeline: u64) {
    broker.metadata().promise(timeline);
    broker.partitions().promise(timeline);
    broker.context().lease().read(|exchange| {
        // The task that verifies the store does the same a moment later, and ends it after the recovery.
        if let Some(storage) = broker
            .context()
            .remote_storage()
            .filter(|_| exchange.awaits_recovery())
        {
            storage.store.set_access(access_during_recovery());
        }
    });
}

#[cfg(test)]
mod tests;
