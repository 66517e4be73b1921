//! The controller's gRPC services. They translate messages to commands and serve three kinds of streams.

/// Submits a command and unwraps its reply.
macro_rules! change {
    ($service:expr, $request:expr, $kind:ident) => {
        change!($service, $request, $kind => $kind)
    };
    ($service:expr, $request:expr, $command:ident => $reply:ident) => {
        match $service.submit(Command::$command($request)).await? {
            Reply::$reply(reply) => Ok(Response::new(reply)),
            other => Err(mismatch(&other)),
        }
    };
}

mod balancer;
mod controller;
mod first_broker;
mod gateway;
mod heartbeat;
mod nodes;
mod pings;
mod quorum;
mod quorum_check;
mod restore_points;
mod security;
mod settings;
mod watch;

pub(crate) use first_broker::FirstBrokerDelay;
pub use heartbeat::report_no_leader;
pub use pings::ControllerPings;

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_config::ConfigMap;
use strom_locks::Mutex;
use strom_metadata::{Command, Reply, RestorePointStatus};
use strom_proto::convert::{error_code, service_error};
use strom_proto::status::to_status;
use strom_proto::v1;
use strom_raft_node::RaftHandle;
use strom_tasks::{Clock, TaskGroup};
use strom_types::{ErrorCode, NodeId};
use tonic::{Response, Status};

use self::nodes::NodeReports;
use crate::active::ActiveControllerHandle;
use crate::balancer::BalancerHandle;
use crate::recovery::ControllerRecovery;
use crate::state_machine::MetadataLog;

type Answer<T> = Result<Response<T>, Status>;

/// Implements the services. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Service {
    inner: Arc<Inner>,
    /// Whether this controller is in contact with a quorum.
    has_quorum: tokio::sync::watch::Receiver<bool>,
    nodes: Arc<Mutex<NodeReports>>,
}

pub(crate) struct Inner {
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: String,
    pub(crate) active: ActiveControllerHandle,
    pub(crate) recovery: ControllerRecovery,
    pub(crate) balancer: BalancerHandle,
    pub(crate) restore_points: tokio::sync::watch::Receiver<RestorePointStatus>,
    pub(crate) log: MetadataLog,
    pub(crate) raft: RaftHandle,
    pub(crate) clock: Clock,
    /// Endpoints of the controllers from this controller's configuration.
    pub(crate) configured: BTreeMap<NodeId, String>,
    pub(crate) static_configs: ConfigMap,
    pub(crate) first_broker: FirstBrokerDelay,
    /// The tasks behind open streams.
    pub(crate) tasks: TaskGroup,
}

impl Inner {
    /// Rejects a caller from another cluster. The caller's id is empty until it knows it.
    fn check_cluster(&self, theirs: &str) -> Result<(), Status> {
        let image = self.log.image();
        let ours = Some(image.cluster_id())
            .filter(|id| !id.is_empty())
            .unwrap_or(&self.cluster_id);
        if theirs.is_empty() || theirs == ours {
            return Ok(());
        }
        let message = format!("this is cluster {ours}, not {theirs}");
        Err(to_status(&service_error(
            ErrorCode::InconsistentClusterId,
            message,
        )))
    }
}

impl Service {
    pub(crate) fn new(inner: Inner) -> Self {
        Service {
            has_quorum: quorum_check::spawn(&inner.tasks, inner.raft.clone()),
            nodes: Arc::default(),
            inner: Arc::new(inner),
        }
    }

    async fn submit(&self, command: Command) -> Result<Reply, Status> {
        let outcome = self.inner.active.submit(command).await;
        outcome.map_err(|error| self.refusal(error))
    }

    /// Converts an error to a status. NOT_CONTROLLER gets the leader's endpoint.
    fn refusal(&self, mut error: v1::ServiceError) -> Status {
        if error_code(error.code) == ErrorCode::NotController {
            let leader = self.inner.raft.status().borrow().leader;
            if let Some(leader) = leader.filter(|leader| *leader != self.inner.node_id) {
                error.leader_id = Some(leader.get());
                error.leader_endpoint = self.endpoint_of(leader);
            }
        }
        to_status(&error)
    }

    /// The address of a controller from the metadata, or from the configuration if the metadata has none.
    fn endpoint_of(&self, node: NodeId) -> String {
        let image = self.inner.log.image();
        let known = image.controllers().filter(|known| known.id.node == node).last();
        let known = known.map(|known| known.endpoint.clone());
        known
            .or_else(|| self.inner.configured.get(&node).cloned())
            .unwrap_or_default()
    }

    fn not_controller(&self) -> Status {
        self.refusal(service_error(
            ErrorCode::NotController,
            "this controller does not lead the quorum",
        ))
    }
}

fn mismatch(reply: &Reply) -> Status {
    to_status(&service_error(
        ErrorCode::UnknownServerError,
        format!("unexpected kind of reply: {reply:?}"),
    ))
}
