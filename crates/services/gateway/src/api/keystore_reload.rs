//! Reloads a listener's keystore and truststore when a client sets their configs again, as Kafka does (KIP-226).
//!
//! Nothing is stored, because the listeners belong to gateways, which have no broker id. So the values must be those of
//! the static configuration. The other gateways notice the new files by themselves.

use std::collections::BTreeSet;
use std::path::Path;

use strom_config::ConfigMap;
use strom_proto::v1;
use strom_proto::v1::ConfigResourceType;
use strom_proto::v1::config_op::Kind;
use strom_types::{BrokerId, ErrorCode};
use tokio::task::spawn_blocking;

use super::Call;
use super::admin::ApiError;
use super::describe_configs::static_config_of;

const KEYS: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// A value for `listener.name.<listener>.<key>` of one broker.
struct StoreConfig<'a> {
    listener: String,
    key: &'a str,
    value: &'a str,
}

impl<'a> StoreConfig<'a> {
    fn of(resource: &v1::AlterConfigsResource, op: &'a v1::ConfigOp) -> Option<Self> {
        let is_broker =
            resource.resource_type() == ConfigResourceType::Broker && !resource.resource_name.is_empty();
        let (listener, key) = op.key.strip_prefix("listener.name.")?.split_once('.')?;
        let value = op.value.as_deref()?.trim();
        (is_broker && op.kind() == Kind::Set && KEYS.contains(&key)).then(|| StoreConfig {
            listener: listener.to_ascii_lowercase(),
            key,
            value,
        })
    }

    fn name(&self) -> String {
        format!("listener.name.{}.{}", self.listener, self.key)
    }

    fn is_password(&self) -> bool {
        self.key.ends_with(".password")
    }

    /// Whether a process with these static values uses this value.
    fn is_in(&self, values: &ConfigMap) -> bool {
        let current = values.get(&self.name()).or_else(|| values.get(self.key));
        let current = current.map_or("", |current| current.trim());
        match self.key.rsplit('.').next() {
            // The type is detected from the file's content.
            Some("type") => true,
            Some("location") => Path::new(current) == Path::new(self.value),
            _ => current == self.value,
        }
    }
}

/// The resource without the operations that [`reload_stores`] carries out.
pub(super) fn without_reloads(resource: &v1::AlterConfigsResource) -> v1::AlterConfigsResource {
    let mut stored = resource.clone();
    stored.ops.retain(|op| StoreConfig::of(resource, op).is_none());
    stored
}

/// Reloads the stores of the listeners that the resource names. Fails if it has other values than the static
/// configuration, or if the files are unusable.
pub(super) async fn reload_stores(call: &Call, resource: &v1::AlterConfigsResource) -> Result<(), ApiError> {
    let configs: Vec<StoreConfig<'_>> = resource
        .ops
        .iter()
        .filter_map(|op| StoreConfig::of(resource, op))
        .collect();
    let refused = |message: String| ApiError::refused(ErrorCode::InvalidRequest, message);
    let own = call.gateway.config().settings.static_layer();
    let mut changed = configs.iter().find(|config| !config.is_in(own));
    let has_other_files = configs
        .iter()
        .any(|config| !config.is_password() && !config.is_in(own));
    // They may be the files of the gateway in that broker's process. Brokers do not return their passwords.
    if has_other_files && let Ok(id) = resource.resource_name.parse::<i32>() {
        let image = call.gateway.metadata().image();
        if let Ok(values) = static_config_of(call, &image, BrokerId(id)).await {
            changed = configs
                .iter()
                .find(|config| !config.is_password() && !config.is_in(&values));
        }
    }
    if let Some(config) = changed {
        return Err(refused(format!(
            "Cannot change {} at run time. To renew a certificate, replace the file at the configured location. To use \
             another value, change the configuration and restart the gateways.",
            config.name()
        )));
    }
    let listeners: BTreeSet<String> = configs.into_iter().map(|config| config.listener).collect();
    for listener in listeners {
        // Other listeners, such as Kafka's listener between brokers, have nothing to reload here.
        let Some(tls) = call.gateway.listener_tls(&listener) else {
            continue;
        };
        let reloaded = spawn_blocking(move || tls.reload()).await;
        reloaded
            .map_err(|_| ApiError::timed_out())?
            .map_err(|(key, problem)| {
                refused(format!(
                    "The listener {listener} keeps its certificates: {key}: {problem}"
                ))
            })?;
    }
    Ok(())
}
