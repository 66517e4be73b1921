//! DescribeConfigs (key 32): returns the configuration of resources, with the source of each value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use strom_config::{
    ConfigMap, Entry, Kind, Source, describe_broker, describe_client_metrics, describe_cluster_default,
    describe_group, describe_loggers, is_controller_key,
};
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::describe_configs_request::DescribeConfigsResource;
use strom_kafka_codec::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use strom_kafka_codec::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{ConfigResource, HEALTH_LEVEL, Image};
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_telemetry::DEFAULT_FILTER;
use strom_types::{BrokerId, ErrorCode, validate_topic_name};

use super::admin::ApiError;
use super::call::unary;
use super::concurrent::join_all;
use super::config_layers::Layers;
use super::delete_topics::pending_deletion;
use super::list_config_resources::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC, acl_resource};
use super::{Call, Start};

/// Limits the reply: groups and client metrics subscriptions can be described even if they do not exist.
const UNBACKED_RESOURCES_MAX: usize = 2_000;
const SOURCES_SINCE_VERSION: i16 = 1;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    let image = call.gateway.metadata().image();
    let mut layers = Layers::of_cluster(&call, &image);
    let mut has_asked_brokers = false;
    let static_configs = match call.may_on_cluster(Operation::DescribeConfigs) {
        true => static_configs_of(&call, &image, &request.resources).await,
        false => StaticConfigs::new(),
    };
    let mut unbacked = 0;
    let mut results = Vec::new();
    // A resource that is requested twice is described once, because descriptions are much larger than names.
    let named: Vec<_> = request
        .resources
        .into_iter()
        .unique_by(|one| (one.resource_type, one.resource_name.clone()))
        .collect();
    for resource in named {
        unbacked += usize::from(matches!(resource.resource_type, GROUP | CLIENT_METRICS));
        let entries = if unbacked > UNBACKED_RESOURCES_MAX {
            Err(invalid("Too many groups or subscriptions in one request."))
        } else {
            let (resource_type, name) = acl_resource(resource.resource_type, &resource.resource_name);
            let allowed = call.check(Operation::DescribeConfigs, resource_type, name);
            if allowed.is_ok() && !has_asked_brokers && matches!(resource.resource_type, TOPIC | GROUP) {
                layers = Layers::in_force(&call, &image).await;
                has_asked_brokers = true;
            }
            allowed
                .map_err(|code| ApiError::refused(code, code.name()))
                .and_then(|()| entries(&image, &layers, &static_configs, &resource))
        };
        let options = DescribeOptions {
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
            sources: call.version >= SOURCES_SINCE_VERSION,
        };
        results.push(result(resource, entries, options));
    }
    DescribeConfigsResponse {
        results,
        ..Default::default()
    }
}

/// The static configurations of the requested brokers. Keys that the active controller decides have its values.
type StaticConfigs = BTreeMap<BrokerId, Result<ConfigMap, ApiError>>;

async fn static_configs_of(
    call: &Call,
    image: &Image,
    resources: &[DescribeConfigsResource],
) -> StaticConfigs {
    let named = resources
        .iter()
        .filter(|resource| matches!(resource.resource_type, BROKER | BROKER_LOGGER));
    let ids: BTreeSet<BrokerId> = named
        .filter_map(|resource| broker(image, &resource.resource_name).ok())
        .collect();
    let lookups = ids
        .into_iter()
        .map(|id| async move { (id, static_config_of(call, image, id).await) });
    let mut files: StaticConfigs = join_all(lookups).await.into_iter().collect();
    if files.values().any(Result::is_ok)
        && image.feature_level() >= HEALTH_LEVEL
        && let Some(of_controller) = controller_config(call).await
    {
        for file in files.values_mut().flatten() {
            file.retain(|name, _| !is_controller_key(name));
            file.extend(of_controller.clone());
        }
    }
    files
}

/// `None` if the active controller does not answer, or runs an older release.
async fn controller_config(call: &Call) -> Option<ConfigMap> {
    let reply = call.gateway.controller().call(
        CONTROLLER_TIMEOUT,
        RetrySafety::Idempotent,
        v1::DescribeNodesRequest { only_config: true },
        |mut stub, request| async move { stub.describe_nodes(request).await },
    );
    Some(reply.await.ok()?.controller_config?.values)
}

/// Requests a broker's static configuration. Secrets have empty values.
pub(super) async fn static_config_of(
    call: &Call,
    image: &Image,
    id: BrokerId,
) -> Result<ConfigMap, ApiError> {
    let no_answer = || {
        let message =
            format!("Broker {id} does not answer. Only the broker itself can return its configuration.");
        ApiError::refused(ErrorCode::BrokerNotAvailable, message)
    };
    let Some(broker) = call.gateway.brokers().get(image, id) else {
        return Err(no_answer());
    };
    let reply = broker.control(LOOKUP_TIMEOUT, |mut stub| async move {
        stub.describe_config(v1::DescribeConfigRequest {}).await
    });
    let values = reply.await.map(|reply| reply.static_values);
    values.map_err(|_| no_answer())
}

fn entries(
    image: &Image,
    layers: &Layers,
    static_configs: &StaticConfigs,
    resource: &DescribeConfigsResource,
) -> Result<Vec<Entry>, ApiError> {
    let name = resource.resource_name.as_str();
    let static_config = |id: BrokerId| {
        static_configs
            .get(&id)
            .cloned()
            .unwrap_or_else(|| Ok(ConfigMap::new()))
    };
    match resource.resource_type {
        TOPIC => {
            let legal = validate_topic_name(name);
            legal.map_err(|error| ApiError::refused(ErrorCode::InvalidTopicException, error.to_string()))?;
            let topic = image.topic_by_name(name).ok_or_else(|| {
                ApiError::refused(
                    ErrorCode::UnknownTopicOrPartition,
                    "This server does not host this topic-partition.",
                )
            })?;
            let mut entries = layers.describe_topic(image, topic);
            entries.extend(pending_deletion(image, topic.id).map(deletion_entry));
            Ok(entries)
        }
        BROKER if name.is_empty() => Ok(describe_cluster_default(layers.view().dynamic_default)),
        BROKER => {
            let id = broker(image, name)?;
            let values = static_config(id)?;
            Ok(describe_broker(layers.for_broker(image, id, &values).view()))
        }
        BROKER_LOGGER => {
            let id = broker(image, name)?;
            let values = static_config(id)?;
            let filter = values
                .get("strom.log.level")
                .map_or(DEFAULT_FILTER, String::as_str);
            Ok(describe_loggers(
                filter,
                &image.config_map(&ConfigResource::Broker(id)),
            ))
        }
        CLIENT_METRICS if name.is_empty() => {
            Err(invalid("Client metrics subscription name must not be empty"))
        }
        CLIENT_METRICS => {
            let own = image.config_map(&ConfigResource::ClientMetrics(name.to_owned()));
            Ok(describe_client_metrics(&own))
        }
        GROUP if name.is_empty() => Err(invalid("Group name must not be empty")),
        GROUP => {
            let own = image.config_map(&ConfigResource::Group(name.to_owned()));
            Ok(describe_group(&own, layers.view()))
        }
        other => Err(invalid(format!("Unsupported resource type: {other}"))),
    }
}

/// Kafka's protocol has no field for this state. The entry counts as a default, so that no tool copies it.
fn deletion_entry(reason: String) -> Entry {
    Entry {
        name: "strom.deletion.pending".to_owned(),
        value: Some(reason),
        source: Source::Default,
        sensitive: false,
        read_only: true,
        synonyms: Vec::new(),
        kind: Kind::String,
        doc: "What the deletion of this topic waits for.",
    }
}

fn broker(image: &Image, name: &str) -> Result<BrokerId, ApiError> {
    let id = name
        .parse()
        .map_err(|_| invalid(format!("Broker id must be an integer, but it is: {name}")))?;
    match image.broker(BrokerId(id)) {
        Some(broker) => Ok(broker.id),
        None => Err(invalid(format!(
            "Unexpected broker id: no broker {name} is registered."
        ))),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::refused(ErrorCode::InvalidRequest, message)
}

/// The optional parts of the reply.
#[derive(Clone, Copy)]
struct DescribeOptions {
    synonyms: bool,
    /// Older versions only say whether a value is the default.
    sources: bool,
    documentation: bool,
}

fn result(
    resource: DescribeConfigsResource,
    entries: Result<Vec<Entry>, ApiError>,
    options: DescribeOptions,
) -> DescribeConfigsResult {
    let (outcome, entries) = match entries {
        Ok(entries) => (ApiError::of_item(None), entries),
        Err(outcome) => (outcome, Vec::new()),
    };
    // As in Kafka, null and an empty list both mean all keys.
    let keys: Option<BTreeSet<ByteStr>> = resource
        .configuration_keys
        .filter(|keys| !keys.is_empty())
        .map(|keys| keys.into_iter().collect());
    let asked = |entry: &Entry| {
        keys.as_ref()
            .is_none_or(|keys| keys.contains(entry.name.as_str()))
    };
    let resource_type = resource.resource_type;
    DescribeConfigsResult {
        error_code: outcome.code(),
        error_message: outcome.message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        configs: entries
            .into_iter()
            .filter(asked)
            .map(|entry| DescribeConfigsResourceResult {
                is_default: !options.sources && is_default(resource_type, entry.source),
                ..config(entry, options)
            })
            .collect(),
    }
}

fn config(entry: Entry, options: DescribeOptions) -> DescribeConfigsResourceResult {
    let synonyms = if options.synonyms {
        entry.synonyms
    } else {
        Vec::new()
    };
    DescribeConfigsResourceResult {
        name: ByteStr::from(entry.name),
        value: entry.value.map(ByteStr::from),
        read_only: entry.read_only,
        config_source: entry.source.wire_id(),
        is_sensitive: entry.sensitive,
        synonyms: synonyms
            .into_iter()
            .map(|synonym| DescribeConfigsSynonym {
                name: ByteStr::from(synonym.name),
                value: synonym.value.map(ByteStr::from),
                source: synonym.source.wire_id(),
            })
            .collect(),
        config_type: entry.kind.wire_id(),
        documentation: options.documentation.then(|| ByteStr::from_static(entry.doc)),
        ..Default::default()
    }
}

/// For a topic, the brokers' values are defaults, too.
fn is_default(resource_type: i8, source: Source) -> bool {
    match resource_type {
        TOPIC => source != Source::Topic,
        _ => source == Source::Default,
    }
}
