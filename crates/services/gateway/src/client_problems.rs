//! Records the requests that this gateway refuses or throttles, for the diagnosis of the cluster.

use strom_history::{ClientEvent, ClientProblems};
use strom_locks::Mutex;
use strom_proto::v1::ClientProblem;
use strom_proto::v1::client_problem::Kind;
use strom_security::acl::Operation;
use strom_tasks::Clock;

use crate::login::LoginFailure;
use crate::net::ConnectionInfo;

/// The client ids of the command line and the console.
const TOOLS: [&str; 2] = ["strom-cli", "strom-console"];

pub(crate) struct ClientProblemLog {
    clock: Clock,
    problems: Mutex<ClientProblems>,
}

impl ClientProblemLog {
    pub(crate) fn new(clock: Clock) -> Self {
        ClientProblemLog {
            clock,
            problems: Mutex::default(),
        }
    }

    /// Adds the user and the host of the connection to the event.
    pub(crate) fn record(&self, connection: &ConnectionInfo, event: ClientEvent<'_>) {
        // Tools try everything that they could show.
        let is_lookup = event.kind == Kind::UnknownTopic || event.operation == Operation::Describe.name();
        if is_lookup && TOOLS.contains(&event.client_id) {
            return;
        }
        let user = connection.login.client().principal.to_string();
        self.record_for(connection, ClientEvent { user: &user, ..event });
    }

    pub(crate) fn record_login(&self, connection: &ConnectionInfo, failure: &LoginFailure) {
        let event = ClientEvent {
            kind: Kind::FailedLogin,
            user: failure.user.as_deref().unwrap_or_default(),
            detail: &failure.reason,
            ..ClientEvent::default()
        };
        self.record_for(connection, event);
    }

    fn record_for(&self, connection: &ConnectionInfo, event: ClientEvent<'_>) {
        let (host, now) = (connection.peer.ip().to_string(), self.clock.mono());
        self.problems
            .lock()
            .record(now, ClientEvent { host: &host, ..event });
    }

    pub(crate) fn report(&self) -> Vec<ClientProblem> {
        self.problems.lock().report(self.clock.mono())
    }
}
