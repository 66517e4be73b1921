//! AlterConfigs and IncrementalAlterConfigs. Some changes also affect partitions.

use std::collections::BTreeSet;

use strom_config::{
    AlterOp, ClientMetricsSubscription, ConfigError, ConfigMap, FORMER_TOPIC_IDS, LOGGER_PREFIX, Scope,
    alter, registry, validate_broker, validate_client_metrics, validate_cluster_default, validate_group,
    validate_topic,
};
use strom_proto::v1;
use strom_proto::v1::ConfigResourceType;
use strom_proto::v1::config_op::Kind;
use strom_types::{BrokerId, ErrorCode, TRANSACTION_STATE_TOPIC};

use super::{
    CommandError, Context, Reply, broken, dead_letters, refuse, schema_registry, setting_votes,
    tiered_storage, topic_history,
};
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::Event;
use crate::features::{JAVA_PATTERNS_LEVEL, LOG_LEVELS_LEVEL, STROM_VERSION};
use crate::image::{ConfigResource, Image, ImageError, config_record, is_true};
use crate::topic_settings::{
    BACKUP_DISABLE, BALANCER_PREFIX, ClusterConfigs, DURABILITY, MIN_ISR, RESTORE_TOPIC, RESTORE_TRASH,
    UNCLEAN_ELECTION, check_config_level,
};

pub(super) fn alter_configs(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::AlterConfigsRequest,
) -> Result<Reply, CommandError> {
    let base = builder.image.clone();
    let mut seen = BTreeSet::new();
    let named = |change: &v1::AlterConfigsResource| (change.resource_type, change.resource_name.clone());
    let twice: BTreeSet<_> = request
        .resources
        .iter()
        .map(named)
        .filter(|name| !seen.insert(name.clone()))
        .collect();
    let mut results = Vec::with_capacity(request.resources.len());
    for change in &request.resources {
        let error = if twice.contains(&named(change)) {
            Some(refuse(
                ErrorCode::InvalidRequest,
                "Each resource must appear at most once.",
            ))
        } else {
            alter_one(builder, context, change)?.err()
        };
        results.push(v1::AlterConfigsResult {
            resource_type: change.resource_type,
            resource_name: change.resource_name.clone(),
            error,
        });
    }
    if request.validate_only {
        *builder = MetadataBatchBuilder::on(&base);
    }
    Ok(Reply::AlterConfigs(v1::AlterConfigsReply {
        results,
        ..Default::default()
    }))
}

/// The inner error rejects only this resource.
pub(super) fn alter_one(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    change: &v1::AlterConfigsResource,
) -> Result<Result<(), CommandError>, CommandError> {
    let configs = context.configs(&builder.image);
    let checked = resource(&builder.image, change).and_then(|resource| {
        let before = builder.image.config_map(&resource);
        let mut after = after(&resource, &before, change)?;
        check(&builder.image, &configs, &resource, &before, &after)?;
        if let ConfigResource::Topic(id) = resource {
            let partitions = builder.image.topic(id).map_or(0, |topic| topic.partitions.len());
            schema_registry::check_release(&before, &after)
                .and_then(|()| schema_registry::secure_configs(&mut after, partitions))
                .map_err(|error| refused(&resource, &error))?;
        }
        Ok((resource, before, after))
    });
    let (resource, before, after) = match checked {
        Ok(checked) => checked,
        Err(error) => return Ok(Err(error)),
    };
    write(builder, context, &resource, &before, &after).map_err(|error| broken(&error))?;
    if scope(&resource) == Scope::Broker {
        setting_votes::count(builder, context, None).map_err(|error| broken(&error))?;
    }
    Ok(Ok(()))
}

/// Finds the resource that a client names. Clients use the names of topics.
fn resource(image: &Image, change: &v1::AlterConfigsResource) -> Result<ConfigResource, CommandError> {
    let name = change.resource_name.as_str();
    let invalid = |message: String| refuse(ErrorCode::InvalidRequest, message);
    match ConfigResourceType::try_from(change.resource_type) {
        Ok(ConfigResourceType::Topic) if name.is_empty() => {
            Err(invalid("Default topic resources are not allowed.".to_owned()))
        }
        Ok(ConfigResourceType::Topic) => image
            .topic_by_name(name)
            .map(|topic| ConfigResource::Topic(topic.id))
            .ok_or_else(|| {
                refuse(
                    ErrorCode::UnknownTopicOrPartition,
                    format!("The topic '{name}' does not exist."),
                )
            }),
        Ok(ConfigResourceType::Broker) if name.is_empty() => Ok(ConfigResource::BrokerDefault),
        Ok(ConfigResourceType::Broker) => {
            let id = name
                .parse()
                .ok()
                .filter(|id| *id >= 0)
                .map(BrokerId)
                .ok_or_else(|| invalid(format!("Invalid broker name {name}")))?;
            if image.broker(id).is_none() {
                return Err(refuse(
                    ErrorCode::BrokerIdNotRegistered,
                    format!("No node with id {id} found."),
                ));
            }
            Ok(ConfigResource::Broker(id))
        }
        Ok(ConfigResourceType::Group) if !name.is_empty() => Ok(ConfigResource::Group(name.to_owned())),
        Ok(ConfigResourceType::Group) => Err(invalid("Default group resources are not allowed.".to_owned())),
        Ok(ConfigResourceType::ClientMetrics) if name.is_empty() => {
            Err(invalid("Subscription name can't be empty".to_owned()))
        }
        Ok(ConfigResourceType::ClientMetrics) => Ok(ConfigResource::ClientMetrics(name.to_owned())),
        Ok(ConfigResourceType::Unspecified) | Err(_) => Err(invalid(format!(
            "Unexpected resource type {}",
            change.resource_type
        ))),
    }
}

/// The resource's configs after the operations.
fn after(
    resource: &ConfigResource,
    before: &ConfigMap,
    change: &v1::AlterConfigsResource,
) -> Result<ConfigMap, CommandError> {
    let mut named = BTreeSet::new();
    let mut after = before.clone();
    if change.replace_all {
        // The durability and the former ids do not change, and to clients the log levels are another resource.
        after.retain(|key, _| {
            [DURABILITY, FORMER_TOPIC_IDS].contains(&key.as_str())
                || key.starts_with(LOGGER_PREFIX)
                || schema_registry::is_kept(before, key)
        });
    }
    for op in &change.ops {
        if !named.insert(op.key.as_str()) {
            return Err(refuse(
                ErrorCode::InvalidRequest,
                format!("Error due to duplicate config keys: {}", op.key),
            ));
        }
        match apply_op(resource, after.get(&op.key).map(String::as_str), op)? {
            Some(value) => after.insert(op.key.clone(), value),
            None => after.remove(&op.key),
        };
    }
    Ok(after)
}

fn apply_op(
    resource: &ConfigResource,
    current: Option<&str>,
    op: &v1::ConfigOp,
) -> Result<Option<String>, CommandError> {
    let kind = match Kind::try_from(op.kind) {
        Ok(Kind::Delete) => return Ok(None),
        Ok(Kind::Set) => AlterOp::Set,
        Ok(Kind::Append) => AlterOp::Append,
        Ok(Kind::Subtract) => AlterOp::Subtract,
        Err(_) => {
            return Err(refuse(
                ErrorCode::InvalidRequest,
                format!("Unknown operation on {}", op.key),
            ));
        }
    };
    let operand = op.value.as_deref().ok_or_else(|| {
        refuse(
            ErrorCode::InvalidConfig,
            format!("Null value not supported for configs: {}", op.key),
        )
    })?;
    if kind == AlterOp::Set {
        // Keys of older Kafka versions are not in the registry. The check of the whole resource decides about them.
        return Ok(Some(operand.to_owned()));
    }
    let key = registry()
        .require(scope(resource), &op.key)
        .map_err(|error| refused(resource, &error))?;
    alter(key, kind, current, operand).map_err(|error| refused(resource, &error))
}

fn scope(resource: &ConfigResource) -> Scope {
    match resource {
        ConfigResource::Topic(_) => Scope::Topic,
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => Scope::Broker,
        ConfigResource::Group(_) => Scope::Group,
        ConfigResource::ClientMetrics(_) => Scope::ClientMetrics,
    }
}

fn check(
    image: &Image,
    configs: &ClusterConfigs<'_>,
    resource: &ConfigResource,
    before: &ConfigMap,
    after: &ConfigMap,
) -> Result<(), CommandError> {
    let changed: ConfigMap = after
        .iter()
        .filter(|(key, value)| before.get(*key) != Some(value))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    check_config_level(image, scope(resource), &changed).map_err(|error| refused(resource, &error))?;
    let outcome = match resource {
        ConfigResource::Topic(_) => validate_topic(before, after, configs.layers()),
        ConfigResource::Broker(_) => validate_broker(&changed),
        ConfigResource::BrokerDefault => validate_cluster_default(&changed),
        ConfigResource::Group(_) => validate_group(after, configs.layers()),
        ConfigResource::ClientMetrics(_) => validate_client_metrics(after),
    };
    outcome
        .and_then(|_| tiered_storage::check(image, configs.layers(), resource, [before, after]))
        .map_err(|error| refused(resource, &error))?;
    let invalid = |message: String| Err(refuse(ErrorCode::InvalidConfig, message));
    match resource {
        ConfigResource::Topic(_) if after.get(DURABILITY) != before.get(DURABILITY) => {
            invalid(format!("{DURABILITY} is fixed when a topic is created."))
        }
        ConfigResource::Topic(id) => {
            let name = image.topic(*id).map_or("", |topic| &*topic.name);
            dead_letters::check_compaction(image, configs, *id, [before, after])?;
            check_not_restored(&changed).and_then(|()| check_backed_up(name, &changed))
        }
        ConfigResource::ClientMetrics(_)
            if image.feature_level() < JAVA_PATTERNS_LEVEL
                && ClientMetricsSubscription::new(after).is_ok_and(|new| new.has_java_syntax()) =>
        {
            invalid(format!(
                "Patterns with look-around or other syntax of Java need {STROM_VERSION} {JAVA_PATTERNS_LEVEL}."
            ))
        }
        ConfigResource::Broker(_)
            if image.feature_level() < LOG_LEVELS_LEVEL
                && changed.keys().any(|key| key.starts_with(LOGGER_PREFIX)) =>
        {
            invalid(format!(
                "Changing log levels needs {STROM_VERSION} {LOG_LEVELS_LEVEL}."
            ))
        }
        ConfigResource::Broker(id) if changed.keys().any(|key| key.starts_with(BALANCER_PREFIX)) => {
            invalid(format!(
                "The balancer cannot be configured for broker {id} alone. Set the default of all brokers."
            ))
        }
        ConfigResource::Broker(id) => match [MIN_ISR, DURABILITY]
            .iter()
            .find(|key| changed.contains_key(**key))
        {
            Some(key) => invalid(format!(
                "{key} cannot be altered for broker {id} alone: all brokers must see a topic alike."
            )),
            None => Ok(()),
        },
        _ => Ok(()),
    }
}

fn check_not_restored(changed: &ConfigMap) -> Result<(), CommandError> {
    match [RESTORE_TOPIC, RESTORE_TRASH]
        .into_iter()
        .find(|key| changed.contains_key(*key))
    {
        Some(key) => Err(refuse(
            ErrorCode::InvalidConfig,
            format!("{key} can only be set when a topic is created."),
        )),
        None => Ok(()),
    }
}

/// Without the states of the coordinators, no restore could end the open transactions of other topics.
pub(super) fn check_backed_up(topic: &str, configs: &ConfigMap) -> Result<(), CommandError> {
    if topic == TRANSACTION_STATE_TOPIC && is_true(configs.get(BACKUP_DISABLE)) {
        let message = format!(
            "{topic} cannot have {BACKUP_DISABLE}=true, because restores need it to end open transactions."
        );
        return Err(refuse(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// Invalid values of broker configs get INVALID_REQUEST, as in Kafka (KAFKA-13609).
fn refused(resource: &ConfigResource, error: &ConfigError) -> CommandError {
    let value = !matches!(error, ConfigError::Unknown { .. });
    let code = if error.is_invalid_request() || (value && scope(resource) == Scope::Broker) {
        ErrorCode::InvalidRequest
    } else {
        ErrorCode::InvalidConfig
    };
    refuse(code, error.to_string())
}

fn write(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    resource: &ConfigResource,
    before: &ConfigMap,
    after: &ConfigMap,
) -> Result<(), ImageError> {
    let earlier = builder.image.clone();
    let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    for key in keys {
        if before.get(key) != after.get(key) {
            builder.push(config_record(resource, key, after.get(key).cloned()))?;
        }
    }
    let topic = match resource {
        ConfigResource::Topic(id) => Some(*id),
        ConfigResource::BrokerDefault => None,
        ConfigResource::Broker(_) => return topic_history::record(builder, context, &earlier, None),
        _ => return Ok(()),
    };
    topic_history::record(builder, context, &earlier, topic)?;
    // The partitions change in the same entry.
    for (key, event) in [
        (MIN_ISR, Event::MinIsrChanged),
        (UNCLEAN_ELECTION, Event::LeaderlessElection),
    ] {
        if before.get(key) != after.get(key) {
            context.bulk_change(builder, event, topic)?;
        }
    }
    Ok(())
}
