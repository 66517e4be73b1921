//! Records what goes wrong for the clients of this gateway, for the diagnosis of the cluster.

mod connections;
mod errors;
mod waits;

use std::sync::Arc;

use strom_grpc_client::MetadataCache;
use strom_history::{ClientEvent, ClientProblems};
use strom_kafka_codec::{ApiKey, Resource};
use strom_locks::Mutex;
use strom_metadata::{Image, TRANSACTION_PROBLEMS_LEVEL};
use strom_proto::v1::client_problem::Kind;
use strom_proto::v1::{ClientProblem, NodeStatus};
use strom_security::acl::{Operation, ResourceType};
use strom_tasks::Clock;
use strom_types::{BrokerId, TopicId};

use self::connections::connection_usage;
use crate::login::LoginFailure;
use crate::net::ConnectionInfo;

/// The client ids of the command line and the console.
pub(crate) const TOOLS: [&str; 2] = ["strom-cli", "strom-console"];

pub(crate) struct ClientProblemLog {
    clock: Clock,
    metadata: MetadataCache,
    problems: Mutex<ClientProblems>,
}

impl ClientProblemLog {
    pub(crate) fn new(clock: Clock, metadata: MetadataCache) -> Self {
        ClientProblemLog {
            clock,
            metadata,
            problems: Mutex::default(),
        }
    }

    /// Adds the user, the host and the broker of the connection to the event.
    pub(crate) fn record(&self, connection: &ConnectionInfo, event: &ClientEvent<'_>) {
        if TOOLS.contains(&event.client_id) && is_usual_for_tools(event) {
            return;
        }
        let principal = &connection.login.client().principal;
        self.add(&ClientEvent {
            user: if connection.login.is_done() {
                principal.as_str()
            } else {
                ""
            },
            host: Some(connection.peer.ip()),
            broker_id: connection.broker.map(BrokerId::get),
            ..*event
        });
    }

    pub(crate) fn record_login(&self, connection: &ConnectionInfo, failure: &LoginFailure) {
        self.add(&ClientEvent {
            kind: Kind::FailedLogin,
            user: failure.user.as_deref().unwrap_or_default(),
            host: Some(connection.peer.ip()),
            detail: &failure.reason,
            ..ClientEvent::default()
        });
    }

    fn add(&self, event: &ClientEvent<'_>) {
        let now = self.clock.mono();
        self.problems.lock().record(now, event);
    }

    pub(crate) fn report(&self) -> Vec<ClientProblem> {
        self.problems.lock().report(self.clock.mono())
    }

    /// The part of the gateway's status that is about clients.
    pub(crate) fn status(&self, connections: &[Arc<ConnectionInfo>]) -> NodeStatus {
        self.record_waiting(connections, self.clock.mono());
        let client_problems = self.report();
        let is_at_limit = (client_problems.iter()).any(|problem| problem.kind() == Kind::ConnectionLimit);
        NodeStatus {
            client_problems,
            connection_usage: is_at_limit.then(|| connection_usage(connections)).flatten(),
            ..NodeStatus::default()
        }
    }
}

/// Tools try everything that they could show, report errors themselves, and wait for long operations. They count as
/// clients if the cluster cannot take or return their records.
fn is_usual_for_tools(event: &ClientEvent<'_>) -> bool {
    let has_records = [ApiKey::Produce.name(), ApiKey::Fetch.name()].contains(&event.operation);
    match event.kind {
        Kind::UnknownTopic | Kind::Abandoned | Kind::ClosedConnection => true,
        Kind::Error => !(has_records && event.is_transient),
        Kind::Waiting => !has_records,
        // The scan for hanging transactions needs Read, which a monitoring user should not be advised to get.
        Kind::MissingAcl if event.detail == ApiKey::DescribeProducers.name() => true,
        _ => event.operation == Operation::Describe.name(),
    }
}

/// An event for the one resource that decides about a request: its coordinator's key, or else its topic.
fn event_for<'a>(api: ApiKey, at: Resource<'a>, image: &'a Image) -> ClientEvent<'a> {
    let by_id = || Some(&*image.topic(TopicId(at.topic_id))?.name);
    let topic = at.topic.map(|name| name.as_str()).or_else(by_id);
    let goes_to_leaders = matches!(
        api,
        ApiKey::Produce | ApiKey::ShareFetch | ApiKey::ShareAcknowledge
    );
    let (resource_type, resource, partition) = match (at.group, at.transactional_id, topic) {
        (_, _, Some(topic)) if goes_to_leaders => (ResourceType::Topic.name(), topic, at.partition),
        (Some(group), ..) => (ResourceType::Group.name(), group.as_str(), None),
        (_, Some(_), _) if image.feature_level() < TRANSACTION_PROBLEMS_LEVEL => ("", "", None),
        (_, Some(id), _) => (ResourceType::TransactionalId.name(), id.as_str(), None),
        (_, _, Some(topic)) => (ResourceType::Topic.name(), topic, at.partition),
        (None, None, None) => ("", "", None),
    };
    ClientEvent {
        operation: api.name(),
        resource_type,
        resource,
        partition,
        ..ClientEvent::default()
    }
}
