//! A single connector with its errors, settings and topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::connector::{Connector, ConnectorResponse};
use super::plugins::ConfigKey;
use super::secrets::Secrets;
use super::settings::ConnectCluster;
use crate::client::segment;
use crate::{Limits, RestError};

pub(super) const READ_LIMITS: Limits = Limits {
    time: Duration::from_secs(5),
    bytes: 4 << 20,
};

/// The setting that names the plugin.
const CLASS: &str = "connector.class";

#[derive(Clone, Debug, Serialize)]
pub struct ConnectorDetails {
    #[serde(flatten)]
    pub connector: Connector,
    pub config: Vec<Setting>,
    /// The topics that the connector has used. `None` if the workers do not track them.
    pub topics: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Setting {
    pub key: String,
    /// Without passwords.
    pub value: String,
    pub secret: bool,
}

impl ConnectCluster {
    /// Hides the secrets that can be recognized. Only for users who may change the connector.
    pub async fn describe(&self, name: &str) -> Result<ConnectorDetails, RestError> {
        self.details(name, false).await
    }

    /// Hides all values that could contain a secret.
    pub async fn describe_public(&self, name: &str) -> Result<ConnectorDetails, RestError> {
        self.details(name, true).await
    }

    async fn details(&self, name: &str, is_public: bool) -> Result<ConnectorDetails, RestError> {
        let path = format!("/connectors/{}", segment(name));
        let status_path = format!("{path}/status");
        let (info, status, topics) = tokio::join!(
            self.client.get(&path, READ_LIMITS),
            self.client.get(&status_path, READ_LIMITS),
            self.topics(name),
        );
        let response = ConnectorResponse {
            info: info?,
            status: status?,
        };
        let config = response.info.config.clone();
        let secrets = match is_public {
            true => Secrets::of_public(&config),
            false => {
                let passwords = self.passwords_of(&config).await;
                Secrets::of(&config, passwords.as_deref())
            }
        };
        let settings = config.iter().map(|(key, value)| Setting {
            key: key.clone(),
            value: secrets.hide_value(key, value),
            secret: secrets.contains(key),
        });
        Ok(ConnectorDetails {
            config: settings.collect(),
            connector: Connector::of(response, &secrets),
            topics: topics?,
        })
    }

    /// The settings that the connector's plugin declares as passwords. `None` if the workers do not return them: they
    /// need Kafka 3.2 and the plugin.
    pub(super) async fn passwords_of(
        &self,
        config: &BTreeMap<String, String>,
    ) -> Option<Arc<BTreeSet<String>>> {
        let class = config.get(CLASS)?;
        if let Some(known) = self.known_passwords(config) {
            return Some(known);
        }
        let path = format!("/connector-plugins/{}/config", segment(class));
        let keys: Vec<ConfigKey> = self.client.get(&path, READ_LIMITS).await.ok()?;
        let passwords = keys.into_iter().filter(ConfigKey::is_password);
        let passwords: Arc<BTreeSet<String>> = Arc::new(passwords.map(|key| key.name).collect());
        self.passwords
            .lock()
            .insert(class.clone(), Arc::clone(&passwords));
        Some(passwords)
    }

    /// The result of an earlier call of [`Self::passwords_of`] for the same plugin.
    pub(super) fn known_passwords(&self, config: &BTreeMap<String, String>) -> Option<Arc<BTreeSet<String>>> {
        let passwords = self.passwords.lock();
        let known = config.get(CLASS).and_then(|class| passwords.get(class));
        known.cloned()
    }

    /// The topics that a connector has used since its creation. `None` if the workers do not track them.
    pub(super) async fn topics(&self, name: &str) -> Result<Option<Vec<String>>, RestError> {
        #[derive(Deserialize)]
        struct ActiveTopics {
            topics: Vec<String>,
        }
        let path = format!("/connectors/{}/topics", segment(name));
        let found: Result<BTreeMap<String, ActiveTopics>, _> = self.client.get(&path, READ_LIMITS).await;
        match found {
            Ok(found) => {
                let mut topics: Vec<String> = found.into_values().flat_map(|active| active.topics).collect();
                topics.sort();
                Ok(Some(topics))
            }
            // Topic tracking can be disabled, and workers before Kafka 2.5 have none.
            Err(RestError::Refused(..)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
