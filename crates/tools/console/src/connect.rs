//! The state of Kafka Connect clusters, shared by all users of the console.

use std::sync::Arc;
use std::time::Duration;

use strom_http_clients::RestError;
use strom_http_clients::connect::{ConnectCluster, ConnectOverview};
use strom_locks::Mutex;
use strom_tasks::Clock;
use tokio::time::timeout;

use crate::cached::Cached;
use crate::error::{ApiError, ErrorKind};
use crate::service_error::service_error;

/// How long the first page waits for the connectors. The fetch continues in the background.
const PATIENCE: Duration = Duration::from_millis(500);

type OverviewResult = Result<Arc<ConnectOverview>, ApiError>;

/// A Kafka Connect cluster with its cached state.
pub(crate) struct ConnectService {
    pub(crate) cluster: ConnectCluster,
    overview: Cached<ConnectOverview>,
    /// The result of the last fetch, even if it is old.
    last_overview: Mutex<Option<OverviewResult>>,
}

impl ConnectService {
    pub(crate) fn new(cluster: ConnectCluster, clock: Clock) -> Self {
        ConnectService {
            cluster,
            overview: Cached::new(clock),
            last_overview: Mutex::default(),
        }
    }

    /// The name in error messages.
    pub(crate) fn title(&self) -> String {
        format!("Kafka Connect {}", self.cluster.name)
    }

    /// The error of an API request that needed this cluster.
    pub(crate) fn error(&self, error: &RestError) -> ApiError {
        service_error(&self.title(), error)
    }

    /// The cached state, or a new one if that is too old. `fresh` fetches it again.
    pub(crate) async fn overview(&self, fresh: bool) -> OverviewResult {
        let fetch = async {
            let found = self.cluster.overview().await;
            found.map_err(|error| self.error(&error))
        };
        let overview = self.overview.get(fresh, fetch).await;
        *self.last_overview.lock() = Some(overview.clone());
        overview
    }

    /// The last known state if the workers respond slowly. `None` if there is none yet.
    pub(crate) async fn overview_soon(self: &Arc<Self>) -> Option<OverviewResult> {
        let service = Arc::clone(self);
        // Dropping this task's handle does not stop it, so the next call finds its result.
        let task = tokio::spawn(async move { service.overview(false).await });
        match timeout(PATIENCE, task).await {
            Ok(Ok(overview)) => Some(overview),
            _ => self.last_overview.lock().clone(),
        }
    }
}

/// The cluster with this name.
pub(crate) fn find<'a>(
    services: &'a [Arc<ConnectService>],
    name: &str,
) -> Result<&'a Arc<ConnectService>, ApiError> {
    let found = services.iter().find(|service| service.cluster.name == name);
    found.ok_or_else(|| match services.is_empty() {
        true => ApiError::new(
            ErrorKind::Unsupported,
            "this console does not know Kafka Connect: start it with --connect NAME=URL",
        ),
        false => ApiError::new(
            ErrorKind::NotFound,
            format!("there is no Kafka Connect cluster {name}"),
        ),
    })
}
