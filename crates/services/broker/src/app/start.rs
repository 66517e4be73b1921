//! Starts a broker: opens its directories, registers it, and creates its components.

use std::path::PathBuf;
use std::sync::Arc;

use strom_broker_backups::{Backup, BackupStore};
use strom_broker_core::append_backpressure::AppendBackpressure;
use strom_broker_core::broker::{Broker, BrokerParts};
use strom_broker_core::broker_context::{BrokerContext, Images, PartitionEvent, images};
use strom_broker_core::config::{BrokerConfig, restore_time};
use strom_broker_core::data::{BrokerData, RemoteReads};
use strom_broker_core::end_offsets::EndOffsets;
use strom_broker_core::groups::GroupMetrics;
use strom_broker_core::log_events::LogEvents;
use strom_broker_core::metrics::Metrics;
use strom_broker_core::partition::TransactionCoordinators;
use strom_broker_core::partitions::Partitions;
use strom_broker_core::producer_ids::ProducerIds;
use strom_broker_core::remote_log::RemoteStorage;
use strom_broker_core::replication::{self, Replication};
use strom_broker_core::share::{ShareGroupParts, ShareGroups, ShareMetrics};
use strom_broker_core::transactions::{self, Cluster, RemoteCoordinators, TransactionMetrics};
use strom_broker_mirrors::BrokerMirrors;
use strom_config::BalancerConfig;
use strom_grpc_client::{MetadataWatcher, Peers};
use strom_log::{LogDirConfig, LogDirs};
use strom_object_store::{Access, ObjectStore};
use strom_settings::{cores, memory_limit};
use strom_tasks::Shutdown;
use strom_types::BrokerEpoch;
use tokio::sync::{Notify, mpsc};

use super::remote_runtime::{RemoteRuntime, parallel_part_bytes};
use super::{App, COMPONENT, Environment};
use crate::disk_space::DiskSpace;
use crate::error::BrokerError;
use crate::exposition;
use crate::lifecycle::register;
use crate::recovery::RecoveryParticipant;
use crate::tasks::GroupSampler;
use crate::tiering::RemoteLogs;

/// The folder in a log directory for records from the object store.
const REMOTE_CACHE_FOLDER: &str = "remote-cache";
/// The file in each log directory that names the marker of a `file://` object store.
const FOLDER_MARKER_NOTE: &str = "object-store-marker";

/// A broker that has opened its directories and is registered.
struct OpenedBroker {
    config: Arc<BrokerConfig>,
    epoch: BrokerEpoch,
    dirs: Arc<LogDirs>,
    context: Arc<BrokerContext>,
    partitions: Arc<Partitions>,
    events: Arc<LogEvents>,
    backpressure: AppendBackpressure,
    recovery: Arc<RecoveryParticipant>,
    partition_events: mpsc::UnboundedReceiver<PartitionEvent>,
}

impl App {
    /// Opens the data directories and registers with the controllers, retrying until they are reachable. `shutdown`
    /// is triggered when the last directory fails.
    pub async fn build(
        mut config: BrokerConfig,
        environment: Environment,
        shutdown: Shutdown,
    ) -> Result<Self, BrokerError> {
        environment.probes.set_not_ready(COMPONENT, "starting");
        restore_time(&config.settings)?;
        let object_store = open_object_store(&config)?;
        let metrics = Metrics::new(&environment.metrics);
        let queue_drained = Arc::new(Notify::new());
        let events = LogEvents::new(queue_drained.clone(), metrics.clone(), shutdown);
        let dirs = LogDirs::open(&config.data_dirs, &log_dir_config(&config), |dir| {
            events.listener(dir)
        })?;
        config.default_reassignment_rate = default_reassignment_rate(&dirs);
        let (config, dirs, clock) = (Arc::new(config), Arc::new(dirs), environment.clock.clone());
        let recovery = environment
            .recovery
            .open(config.clone(), clock, dirs.clone(), object_store.as_ref());
        let not_ready = |reason: String| environment.probes.set_not_ready(COMPONENT, reason);
        let registration = register(&environment.controller, &config, &dirs, not_ready).await?;
        dirs.registered(
            &registration.cluster_id,
            registration.epoch,
            registration.has_all_positions,
        )?;
        let checkpointed = dirs.high_watermarks()?.into_iter().collect();
        let remote_storage = object_store.map(|store| {
            Arc::new(RemoteStorage::new(
                store,
                &registration.cluster_id,
                config.remote_limits(),
            ))
        });
        let (context, partition_events) =
            BrokerContext::new(environment.clock.clone(), metrics, checkpointed, remote_storage);
        let partitions = Arc::new(Partitions::new(
            config.clone(),
            registration.epoch,
            dirs.clone(),
            context.clone(),
        ));
        events.attach(partitions.clone());
        let opened = OpenedBroker {
            backpressure: AppendBackpressure::new(dirs.clone(), queue_drained, config.write_queue_bytes_max),
            config,
            epoch: registration.epoch,
            dirs,
            context,
            partitions,
            events,
            partition_events,
            recovery: recovery.clone(),
        };
        let app = opened.into_app(environment)?;
        let broker = app.broker.clone();
        recovery.attach(broker).await;
        Ok(app)
    }
}

impl OpenedBroker {
    fn into_app(self, environment: Environment) -> Result<App, BrokerError> {
        let (controller, peers) = (environment.controller.clone(), environment.peers.clone());
        let id = self.config.broker_id;
        let (watcher, metadata) = MetadataWatcher::new(controller.clone(), format!("broker {id}"));
        let (watcher, changes) = watcher.for_broker(self.epoch);
        let images = images(&metadata);
        let replication = self.replication(&environment, images.clone());
        let producer_ids = Arc::new(ProducerIds::new(controller.clone(), id, self.epoch));
        let (group_metrics, transaction_metrics) = coordinator_metrics(&environment);
        let (transactions, transaction_tasks) =
            transactions::Coordinators::new(transactions::CoordinatorParts {
                broker: id,
                settings: &self.config.settings,
                metrics: transaction_metrics,
                cluster: Cluster::new(images.clone(), metadata.changes(), self.context.clone()),
                peers: peers.clone(),
                producer_ids: producer_ids.clone(),
            });
        let verifier = RemoteCoordinators::new(images.clone(), peers.clone(), self.partitions.clone());
        let verifier: Arc<dyn TransactionCoordinators> = Arc::new(verifier);
        let remote_reads = self.remote_reads(images.clone());
        let data = BrokerData::new(
            self.partitions.clone(),
            self.context.clone(),
            self.backpressure.clone(),
            verifier.clone(),
            remote_reads.clone(),
        );
        let share_groups = self.share_groups(&environment, images.clone(), &data, &group_metrics);
        let broker = Broker::new(BrokerParts {
            config: self.config,
            epoch: self.epoch,
            dirs: self.dirs,
            context: self.context,
            partitions: self.partitions,
            metadata,
            controller,
            producer_ids,
            group_metrics: group_metrics.clone(),
            transactions,
            share_groups,
            remote_reads,
            events: self.events,
        });
        let ends = EndOffsets::new(images.clone(), peers.clone());
        let mirrors = BrokerMirrors::new(broker.clone(), ends.clone(), &environment.metrics);
        let remote_logs = remote_logs(&broker, images.clone(), peers.clone())?;
        let backup = backup(&broker, images, peers.clone(), &remote_logs);
        let app = App {
            group_sampler: GroupSampler::new(broker.clone(), ends.clone()),
            certificates: environment.metrics.certificates().clone(),
            mirrors,
            data,
            broker,
            remote_logs,
            backup,
            probes: environment.probes,
            peers,
            control: environment.control,
            watcher,
            changes,
            partition_events: self.partition_events,
            transactions: verifier,
            transaction_tasks,
            replication,
            recovery: self.recovery,
        };
        exposition::register(&environment.metrics, &app.broker, group_metrics, ends);
        Ok(app)
    }

    fn remote_reads(&self, images: Images) -> RemoteReads {
        let dir = self.dirs.online().next();
        let folder = dir.map_or_else(PathBuf::new, |dir| dir.path().join(REMOTE_CACHE_FOLDER));
        RemoteReads::open(self.partitions.clone(), self.context.clone(), images, folder)
    }

    fn replication(&self, environment: &Environment, images: Images) -> Replication {
        Replication::new(replication::ReplicationParts {
            id: self.config.broker_id,
            epoch: self.epoch,
            images,
            partitions: self.partitions.clone(),
            context: self.context.clone(),
            backpressure: self.backpressure.clone(),
            peers: environment.peers.clone(),
            threads: environment.control.clone(),
        })
    }

    fn share_groups(
        &self,
        environment: &Environment,
        images: Images,
        data: &BrokerData,
        groups: &GroupMetrics,
    ) -> ShareGroups {
        let metrics = ShareMetrics::new(groups.figures().dead_letters_lost.clone());
        environment
            .metrics
            .register(|registry| metrics.register(registry));
        ShareGroups::new(ShareGroupParts {
            partitions: self.partitions.clone(),
            broker: self.context.clone(),
            images,
            peers: environment.peers.clone(),
            controller: environment.controller.clone(),
            limits: data.reply_limits(),
            metrics,
        })
    }
}

/// `None` if neither tiered storage nor backups are possible. Does not contact the store, so the broker starts without
/// it.
fn open_object_store(config: &BrokerConfig) -> Result<Option<ObjectStore>, BrokerError> {
    let settings = &config.settings;
    let url = settings.text("strom.object.store.url").unwrap_or_default();
    if url.is_empty() && !settings.bool("remote.log.storage.system.enable") {
        return Ok(None);
    }
    let options = settings.list("strom.object.store.options");
    let notes = config.data_dirs.iter().map(|dir| dir.join(FOLDER_MARKER_NOTE));
    let part_bytes = parallel_part_bytes(memory_limit());
    let store = ObjectStore::open(&url, &options)?.with_parallel_parts(part_bytes);
    store.set_access(Access::Undecided);
    Ok(Some(store.with_folder_marker(notes.collect())))
}

/// `None` without an object store.
fn remote_logs(
    broker: &Broker,
    images: Images,
    peers: Peers,
) -> Result<Option<(RemoteLogs, RemoteRuntime)>, BrokerError> {
    let logs = RemoteLogs::new(broker.clone(), images, peers);
    logs.map(|logs| Ok((logs, RemoteRuntime::start()?))).transpose()
}

fn backup(
    broker: &Broker,
    images: Images,
    peers: Peers,
    remote_logs: &Option<(RemoteLogs, RemoteRuntime)>,
) -> Backup {
    let storage = broker.context().remote_storage().cloned();
    let store = remote_logs.as_ref().zip(storage);
    let store = store.map(|((_, runtime), storage)| BackupStore {
        storage,
        runtime: runtime.handle().clone(),
    });
    Backup::new(broker.clone(), images, peers, store)
}

fn coordinator_metrics(environment: &Environment) -> (GroupMetrics, TransactionMetrics) {
    let (groups, transactions) = (GroupMetrics::default(), TransactionMetrics::default());
    environment.metrics.register(|registry| {
        groups.register(registry);
        transactions.register(registry);
    });
    (groups, transactions)
}

fn default_reassignment_rate(dirs: &LogDirs) -> u64 {
    let disks = dirs.online().filter_map(|dir| DiskSpace::of(dir));
    let smallest = disks.map(|disk| disk.total_bytes.unsigned_abs()).min();
    BalancerConfig::default_rate(cores(), memory_limit(), smallest.unwrap_or(0))
}

fn log_dir_config(config: &BrokerConfig) -> LogDirConfig {
    let (defaults, dirs) = (LogDirConfig::default(), config.data_dirs.len().max(1));
    LogDirConfig {
        cluster_id: config.cluster_id.clone(),
        node_id: config.broker_id.get(),
        disk_reserve_bytes: config.disk_reserve_bytes,
        disk_timeout_ms: u64::try_from(config.disk_timeout.as_millis()).unwrap_or(u64::MAX),
        wal_bytes_max: config.wal_bytes_max,
        wal_release_bytes_max: config.wal_release_bytes_max,
        writers: config.writer_threads.unwrap_or(defaults.writers),
        queue_bytes_max: config.write_queue_bytes_max * 2,
        tail_cache_bytes_max: config.tail_cache_bytes_max,
        page_cache_bytes_max: config.page_cache_bytes_max,
        recent_producers_bytes_max: config.recent_producers_bytes_max,
        lends_ranges: config.has_local_gateway,
        awaits_trash_pins: true,
        open_files_idle_max: defaults.open_files_idle_max / dirs,
        open_files_max: defaults.open_files_max / dirs,
        ..defaults
    }
}
