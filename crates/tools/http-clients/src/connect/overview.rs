//! All connectors of a cluster, without their stack traces.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::connector::{Connector, ConnectorResponse};
use super::details::READ_LIMITS;
use super::secrets::Secrets;
use super::settings::ConnectCluster;
use crate::{Limits, RestError};

/// 1,000 connectors with 10 failed tasks each need this size.
const LIST_LIMITS: Limits = Limits {
    time: Duration::from_secs(5),
    bytes: 64 << 20,
};
/// Number of failed connectors whose topics and passwords are fetched.
const FAILED_MAX: usize = 20;

/// The connectors of a cluster.
#[derive(Debug)]
pub struct ConnectOverview {
    /// The id of the Kafka cluster that the workers use.
    pub kafka_cluster_id: Option<String>,
    pub version: String,
    /// Sorted by name.
    pub connectors: Vec<ConnectorSummary>,
}

/// A connector without its stack traces.
#[derive(Clone, Debug, Serialize)]
pub struct ConnectorSummary {
    pub connect: String,
    pub connector: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub class: String,
    pub state: String,
    pub tasks: usize,
    pub failed_tasks: usize,
    /// The most useful line of the first error.
    pub error: Option<String>,
    /// The same line without the values of settings that could contain a secret.
    #[serde(skip)]
    public_error: Option<String>,
    pub group: Option<String>,
    #[serde(skip)]
    pub has_failed: bool,
    /// The topics that a failed connector has used. Empty for other connectors.
    #[serde(skip)]
    pub topics: Vec<String>,
}

/// The response to `GET /`.
#[derive(Deserialize)]
struct ServerInfo {
    version: String,
    kafka_cluster_id: Option<String>,
}

impl ConnectCluster {
    pub async fn names(&self) -> Result<Vec<String>, RestError> {
        self.client.get("/connectors", READ_LIMITS).await
    }

    pub async fn overview(&self) -> Result<ConnectOverview, RestError> {
        let (server, connectors) = tokio::join!(
            self.client.get::<ServerInfo>("/", READ_LIMITS),
            self.client.get::<BTreeMap<String, ConnectorResponse>>(
                "/connectors?expand=info&expand=status",
                LIST_LIMITS
            ),
        );
        let (server, connectors) = (server?, connectors?);
        // Errors can quote passwords.
        let failed = connectors
            .values()
            .filter(|response| response.status.has_failed());
        let failed = failed
            .take(FAILED_MAX)
            .map(|response| self.passwords_of(&response.info.config));
        join_all(failed).await;
        let connectors = connectors.into_values().map(|response| {
            let passwords = self.known_passwords(&response.info.config);
            let secrets = Secrets::of(&response.info.config, passwords.as_deref());
            let public = Connector::of(response.clone(), &Secrets::of_public(&response.info.config));
            ConnectorSummary::of(&self.name, Connector::of(response, &secrets), error_line(&public))
        });
        let mut connectors: Vec<ConnectorSummary> = connectors.collect();
        let failed = connectors.iter_mut().filter(|one| one.has_failed);
        let failed = failed.take(FAILED_MAX).map(|one| async move {
            let topics = self.topics(&one.connector).await;
            one.topics = topics.ok().flatten().unwrap_or_default();
        });
        join_all(failed).await;
        Ok(ConnectOverview {
            kafka_cluster_id: server.kafka_cluster_id,
            version: server.version,
            connectors,
        })
    }
}

impl ConnectorSummary {
    /// For users who may not change the connector.
    pub fn to_public(&self) -> Self {
        ConnectorSummary {
            error: self.public_error.clone(),
            ..self.clone()
        }
    }

    fn of(connect: &str, connector: Connector, public_error: Option<String>) -> Self {
        ConnectorSummary {
            connect: connect.to_owned(),
            tasks: connector.tasks.len(),
            failed_tasks: connector.failed_tasks(),
            has_failed: connector.has_failed(),
            error: error_line(&connector),
            public_error,
            connector: connector.connector,
            kind: connector.kind,
            class: connector.class,
            state: connector.state,
            group: connector.group,
            topics: Vec::new(),
        }
    }
}

fn error_line(connector: &Connector) -> Option<String> {
    let error = connector.first_error()?;
    Some(error.cause.clone().unwrap_or_else(|| error.summary.clone()))
}
