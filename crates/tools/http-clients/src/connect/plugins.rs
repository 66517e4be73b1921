//! The plugins of a Kafka Connect cluster, and the validation of their settings.

use std::collections::BTreeMap;
use std::time::Duration;

use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::details::READ_LIMITS;
use super::secrets::{HIDDEN, Secrets, is_secret_name};
use super::settings::ConnectCluster;
use crate::client::segment;
use crate::error::ErrorBody;
use crate::{Limits, RestError};

/// Plugins can connect to other systems to check the settings.
const VALIDATION_LIMITS: Limits = Limits {
    time: Duration::from_secs(30),
    bytes: 16 << 20,
};
/// Some plugins recommend every table of a database.
const RECOMMENDED_MAX: usize = 100;

/// A connector plugin.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Plugin {
    pub class: String,
    /// `source` or `sink`.
    #[serde(rename = "type")]
    pub kind: String,
    pub version: Option<String>,
}

/// The definition of a setting.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct ConfigKey {
    pub(super) name: String,
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    required: bool,
    default_value: Option<String>,
    importance: Option<String>,
    documentation: Option<String>,
    group: Option<String>,
    display_name: Option<String>,
}

impl ConfigKey {
    pub(super) fn is_password(&self) -> bool {
        self.kind == "PASSWORD"
    }
}

#[derive(Deserialize)]
struct ConfigValue {
    name: String,
    #[serde(default)]
    recommended_values: Vec<Option<String>>,
    #[serde(default)]
    errors: Vec<String>,
    #[serde(default = "yes")]
    visible: bool,
}

fn yes() -> bool {
    true
}

#[derive(Deserialize)]
struct ConfigInfo {
    /// `None` for settings that the plugin does not declare, such as `consumer.override.*`.
    definition: Option<ConfigKey>,
    value: Option<ConfigValue>,
}

#[derive(Deserialize)]
struct ConfigInfos {
    error_count: usize,
    configs: Vec<ConfigInfo>,
}

/// The settings that a plugin knows, with the errors of their values.
#[derive(Debug, Serialize)]
pub struct Validation {
    pub errors: usize,
    pub fields: Vec<Field>,
}

#[derive(Debug, Serialize)]
pub struct Field {
    pub key: String,
    #[serde(rename = "type")]
    kind: String,
    required: bool,
    default: Option<String>,
    /// `high`, `medium` or `low`.
    importance: String,
    documentation: String,
    group: String,
    title: String,
    secret: bool,
    recommended: Vec<String>,
    pub errors: Vec<String>,
}

impl ConnectCluster {
    /// All connector plugins, sorted by class.
    pub async fn plugins(&self) -> Result<Vec<Plugin>, RestError> {
        let mut plugins: Vec<Plugin> = self.client.get("/connector-plugins", READ_LIMITS).await?;
        plugins.sort_by(|a, b| a.class.cmp(&b.class));
        Ok(plugins)
    }

    /// Lets the plugin in `connector.class` check the settings.
    pub async fn validate(&self, config: &BTreeMap<String, String>) -> Result<Validation, RestError> {
        let class = config.get("connector.class").map_or("", String::as_str);
        let path = format!("/connector-plugins/{}/config/validate", segment(class));
        let settings = json!(config);
        let checked = self
            .client
            .send(Method::PUT, &path, Some(&settings), VALIDATION_LIMITS);
        let body = checked.await.map_err(without_plugin_details)?;
        let found: ConfigInfos = serde_json::from_slice(&body).map_err(|_| RestError::Malformed)?;
        let definitions = found.configs.iter().filter_map(|one| one.definition.as_ref());
        let declared = definitions
            .filter(|key| key.is_password())
            .map(|key| key.name.clone());
        // Errors can quote the values.
        let secrets = Secrets::of(config, Some(&declared.collect()));
        let fields = found.configs.into_iter();
        Ok(Validation {
            errors: found.error_count,
            fields: fields.filter_map(|one| Field::of(one, &secrets)).collect(),
        })
    }
}

/// For an unknown class, workers return an internal error with a long description of each plugin.
fn without_plugin_details(error: RestError) -> RestError {
    let name = error.message().and_then(|message| {
        let (_, rest) = message.split_once("which name matches ")?;
        Some(rest.split_once(", available connectors are")?.0)
    });
    let message = name.map(|name| format!("connector.class: the workers have no plugin {name}"));
    match message {
        Some(message) => RestError::Refused(StatusCode::BAD_REQUEST, ErrorBody { message }),
        None => error,
    }
}

impl Field {
    /// `None` for a setting that the plugin hides, unless it has errors.
    fn of(info: ConfigInfo, secrets: &Secrets) -> Option<Self> {
        let value = info
            .value
            .filter(|value| value.visible || !value.errors.is_empty())?;
        let definition = info.definition.unwrap_or_else(|| ConfigKey {
            name: value.name,
            kind: "STRING".to_owned(),
            ..ConfigKey::default()
        });
        let secret = definition.is_password() || is_secret_name(&definition.name);
        let text = Option::<String>::unwrap_or_default;
        let recommended = value.recommended_values.into_iter().flatten();
        Some(Field {
            title: text(definition.display_name),
            default: definition
                .default_value
                .map(|value| if secret { HIDDEN.to_owned() } else { value }),
            key: definition.name,
            kind: definition.kind.to_lowercase(),
            required: definition.required,
            importance: text(definition.importance).to_lowercase(),
            documentation: text(definition.documentation),
            group: text(definition.group),
            recommended: recommended.take(RECOMMENDED_MAX).collect(),
            errors: value.errors.iter().map(|error| secrets.hide_in(error)).collect(),
            secret,
        })
    }
}
