//! Changes connectors.

use std::collections::BTreeMap;
use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::details::READ_LIMITS;
use super::settings::ConnectCluster;
use crate::client::segment;
use crate::{Limits, RestError};

/// Workers forward changes to their leader, and wait while the group is rebalancing.
const CHANGE_LIMITS: Limits = Limits {
    time: Duration::from_secs(30),
    bytes: 4 << 20,
};

/// What to do with a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// The tasks stay assigned to their workers, but process nothing.
    Pause,
    Resume,
    /// Ends the tasks. Needs Kafka 3.5.
    Stop,
    /// Restarts the connector and all its tasks.
    Restart,
    /// Restarts only the parts that have failed.
    RestartFailed,
    RestartTask(u32),
}

impl ConnectCluster {
    pub async fn act(&self, name: &str, action: Action) -> Result<(), RestError> {
        let (method, path) = match action {
            Action::Pause => (Method::PUT, "pause".to_owned()),
            Action::Resume => (Method::PUT, "resume".to_owned()),
            Action::Stop => (Method::PUT, "stop".to_owned()),
            Action::Restart => (
                Method::POST,
                "restart?includeTasks=true&onlyFailed=false".to_owned(),
            ),
            Action::RestartFailed => (
                Method::POST,
                "restart?includeTasks=true&onlyFailed=true".to_owned(),
            ),
            Action::RestartTask(task) => (Method::POST, format!("tasks/{task}/restart")),
        };
        self.change(method, &format!("/connectors/{}/{path}", segment(name)), None)
            .await
    }

    /// The settings of a connector, with its secrets.
    pub async fn config(&self, name: &str) -> Result<BTreeMap<String, String>, RestError> {
        let path = format!("/connectors/{}/config", segment(name));
        self.client.get(&path, READ_LIMITS).await
    }

    pub async fn create(&self, name: &str, config: &BTreeMap<String, String>) -> Result<(), RestError> {
        let body = json!({"name": name, "config": config});
        self.change(Method::POST, "/connectors", Some(&body)).await
    }

    /// Replaces all settings of an existing connector.
    pub async fn set_config(&self, name: &str, config: &BTreeMap<String, String>) -> Result<(), RestError> {
        let path = format!("/connectors/{}/config", segment(name));
        self.change(Method::PUT, &path, Some(&json!(config))).await
    }

    pub async fn delete(&self, name: &str) -> Result<(), RestError> {
        let path = format!("/connectors/{}", segment(name));
        self.change(Method::DELETE, &path, None).await
    }

    async fn change(&self, method: Method, path: &str, body: Option<&Value>) -> Result<(), RestError> {
        let changed = self.client.send(method, path, body, CHANGE_LIMITS);
        changed.await.map(drop)
    }
}
