//! IncrementalAlterConfigs (key 44) and AlterConfigs (key 33): change dynamic configurations.

use strom_config::{LOGGER_PREFIX, Scope, validate_logger};
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::alter_configs_response::AlterConfigsResourceResponse as PlainResponse;
use strom_kafka_codec::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use strom_kafka_codec::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_proto::v1::ConfigResourceType;
use strom_proto::v1::config_op::Kind;
use strom_security::acl::Operation;
use strom_types::ErrorCode;

use super::admin::{ADMIN_TIMEOUT, ApiError, Deadline, change, send_valid};
use super::call::unary;
use super::keystore_reload::{reload_stores, without_reloads};
use super::list_config_resources::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC, acl_resource};
use super::{Call, Start};

pub(super) fn start_incremental(call: Call, body: Decoder) -> Start {
    unary(call, body, incremental)
}

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, plain)
}

/// The changes of one resource.
struct Change {
    resource_type: i8,
    resource_name: ByteStr,
    ops: Vec<Op>,
    replace_all: bool,
}

struct Op {
    key: ByteStr,
    /// Kafka's `OpType` in its wire format.
    kind: i8,
    value: Option<ByteStr>,
}

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

async fn incremental(call: Call, request: IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse {
    let changes = request.resources.into_iter().map(|resource| Change {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        ops: resource
            .configs
            .into_iter()
            .map(|config| Op {
                key: config.name,
                kind: config.config_operation,
                value: config.value,
            })
            .collect(),
        replace_all: false,
    });
    let done = alter(&call, changes.collect(), request.validate_only).await;
    let responses =
        done.into_iter().map(
            |(resource_type, resource_name, outcome)| AlterConfigsResourceResponse {
                error_code: outcome.code(),
                error_message: outcome.message,
                resource_type,
                resource_name,
            },
        );
    IncrementalAlterConfigsResponse {
        responses: responses.collect(),
        ..Default::default()
    }
}

async fn plain(call: Call, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let changes = request.resources.into_iter().map(|resource| Change {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        ops: resource
            .configs
            .into_iter()
            .map(|config| Op {
                key: config.name,
                kind: SET,
                value: config.value,
            })
            .collect(),
        replace_all: true,
    });
    let done = alter(&call, changes.collect(), request.validate_only).await;
    let responses = done
        .into_iter()
        .map(|(resource_type, resource_name, outcome)| PlainResponse {
            error_code: outcome.code(),
            error_message: outcome.message,
            resource_type,
            resource_name,
        });
    AlterConfigsResponse {
        responses: responses.collect(),
        ..Default::default()
    }
}

/// Returns the result of each change, in order.
async fn alter(call: &Call, changes: Vec<Change>, validate_only: bool) -> Vec<(i8, ByteStr, ApiError)> {
    // To the controllers, a broker and its loggers are the same resource, which may appear only once in a request.
    let is_logger = |change: &Change| change.resource_type == BROKER_LOGGER;
    let order: Vec<bool> = changes.iter().map(is_logger).collect();
    let (loggers, others): (Vec<Change>, Vec<Change>) = changes.into_iter().partition(is_logger);
    let mut others = alter_together(call, others, validate_only).await.into_iter();
    let mut loggers = alter_together(call, loggers, validate_only).await.into_iter();
    let next = |of_logger: bool| if of_logger { loggers.next() } else { others.next() };
    order.into_iter().filter_map(next).collect()
}

/// Like [`alter`], with one request to the controllers.
async fn alter_together(
    call: &Call,
    changes: Vec<Change>,
    validate_only: bool,
) -> Vec<(i8, ByteStr, ApiError)> {
    let named: Vec<(i8, ByteStr)> = changes
        .iter()
        .map(|change| (change.resource_type, change.resource_name.clone()))
        .collect();
    let mut resources = Vec::with_capacity(changes.len());
    for change in changes {
        resources.push(prepare(call, change).await);
    }
    let answers = send_valid(resources, |resources| send(call, resources, validate_only)).await;
    named
        .into_iter()
        .zip(answers)
        .map(|((resource_type, name), answer)| {
            let outcome = answer.map_or_else(|refused| refused, |()| ApiError::of_item(None));
            (resource_type, name, outcome)
        })
        .collect()
}

/// Checks a change, and carries out the part that the controllers do not store.
async fn prepare(call: &Call, change: Change) -> Result<v1::AlterConfigsResource, ApiError> {
    let (resource_type, name) = acl_resource(change.resource_type, &change.resource_name);
    let allowed = call.check(Operation::AlterConfigs, resource_type, name);
    allowed.map_err(|code| ApiError::refused(code, code.name()))?;
    let resource = resource(change)?;
    // Also if the client only validates: the gateway would load changed files within seconds anyway.
    reload_stores(call, &resource).await?;
    Ok(resource)
}

fn resource(change: Change) -> Result<v1::AlterConfigsResource, ApiError> {
    let invalid = |message: String| Err(ApiError::refused(ErrorCode::InvalidRequest, message));
    let resource_type = match change.resource_type {
        TOPIC => ConfigResourceType::Topic,
        BROKER => ConfigResourceType::Broker,
        CLIENT_METRICS => ConfigResourceType::ClientMetrics,
        GROUP => ConfigResourceType::Group,
        // As in Kafka, only IncrementalAlterConfigs changes loggers.
        BROKER_LOGGER if !change.replace_all => {
            check_log_levels(&change)?;
            ConfigResourceType::Broker
        }
        other => return invalid(format!("Unknown resource type {other}")),
    };
    let null = |op: &&Op| op.kind != DELETE && op.value.is_none();
    let nulls: Vec<&str> = change.ops.iter().filter(null).map(|op| op.key.as_str()).collect();
    if !nulls.is_empty() {
        return invalid(format!("Null value not supported for : {}", nulls.join(",")));
    }
    let prefix = if change.resource_type == BROKER_LOGGER {
        LOGGER_PREFIX
    } else {
        ""
    };
    let mut ops = Vec::with_capacity(change.ops.len());
    for op in change.ops {
        let kind = match op.kind {
            SET => Kind::Set,
            DELETE => Kind::Delete,
            APPEND => Kind::Append,
            SUBTRACT => Kind::Subtract,
            other => return invalid(format!("Unknown operation type {other} on {}", op.key)),
        };
        ops.push(v1::ConfigOp {
            key: format!("{prefix}{}", op.key),
            kind: kind.into(),
            value: op.value.map(String::from),
        });
    }
    Ok(v1::AlterConfigsResource {
        resource_type: resource_type.into(),
        resource_name: String::from(change.resource_name),
        ops,
        replace_all: change.replace_all,
    })
}

/// The rules of Kafka's `RuntimeLoggerManager`.
fn check_log_levels(change: &Change) -> Result<(), ApiError> {
    let invalid = |message: &str| Err(ApiError::refused(ErrorCode::InvalidRequest, message));
    if change.resource_name.as_str().is_empty() {
        return invalid("Log levels are set for one broker. Name its id.");
    }
    for op in &change.ops {
        let level = match op.kind {
            SET => op.value.as_deref(),
            DELETE if op.key.as_str() == "root" => {
                return invalid("Removing the log level of the root logger is not allowed");
            }
            DELETE => None,
            _ => return invalid("Only SET and DELETE are allowed for the BROKER_LOGGER resource"),
        };
        validate_logger(op.key.as_str(), level)
            .map_err(|error| ApiError::refused(ErrorCode::InvalidConfig, error.to_string()))?;
    }
    Ok(())
}

/// Returns one result for each resource, in order.
async fn send(
    call: &Call,
    resources: Vec<v1::AlterConfigsResource>,
    validate_only: bool,
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let deadline = Deadline::after(ADMIN_TIMEOUT);
    let request = v1::AlterConfigsRequest {
        resources: resources.iter().map(without_reloads).collect(),
        validate_only,
    };
    // A retry could undo a change that another client made in between.
    let changed = change(
        call,
        deadline,
        RetrySafety::Once,
        request,
        |mut stub, request| async move { stub.alter_configs(request).await },
    )
    .await?;
    let answers = resources
        .iter()
        .zip(&changed.reply.results)
        .map(|(resource, result)| {
            let mut outcome = changed.outcome(result.error.as_ref());
            if outcome.is_ok() && !validate_only {
                warn_of_ignored_configs(call, resource);
                call.gateway.audit().changed_configs(call.audited(), resource);
            }
            // Kafka returns this code for an unknown broker.
            if outcome.error == ErrorCode::BrokerIdNotRegistered {
                outcome.error = ErrorCode::InvalidRequest;
            }
            outcome.ok(())
        });
    Ok(answers.collect())
}

fn warn_of_ignored_configs(call: &Call, resource: &v1::AlterConfigsResource) {
    let scope = match resource.resource_type() {
        ConfigResourceType::Topic => Scope::Topic,
        ConfigResourceType::Broker => Scope::Broker,
        ConfigResourceType::Group => Scope::Group,
        ConfigResourceType::ClientMetrics => Scope::ClientMetrics,
        ConfigResourceType::Unspecified => return,
    };
    let set = resource.ops.iter().filter(|op| op.kind() != Kind::Delete);
    call.gateway
        .ignored_configs()
        .warn_of_ignored(scope, set.map(|op| op.key.as_str()));
}
