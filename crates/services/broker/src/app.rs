//! Starts, runs and stops a broker: it opens its directories, registers, follows the metadata, serves, hands over its
//! leaderships, and closes its logs.

mod closing;
mod remote_runtime;
mod start;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use strom_broker_backups::{Backup, Restores};
use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::PartitionEvent;
use strom_broker_core::data::BrokerData;
use strom_broker_core::partition::TransactionCoordinators;
use strom_broker_core::replication::Replication;
use strom_broker_core::transactions::TransactionTasks;
use strom_broker_mirrors::BrokerMirrors;
use strom_grpc_client::{
    BrokerLinks, ControllerClient, MetadataCache, MetadataChange, MetadataWatcher, Peers,
};
use strom_proto::splice::SplicedServer;
use strom_proto::v1::broker_control_server::BrokerControlServer;
use strom_proto::v1::broker_group_progress_server::BrokerGroupProgressServer;
use strom_proto::v1::broker_mirrors_server::BrokerMirrorsServer;
use strom_proto::v1::group_coordinator_server::GroupCoordinatorServer;
use strom_proto::v1::share_group_coordinator_server::ShareGroupCoordinatorServer;
use strom_proto::v1::share_leader_server::ShareLeaderServer;
use strom_proto::v1::streams_group_coordinator_server::StreamsGroupCoordinatorServer;
use strom_proto::v1::transaction_coordinator_server::TransactionCoordinatorServer;
use strom_tasks::{Clock, OnFailure, Shutdown, TaskGroup, join};
use strom_telemetry::{CertificateExpiries, Probes, Report};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::service::Routes;
use tracing::{error, info, warn};

use crate::error::BrokerError;
use crate::grpc::{Control, Groups, Mirrors, Transactions};
use crate::lifecycle::{
    AlterPartitions, BrokerPings, BrokerStatus, Handovers, Heartbeat, ask_for_grants,
    end_fetches_without_contact,
};
use crate::recovery::{BrokerRecovery, RecoveryParticipant};
use crate::tasks::{
    Cleaner, GroupSampler, StoredPositions, alter_log_dirs, apply_metadata, checkpoint, compact,
    delete_old_records, report_health, report_load, report_status, run_coordinators, scrub,
    sort_partition_events, tick, verify_store,
};
use crate::tiering::RemoteLogs;
use remote_runtime::RemoteRuntime;

/// The gRPC services that a broker offers.
pub const SERVICES: &[&str] = &[
    "strom.v1.BrokerControl",
    "strom.v1.BrokerData",
    "strom.v1.BrokerGroupProgress",
    "strom.v1.BrokerMirrors",
    "strom.v1.GroupCoordinator",
    "strom.v1.Replication",
    "strom.v1.ShareData",
    "strom.v1.ShareGroupCoordinator",
    "strom.v1.ShareLeader",
    "strom.v1.StreamsGroupCoordinator",
    "strom.v1.TransactionCoordinator",
];
const COMPONENT: &str = "broker";
/// Tasks stop at once on shutdown, unless a disk operation is in flight.
const TASKS_STOP_MAX: Duration = Duration::from_secs(1);
const CONTROL_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// What a broker needs from its process.
pub struct Environment {
    pub clock: Clock,
    pub probes: Probes,
    pub metrics: strom_telemetry::Metrics,
    pub peers: Peers,
    pub controller: ControllerClient,
    /// A separate small runtime for heartbeats, metadata and ISR changes, so that they do not wait for client
    /// requests. Its blocking threads do the disk work of replication.
    pub control: Handle,
    pub recovery: BrokerRecovery,
}

/// A broker that has opened its directories, is registered, and is ready to run.
pub struct App {
    broker: Broker,
    probes: Probes,
    peers: Peers,
    control: Handle,
    watcher: MetadataWatcher,
    changes: mpsc::UnboundedReceiver<MetadataChange>,
    partition_events: mpsc::UnboundedReceiver<PartitionEvent>,
    data: BrokerData,
    transactions: Arc<dyn TransactionCoordinators>,
    transaction_tasks: TransactionTasks,
    replication: Replication,
    mirrors: BrokerMirrors,
    /// Only with an object store.
    remote_logs: Option<(RemoteLogs, RemoteRuntime)>,
    backup: Backup,
    group_sampler: GroupSampler,
    certificates: CertificateExpiries,
    recovery: Arc<RecoveryParticipant>,
}

impl App {
    pub fn metadata(&self) -> MetadataCache {
        self.broker.metadata().clone()
    }

    /// The broker's part in pings.
    pub fn links(&self) -> Arc<dyn BrokerLinks> {
        Arc::new(BrokerPings(self.broker.clone()))
    }

    /// Answers `/replication` of the admin server. The total counts from the start of the broker.
    pub fn register_report(&self, report: &Report) {
        let (id, metrics) = (self.broker.id().0, self.broker.metrics().clone());
        report
            .answer_with(move || json!({ "broker_id": id, "cross_rack_bytes": metrics.cross_rack_total() }));
    }

    /// The broker's services, for a gRPC server or for callers in this process.
    pub fn routes(&self) -> Routes {
        let logs = self.remote_logs.as_ref().map(|(logs, _)| logs.clone());
        let control = Control::new(
            self.broker.clone(),
            self.backup.clone(),
            self.mirrors.clone(),
            logs,
        );
        let control = BrokerControlServer::new(control)
            .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        let groups = Groups::new(
            self.broker.coordinators().clone(),
            self.transactions.clone(),
            Arc::new(self.mirrors.clone()),
        );
        let share_groups = ShareGroupCoordinatorServer::new(groups.clone())
            .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        let streams_groups = StreamsGroupCoordinatorServer::new(groups.clone())
            .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        let groups = GroupCoordinatorServer::new(groups)
            .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        let transactions = Transactions::new(self.broker.transactions().clone(), self.broker.clock().clone());
        let transactions = TransactionCoordinatorServer::new(transactions)
            .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        let mirrors = BrokerMirrorsServer::new(Mirrors::new(self.mirrors.clone()))
            .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        let group_progress = BrokerGroupProgressServer::new(self.group_sampler.clone())
            .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        let mut routes = Routes::builder();
        routes
            .add_service(control)
            .add_service(groups)
            .add_service(share_groups)
            .add_service(ShareLeaderServer::new(self.broker.share_groups().clone()))
            .add_service(streams_groups)
            .add_service(transactions)
            .add_service(mirrors)
            .add_service(group_progress)
            .add_service(SplicedServer(self.data.clone()))
            .add_service(SplicedServer(self.replication.clone()))
            .add_service(SplicedServer(self.broker.share_groups().clone()));
        routes.routes()
    }

    /// Serves until shutdown, then hands over the leaderships and closes the logs. Fails if the controllers no longer
    /// accept this broker epoch, or if the logs cannot be closed cleanly.
    pub async fn run(self, shutdown: Shutdown) -> Result<(), BrokerError> {
        let App {
            broker,
            probes,
            peers,
            control,
            watcher,
            changes,
            partition_events,
            transaction_tasks,
            replication,
            mirrors,
            remote_logs,
            backup,
            group_sampler,
            certificates,
            recovery,
            ..
        } = self;
        let (status, status_rx) = watch::channel(BrokerStatus::default());
        let (want_shutdown, want_shutdown_rx) = watch::channel(false);
        let (isr_changes, isr_receiver) = mpsc::unbounded_channel();
        let (leaderships, leaderships_rx) = mpsc::unbounded_channel();
        let heartbeat = Heartbeat {
            broker: broker.clone(),
            cluster_id: broker.dirs().cluster_id().unwrap_or_default(),
            controller: broker.controller().clone(),
            applied: broker.applied().subscribe(),
            want_shutdown: want_shutdown_rx,
            status,
        };
        let alter = AlterPartitions {
            broker: broker.clone(),
            changes: isr_receiver,
        };
        // Each loop is a separate task, so that heartbeats do not wait for the disk operations of another one.
        let failure = Shutdown::new();
        let tasks = TaskGroup::detached(COMPONENT, failure.clone());
        let restores = Restores::new(broker.clone(), peers.clone());
        spawn(&tasks, "restores", |stop| restores.run(stop));
        spawn_metadata(&control, &tasks, &broker, &recovery, peers, (watcher, changes));
        spawn_on(&control, &tasks, "partition events", |stop| {
            sort_partition_events(partition_events, isr_changes, leaderships, stop)
        });
        spawn_on(&control, &tasks, "ISR changes", |stop| alter.run(stop));
        spawn_timers(&control, &tasks, &broker);
        spawn_on(&control, &tasks, "restore points", |stop| backup.run(stop));
        spawn_coordinators(&tasks, &broker, &remote_logs, leaderships_rx, transaction_tasks);
        spawn(&tasks, "replication", |stop| replication.run(stop));
        spawn_upkeep(&tasks, &broker, &remote_logs, mirrors, group_sampler);
        let reports = report_status(broker.clone(), certificates, probes.clone(), shutdown.clone());
        let reports = control.spawn(reports);
        spawn(&tasks, "health", |stop| {
            report_health(COMPONENT, broker.clone(), probes, status_rx.clone(), stop)
        });
        let heartbeat_stop = Shutdown::new();
        let mut heartbeat = control.spawn(heartbeat.run(heartbeat_stop.clone()));
        let outcome = tokio::select! {
            ended = join(&mut heartbeat) => ended.inspect_err(|error| {
                error!(%error, "the broker stops without handing over its leaderships");
            }),
            () = failure.cancelled() => Err(BrokerError::TaskFailed(failure.reason().unwrap_or_default())),
            () = hand_over(&shutdown, &broker, want_shutdown, status_rx.clone()) => Ok(()),
        };
        heartbeat_stop.trigger("the broker stops");
        finish_reports(reports, &shutdown).await;
        tasks.stop(TASKS_STOP_MAX).await;
        closing::close(&broker, &recovery.copies).await?;
        outcome
    }
}

/// A metadata change passes these tasks in turn.
fn spawn_metadata(
    control: &Handle,
    tasks: &TaskGroup,
    broker: &Broker,
    recovery: &RecoveryParticipant,
    peers: Peers,
    (watcher, received): (MetadataWatcher, mpsc::UnboundedReceiver<MetadataChange>),
) {
    let _entered = control.enter();
    let (to_apply, changes) = mpsc::unbounded_channel();
    let handovers = Handovers {
        broker: broker.clone(),
        peers,
        to_apply,
    };
    tasks.spawn("metadata watch", OnFailure::Shutdown, |stop| watcher.run(stop));
    spawn(tasks, "leader changes", |stop| handovers.run(received, stop));
    let positions = StoredPositions::new(broker.clone(), recovery.copies.clone());
    spawn(tasks, "metadata positions", |stop| positions.clone().run(stop));
    spawn(tasks, "metadata changes", |stop| {
        apply_metadata(broker.clone(), positions, changes, stop)
    });
}

fn spawn_timers(control: &Handle, tasks: &TaskGroup, broker: &Broker) {
    let _entered = control.enter();
    spawn(tasks, "ticks", |stop| tick(broker.clone(), stop));
    spawn(tasks, "grants", |stop| ask_for_grants(broker.clone(), stop));
    spawn(tasks, "loss of contact", |stop| {
        end_fetches_without_contact(broker.clone(), stop)
    });
}

/// Spawns a loop that ends only with the broker.
fn spawn<T>(tasks: &TaskGroup, name: &str, task: impl FnOnce(Shutdown) -> T)
where
    T: Future<Output = ()> + Send + 'static,
{
    tasks.spawn(name, OnFailure::Shutdown, |stop| {
        let task = task(stop);
        async move {
            task.await;
            Ok::<(), !>(())
        }
    });
}

/// The same on another runtime.
fn spawn_on<T>(runtime: &Handle, tasks: &TaskGroup, name: &str, task: impl FnOnce(Shutdown) -> T)
where
    T: Future<Output = ()> + Send + 'static,
{
    let _entered = runtime.enter();
    spawn(tasks, name, task);
}

fn spawn_coordinators(
    tasks: &TaskGroup,
    broker: &Broker,
    remote_logs: &Option<(RemoteLogs, RemoteRuntime)>,
    leaderships: mpsc::UnboundedReceiver<PartitionEvent>,
    transaction_tasks: TransactionTasks,
) {
    let remote_logs = remote_logs.as_ref().map(|(logs, runtime)| {
        let run = |stop| logs.clone().run(stop);
        spawn_on(runtime.handle(), tasks, "remote logs", run);
        spawn_on(runtime.handle(), tasks, "store identity", |stop| {
            verify_store(broker.clone(), stop)
        });
        logs.clone()
    });
    spawn(tasks, "coordinators", |stop| {
        run_coordinators(broker.clone(), remote_logs, leaderships, stop)
    });
    spawn(tasks, "transaction markers", |stop| transaction_tasks.run(stop));
    spawn(tasks, "record locks", |stop| {
        broker.share_groups().clone().run(stop)
    });
}

/// Periodic work that no request waits for.
fn spawn_upkeep(
    tasks: &TaskGroup,
    broker: &Broker,
    remote_logs: &Option<(RemoteLogs, RemoteRuntime)>,
    mirrors: BrokerMirrors,
    group_sampler: GroupSampler,
) {
    spawn(tasks, "progress of groups", |stop| group_sampler.run(stop));
    spawn(tasks, "mirrors", |stop| mirrors.run(stop));
    spawn(tasks, "checkpoints", |stop| checkpoint(broker.clone(), stop));
    spawn(tasks, "load reports", |stop| report_load(broker.clone(), stop));
    spawn(tasks, "scrub", |stop| scrub(broker.clone(), stop));
    spawn(tasks, "retention", |stop| {
        let remote_logs = remote_logs.as_ref().map(|(logs, _)| logs.clone());
        delete_old_records(broker.clone(), remote_logs, stop)
    });
    spawn(tasks, "compaction", |stop| compact(Cleaner::of(broker), stop));
    spawn(tasks, "log directories", |stop| {
        alter_log_dirs(broker.clone(), stop)
    });
}

/// The last report of a shutdown may name a failed disk. Without a shutdown, the end counts as a crash.
async fn finish_reports(reports: JoinHandle<()>, shutdown: &Shutdown) {
    if !shutdown.is_triggered() {
        reports.abort();
    }
    let _ = reports.await;
}

/// Waits for `shutdown`, then requests a controlled shutdown and waits until this broker leads no partition.
async fn hand_over(
    shutdown: &Shutdown,
    broker: &Broker,
    want: watch::Sender<bool>,
    mut status: watch::Receiver<BrokerStatus>,
) {
    shutdown.cancelled().await;
    // No controller would answer, and the broker serves nothing.
    if broker.context().lease().awaits_recovery() {
        return;
    }
    want.send_replace(true);
    let limit = broker.config().controlled_shutdown_max;
    match timeout(limit, status.wait_for(|status| status.may_shut_down)).await {
        Ok(Ok(_)) => info!("all leaderships have been handed over"),
        _ => warn!(
            limit_ms = limit.as_millis(),
            "the controlled shutdown has timed out; this broker may still lead partitions"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_processes_can_call_every_service() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../proto");
        for file in std::fs::read_dir(folder).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_none_or(|extension| extension != "proto") {
                continue;
            }
            let text = std::fs::read_to_string(path).unwrap();
            let services = text.lines().filter_map(|line| line.strip_prefix("service "));
            for service in services.filter_map(|rest| rest.split(' ').next()) {
                let of_others = ["Controller", "Links", "Raft", "Recovery", "Security"].contains(&service);
                let is_offered = SERVICES.contains(&format!("strom.v1.{service}").as_str());
                assert_ne!(of_others, is_offered, "{service}");
            }
        }
    }
}
