//! A broker without controllers, with a real log directory, partitions and streams.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strom_broker_backups::Backup;
use strom_broker_core::append_backpressure::AppendBackpressure;
use strom_broker_core::broker::{self, Broker};
use strom_broker_core::broker_context::{BrokerContext, CommittedMetadata, Images, PartitionEvent, images};
use strom_broker_core::config::BrokerConfig;
use strom_broker_core::data::{BrokerData, RemoteReads};
use strom_broker_core::end_offsets::EndOffsets;
use strom_broker_core::groups::GroupMetrics;
use strom_broker_core::log_events::LogEvents;
use strom_broker_core::metrics::Metrics;
use strom_broker_core::partition::{Partition, TransactionCoordinators};
use strom_broker_core::partitions::Partitions;
use strom_broker_core::producer_ids::ProducerIds;
use strom_broker_core::remote_log::RemoteStorage;
use strom_broker_core::replication::{Replication, ReplicationParts};
use strom_broker_core::share::{ShareGroupParts, ShareGroups, ShareMetrics};
use strom_broker_core::transactions::{self, RemoteCoordinators, TransactionMetrics, TransactionTasks};
use strom_broker_mirrors::BrokerMirrors;
use strom_grpc_client::{ControllerClient, MetadataChange, MetadataWatcher, Peers};
use strom_locks::Mutex;
use strom_log::{FaultStorage, LogDir, LogDirConfig, LogDirs, Storage};
use strom_metadata::{Delta, Image};
use strom_proto::splice::SplicedServer;
use strom_proto::v1::broker_control_server::BrokerControlServer;
use strom_proto::v1::share_group_coordinator_server::ShareGroupCoordinatorServer;
use strom_proto::v1::transaction_coordinator_server::TransactionCoordinatorServer;
use strom_settings::Sources;
use strom_tasks::{Clock, Shutdown};
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::{Notify, watch};
use tonic::service::Routes;

use super::cluster::{CLUSTER, Settings, endpoint, key};
use super::share_coordinator::FakeShareCoordinator;
use super::transactions::StandInCoordinators;
use crate::grpc::{Control, Transactions};
use crate::tiering::RemoteLogs;

const LEASE: Duration = Duration::from_secs(3600);
/// Memory budget for requests and replies.
pub(super) const REQUEST_BYTES: usize = 128 << 20;

/// A running broker.
pub(super) struct Node {
    pub(super) id: BrokerId,
    pub(super) disk: FaultStorage,
    pub(super) dir: Arc<LogDir>,
    pub(super) context: Arc<BrokerContext>,
    pub(super) partitions: Arc<Partitions>,
    pub(super) replication: Replication,
    pub(super) peers: Peers,
    pub(super) data: BrokerData,
    pub(super) transactions: Arc<StandInCoordinators>,
    pub(super) broker: Broker,
    pub(super) share_coordinator: FakeShareCoordinator,
    pub(super) share_metrics: ShareMetrics,
    pub(super) remote_logs: Option<RemoteLogs>,
    /// The disk cache for records from the object store.
    _remote_cache: TempDir,
    transaction_tasks: Mutex<Option<TransactionTasks>>,
    events: Arc<LogEvents>,
    /// The metadata that this broker has.
    applied: Arc<Mutex<Image>>,
    applied_index: watch::Sender<MetadataOffset>,
    applying: Mutex<()>,
    pub(super) stop: Shutdown,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.events.detach();
    }
}

impl Node {
    pub(super) fn new(
        id: i32,
        epoch: i64,
        disk: FaultStorage,
        cluster: &Settings,
    ) -> (Self, UnboundedReceiver<PartitionEvent>) {
        let mut flags = vec![(
            "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            "50",
        )];
        if cluster.object_store.is_some() {
            flags.push(("remote.log.storage.system.enable", "true"));
            flags.push(("remote.log.manager.task.interval.ms", "50"));
        }
        let flags = flags
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = strom_settings::load(&Sources {
            flags: flags.collect(),
            ..Sources::default()
        });
        let settings = settings.unwrap();
        let (id, epoch) = (BrokerId(id), BrokerEpoch(epoch));
        let config = BrokerConfig {
            replica_lag_time_max: cluster.replica_lag_time_max,
            request_bytes_max: REQUEST_BYTES,
            ..BrokerConfig::from_settings(&settings, id, endpoint(id.0), vec!["/data".into()])
        };
        let config = Arc::new(config);
        let metrics = Metrics::default();
        let freed = Arc::new(Notify::new());
        let events = LogEvents::new(freed.clone(), metrics.clone(), Shutdown::new());
        let storage: Arc<dyn Storage> = Arc::new(disk.clone());
        let log_dir = LogDirConfig {
            node_id: id.0,
            ..cluster.log_dir.clone()
        };
        let dir = LogDir::open_on(
            storage,
            Path::new("/data"),
            log_dir,
            events.listener(Path::new("/data")),
        )
        .unwrap();
        let dir = Arc::new(dir);
        let dirs = Arc::new(LogDirs::from(dir.clone()));
        let checkpointed = dir.high_watermarks().unwrap().into_iter().collect();
        let copy = cluster.store_of_broker_1.clone().filter(|_| id.0 == 1);
        let remote_storage = copy.or_else(|| cluster.object_store.clone());
        let remote_storage =
            remote_storage.map(|store| Arc::new(RemoteStorage::new(store, CLUSTER, config.remote_limits())));
        let (context, partition_events) =
            BrokerContext::new(Clock::system(), metrics, checkpointed, remote_storage);
        context.renew_lease(context.clock().mono(), LEASE);
        let backpressure = AppendBackpressure::new(dirs.clone(), freed, config.write_queue_bytes_max);
        let partitions = Partitions::new(config.clone(), epoch, dirs.clone(), context.clone());
        let partitions = Arc::new(partitions);
        events.attach(partitions.clone());
        let peers = Peers::new();
        let applied = Arc::new(Mutex::new(Image::empty()));
        let known = applied.clone();
        let images: Images = Arc::new(move || Arc::new(known.lock().clone()));
        let applied_index = watch::Sender::new(MetadataOffset(0));
        let stand_in = Arc::new(StandInCoordinators::default());
        let verifying: Arc<dyn TransactionCoordinators> = match cluster.with_coordinators {
            true => Arc::new(RemoteCoordinators::new(
                images.clone(),
                peers.clone(),
                partitions.clone(),
            )),
            false => stand_in.clone(),
        };
        let remote_cache = TempDir::new().unwrap();
        let remote_reads = RemoteReads::open(
            partitions.clone(),
            context.clone(),
            images.clone(),
            remote_cache.path().to_owned(),
        );
        let data = BrokerData::new(
            partitions.clone(),
            context.clone(),
            backpressure.clone(),
            verifying,
            remote_reads.clone(),
        );
        let controller = ControllerClient::new(peers.clone(), vec!["local:controller".into()]);
        let first_producer = i64::from(id.0) * 1_000_000 + epoch.get() * 1_000;
        let producer_ids = ProducerIds::new(controller.clone(), id, epoch);
        let producer_ids = Arc::new(producer_ids.beginning_with(first_producer..first_producer + 1_000));
        let (transactions, transaction_tasks) =
            transactions::Coordinators::new(transactions::CoordinatorParts {
                broker: id,
                settings: &config.settings,
                metrics: TransactionMetrics::default(),
                cluster: transactions::Cluster::new(
                    images.clone(),
                    applied_index.subscribe(),
                    context.clone(),
                ),
                peers: peers.clone(),
                producer_ids: producer_ids.clone(),
            });
        let share_metrics = ShareMetrics::default();
        let broker = Broker::new(broker::BrokerParts {
            config,
            epoch,
            dirs,
            context: context.clone(),
            partitions: partitions.clone(),
            metadata: MetadataWatcher::new(controller.clone(), "test".into()).1,
            controller: controller.clone(),
            producer_ids,
            group_metrics: GroupMetrics::default(),
            transactions,
            share_groups: ShareGroups::new(ShareGroupParts {
                partitions: partitions.clone(),
                broker: context.clone(),
                images: images.clone(),
                peers: peers.clone(),
                controller,
                limits: data.reply_limits(),
                metrics: share_metrics.clone(),
            }),
            remote_reads,
            events: events.clone(),
        });
        let node = Node {
            id,
            disk,
            dir,
            remote_logs: RemoteLogs::new(broker.clone(), images.clone(), peers.clone()),
            _remote_cache: remote_cache,
            replication: Replication::new(ReplicationParts {
                id,
                epoch,
                images,
                partitions: partitions.clone(),
                context: context.clone(),
                backpressure,
                peers: peers.clone(),
                threads: Handle::current(),
            }),
            context,
            partitions,
            peers,
            data,
            transactions: stand_in,
            broker,
            share_coordinator: cluster.share_coordinator.clone(),
            share_metrics,
            transaction_tasks: Mutex::new(Some(transaction_tasks)),
            events,
            applied,
            applied_index,
            applying: Mutex::default(),
            stop: Shutdown::new(),
        };
        (node, partition_events)
    }

    /// Stops the broker's tasks and the threads of its log directory.
    pub(super) fn end(self: &Arc<Self>) {
        self.stop.trigger("the node ends");
        let node = self.clone();
        std::thread::spawn(move || node.dir.close(BrokerEpoch(1)));
    }

    pub(super) fn routes(&self) -> Routes {
        let transactions =
            Transactions::new(self.broker.transactions().clone(), self.context.clock().clone());
        let images = images(self.broker.metadata());
        let ends = EndOffsets::new(images.clone(), self.peers.clone());
        let build = strom_telemetry::BuildInfo {
            version: "test",
            roles: "broker".into(),
        };
        let metrics = strom_telemetry::Metrics::new(self.context.clock(), build);
        let mirrors = BrokerMirrors::new(self.broker.clone(), ends, &metrics);
        let backup = Backup::new(self.broker.clone(), images, self.peers.clone(), None);
        let mut routes = Routes::builder();
        routes
            .add_service(BrokerControlServer::new(Control::new(
                self.broker.clone(),
                backup,
                mirrors,
                self.remote_logs.clone(),
            )))
            .add_service(TransactionCoordinatorServer::new(transactions))
            .add_service(ShareGroupCoordinatorServer::new(self.share_coordinator.clone()))
            .add_service(SplicedServer(self.broker.share_groups().clone()))
            .add_service(SplicedServer(self.data.clone()))
            .add_service(SplicedServer(self.replication.clone()));
        routes.routes()
    }

    /// Restores the state before the first metadata.
    pub(super) fn forget_metadata(&self) {
        *self.applied.lock() = Image::empty();
    }

    pub(super) fn catch_up(&self, newest: &Mutex<Image>) {
        let _in_order = self.applying.lock();
        let newest = newest.lock().clone();
        let delta = {
            let mut applied = self.applied.lock();
            if newest.index <= applied.index {
                return;
            }
            let delta = Arc::new(Delta::between(&applied, &newest));
            *applied = newest.clone();
            delta
        };
        let index = newest.index;
        self.partitions.apply(&MetadataChange {
            is_snapshot: false,
            batch: None,
            image: Arc::new(newest),
            delta,
        });
        self.applied_index.send_replace(index);
        self.broker.applied().send_replace(index);
    }

    /// Sets the committed index, like a heartbeat reply.
    pub(super) fn set_committed_index(&self, index: MetadataOffset) {
        let as_of = self.context.clock().mono();
        self.context
            .set_committed_metadata(CommittedMetadata { as_of, index });
    }

    /// Runs the background tasks of the transaction coordinators.
    pub(super) async fn run_transaction_tasks(self: Arc<Self>) {
        let tasks = self.transaction_tasks.lock().take();
        tasks.unwrap().run(self.stop.clone()).await;
        self.broker.transactions().close();
    }

    pub(super) fn tick(&self) {
        let due = self
            .context
            .tick_queue()
            .take_due(&self.context.now_with_lease(), usize::MAX);
        for partition in due.into_iter().filter_map(|key| self.partitions.get(key)) {
            partition.tick();
        }
    }

    pub(super) fn partition(&self, partition: i32) -> Arc<Partition> {
        self.partitions.get(key(partition)).unwrap()
    }
}
