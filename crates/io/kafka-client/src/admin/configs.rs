//! Configs of topics, brokers and groups: reading and changing them.

use std::collections::BTreeMap;

use strom_config::SourceConfig;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::describe_configs_request::DescribeConfigsResource;
use strom_kafka_codec::messages::describe_configs_response::DescribeConfigsResult;
use strom_kafka_codec::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use strom_kafka_codec::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
    ListConfigResourcesResponse,
};
use strom_types::ErrorCode;

use super::units::config_value;
use crate::{Client, Deadline, KafkaError, Target};

/// Number of topics in one DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 1000;

/// Kafka's `ConfigResource.Type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceKind {
    Topic,
    Broker,
    BrokerLogger,
    ClientMetrics,
    Group,
}

impl ResourceKind {
    fn id(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::BrokerLogger => "broker-logger",
            Self::ClientMetrics => "client-metrics",
            Self::Group => "group",
        }
    }
}

/// What has the configs. An empty broker name means the default of all brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    pub kind: ResourceKind,
    pub name: String,
}

impl Resource {
    pub fn topic(name: &str) -> Self {
        Self {
            kind: ResourceKind::Topic,
            name: name.to_owned(),
        }
    }

    pub fn broker(id: i32) -> Self {
        Self {
            kind: ResourceKind::Broker,
            name: id.to_string(),
        }
    }

    /// For messages: `topic orders`.
    pub fn subject(&self) -> String {
        match (self.kind, self.name.as_str()) {
            (ResourceKind::Broker, "") => "the default of all brokers".to_owned(),
            (kind, name) => format!("{} {name}", kind.name()),
        }
    }

    /// Only the broker itself knows its static configs and its loggers. Every broker knows all other configs.
    fn target(&self) -> Target<'static> {
        match self.kind {
            ResourceKind::Broker | ResourceKind::BrokerLogger => {
                self.name.parse().map_or(Target::Any, Target::Broker)
            }
            _ => Target::Any,
        }
    }
}

/// A config with its effective value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub key: String,
    /// `None` if it is null or secret.
    pub value: Option<String>,
    pub source: &'static str,
    pub is_default: bool,
    pub read_only: bool,
    pub sensitive: bool,
    pub kind: &'static str,
    pub documentation: Option<String>,
    /// Other places where the config is set, as source, key and value. The first one takes precedence.
    pub synonyms: Vec<(&'static str, String, Option<String>)>,
}

impl<'a> From<&'a ConfigEntry> for SourceConfig<'a> {
    fn from(entry: &'a ConfigEntry) -> Self {
        SourceConfig {
            key: &entry.key,
            value: entry.value.as_deref(),
            is_own: entry.source == source_name(TOPIC_SOURCE),
        }
    }
}

/// The `ConfigSource` of topic configs.
const TOPIC_SOURCE: i8 = 1;

/// The name of a `ConfigSource`.
fn source_name(id: i8) -> &'static str {
    match id {
        1 => "topic",
        2 => "broker",
        3 => "cluster",
        4 => "static",
        5 => "default",
        6 => "logger",
        7 => "client-metrics",
        8 => "group",
        _ => "unknown",
    }
}

fn kind_name(id: i8) -> &'static str {
    match id {
        1 => "boolean",
        2 => "string",
        3 => "int",
        4 => "short",
        5 => "long",
        6 => "double",
        7 => "list",
        8 => "class",
        9 => "password",
        _ => "unknown",
    }
}

fn text(value: Option<&ByteStr>) -> Option<String> {
    value.map(|value| value.as_str().to_owned())
}

fn entries_of(result: &DescribeConfigsResult) -> Vec<ConfigEntry> {
    let mut entries: Vec<ConfigEntry> = result
        .configs
        .iter()
        .map(|config| ConfigEntry {
            key: config.name.as_str().to_owned(),
            value: text(config.value.as_ref()),
            source: source_name(config.config_source),
            is_default: config.config_source == 5,
            read_only: config.read_only,
            sensitive: config.is_sensitive,
            kind: kind_name(config.config_type),
            documentation: text(config.documentation.as_ref()),
            synonyms: config
                .synonyms
                .iter()
                .map(|other| {
                    (
                        source_name(other.source),
                        other.name.as_str().to_owned(),
                        text(other.value.as_ref()),
                    )
                })
                .collect(),
        })
        .collect();
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    entries
}

/// What to do with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    Set,
    Delete,
    /// Adds to a list.
    Append,
    /// Removes from a list.
    Subtract,
}

/// A change, its key and value.
pub type Alteration = (ConfigChange, String, Option<String>);

impl Client {
    /// The configs of one resource, sorted by key.
    pub async fn describe_configs(&self, resource: &Resource) -> Result<Vec<ConfigEntry>, KafkaError> {
        let subject = format!("configs of {}", resource.subject());
        let build = |version: i16, _: Deadline| DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: resource.kind.id(),
                resource_name: ByteStr::from(resource.name.clone()),
                configuration_keys: None,
            }],
            include_synonyms: true,
            include_documentation: version >= 3,
        };
        let failure = |result: &DescribeConfigsResult| {
            KafkaError::from_code(&subject, result.error_code, result.error_message.as_deref())
        };
        // Another request would not find the topic either.
        let retriable = |error: &KafkaError| !error.is_unknown_topic();
        let response = self
            .request(resource.target(), &subject, build, |r| {
                r.results.iter().find_map(failure).filter(retriable)
            })
            .await?;
        match response.results.first() {
            Some(result) => failure(result).map_or_else(|| Ok(entries_of(result)), Err),
            None => Ok(Vec::new()),
        }
    }

    /// The names of all client metrics subscriptions.
    pub async fn client_metrics_subscriptions(&self) -> Result<Vec<String>, KafkaError> {
        let kind = ResourceKind::ClientMetrics;
        let subject = "client-metrics subscriptions";
        // Version 0 lists nothing else.
        let build = |version: i16, _: Deadline| ListConfigResourcesRequest {
            resource_types: if version == 0 { Vec::new() } else { vec![kind.id()] },
        };
        let failure = |response: &ListConfigResourcesResponse| {
            KafkaError::from_code(subject, response.error_code, None)
        };
        let response = self.request_ok(Target::Any, subject, build, failure).await?;
        let names = response.config_resources.iter();
        Ok(names
            .map(|resource| resource.resource_name.as_str().to_owned())
            .collect())
    }

    /// One config of many topics, by topic. Leaves out topics that were deleted or that the caller may not describe.
    pub async fn topics_config(
        &self,
        topics: &[String],
        key: &str,
    ) -> Result<BTreeMap<String, String>, KafkaError> {
        let found = self.topics_configs(topics, Some(&[key])).await?.into_iter();
        let value = |(topic, entries): (String, Result<Vec<ConfigEntry>, KafkaError>)| {
            let entry = entries.ok()?.into_iter().find(|entry| entry.key == key)?;
            Some((topic, entry.value?))
        };
        Ok(found.filter_map(value).collect())
    }

    /// Configs of many topics, by topic, or the error of that topic. Leaves out topics that were deleted. `keys` is
    /// `None` for all configs.
    pub async fn topics_configs(
        &self,
        topics: &[String],
        keys: Option<&[&str]>,
    ) -> Result<BTreeMap<String, Result<Vec<ConfigEntry>, KafkaError>>, KafkaError> {
        let wanted = |key: &&str| ByteStr::from((*key).to_owned());
        let mut found = BTreeMap::new();
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let build = |_: i16, _: Deadline| DescribeConfigsRequest {
                resources: chunk
                    .iter()
                    .map(|topic| DescribeConfigsResource {
                        resource_type: ResourceKind::Topic.id(),
                        resource_name: ByteStr::from(topic.clone()),
                        configuration_keys: keys.map(|keys| keys.iter().map(wanted).collect()),
                    })
                    .collect(),
                include_synonyms: false,
                include_documentation: false,
            };
            let subject = format!("configs of {} topics", chunk.len());
            let response = self.request(Target::Any, &subject, build, |_| None).await?;
            for result in &response.results {
                let topic = result.resource_name.as_str().to_owned();
                let subject = format!("configs of topic {topic}");
                match KafkaError::from_code(subject, result.error_code, result.error_message.as_deref()) {
                    None => found.insert(topic, Ok(entries_of(result))),
                    Some(error) if error.is_unknown_topic() => None,
                    Some(error) => found.insert(topic, Err(error)),
                };
            }
        }
        Ok(found)
    }

    /// Changes all of these configs of a resource, or none if one is invalid. With `validate_only`, only checks them.
    pub async fn alter_configs(
        &self,
        resource: &Resource,
        alterations: &[Alteration],
        validate_only: bool,
    ) -> Result<(), KafkaError> {
        let subject = format!("altering {}", resource.subject());
        let build = |_: i16, _: Deadline| IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: resource.kind.id(),
                resource_name: ByteStr::from(resource.name.clone()),
                configs: alterations.iter().map(alterable).collect(),
            }],
            validate_only,
        };
        let failure = |response: &strom_kafka_codec::messages::IncrementalAlterConfigsResponse| {
            response.responses.iter().find_map(|result| {
                KafkaError::from_code(&subject, result.error_code, result.error_message.as_deref())
            })
        };
        let may_pass = |error: &KafkaError| !error.is_unknown_topic();
        let error_of = |response: &_| failure(response).filter(may_pass);
        let response = match self.request(resource.target(), &subject, build, error_of).await {
            // A broker that is down has no address, but Strom's gateways still accept changes of its configs.
            Err(error) if error.code() == Some(ErrorCode::BrokerNotAvailable) => {
                self.request(Target::Any, &subject, build, error_of).await?
            }
            other => other?,
        };
        failure(&response).map_or(Ok(()), Err)
    }
}

fn alterable((change, key, value): &Alteration) -> AlterableConfig {
    AlterableConfig {
        name: ByteStr::from(key.clone()),
        config_operation: match change {
            ConfigChange::Set => 0,
            ConfigChange::Delete => 1,
            ConfigChange::Append => 2,
            ConfigChange::Subtract => 3,
        },
        value: value.as_deref().map(|value| match change {
            ConfigChange::Set => ByteStr::from(config_value(key, value).into_owned()),
            _ => ByteStr::from(value.to_owned()),
        }),
    }
}
