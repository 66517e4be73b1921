//! DescribeClientQuotas (key 48) and AlterClientQuotas (key 49): manage client quotas (KIP-546).

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::alter_client_quotas_request::EntryData as Alteration;
use strom_kafka_codec::messages::alter_client_quotas_response::{
    EntityData as AlteredPart, EntryData as Altered,
};
use strom_kafka_codec::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use strom_kafka_codec::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_security::quota::QuotaFilter;
use strom_types::ErrorCode;

use super::admin::{ADMIN_TIMEOUT, ApiError, Deadline, change_security};
use super::call::unary;
use super::nodes::text;
use super::{Call, Start};
use crate::error_codes::{error_text, kafka};

pub(super) fn describe(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_describe)
}

async fn handle_describe(call: Call, request: DescribeClientQuotasRequest) -> DescribeClientQuotasResponse {
    let components = request.components.iter().map(|part| {
        (
            part.entity_type.as_str(),
            part.match_type,
            part.r#match.as_deref(),
        )
    });
    let filter = match QuotaFilter::from_components(components, request.strict) {
        Ok(filter) => filter,
        Err(error) => {
            return DescribeClientQuotasResponse {
                error_code: kafka(ErrorCode::InvalidRequest),
                error_message: Some(error_text(error.to_string())),
                entries: None,
                ..Default::default()
            };
        }
    };
    let image = call.gateway.metadata().image();
    let found = image.quotas().iter().filter(|(entity, _)| filter.matches(entity));
    let entries = found.map(|(entity, limits)| EntryData {
        entity: entity
            .parts()
            .map(|(entity_type, name)| EntityData {
                entity_type: ByteStr::from_static(entity_type),
                entity_name: name.map(text),
            })
            .collect(),
        values: limits
            .iter()
            .map(|(key, value)| ValueData {
                key: ByteStr::from_static(key.name()),
                value: *value,
            })
            .collect(),
    });
    DescribeClientQuotasResponse {
        entries: Some(entries.collect()),
        ..Default::default()
    }
}

pub(super) fn alter(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_alter)
}

async fn handle_alter(call: Call, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let altered = match call.check_cluster(Operation::AlterConfigs) {
        Ok(()) => send(&call, &request).await,
        Err(code) => Err(ApiError::refused(code, "Cluster authorization failed.")),
    };
    let count = request.entries.len();
    let outcomes = altered.unwrap_or_else(|failed| vec![failed; count]);
    let entries = request.entries.into_iter().zip(outcomes);
    AlterClientQuotasResponse {
        entries: entries
            .map(|(entry, outcome)| response_entry(entry, outcome))
            .collect(),
        ..Default::default()
    }
}

fn response_entry(entry: Alteration, outcome: ApiError) -> Altered {
    let parts = entry.entity.into_iter().map(|part| AlteredPart {
        entity_type: part.entity_type,
        entity_name: part.entity_name,
    });
    Altered {
        error_code: outcome.code(),
        error_message: outcome.message,
        entity: parts.collect(),
    }
}

/// Returns one result for each entry, in order.
async fn send(call: &Call, request: &AlterClientQuotasRequest) -> Result<Vec<ApiError>, ApiError> {
    let message = v1::AlterClientQuotasRequest {
        entries: request.entries.iter().map(alteration).collect(),
        validate_only: request.validate_only,
    };
    let changed = change_security(
        call,
        Deadline::after(ADMIN_TIMEOUT),
        // Setting the same quota twice is harmless.
        RetrySafety::Idempotent,
        message,
        |mut stub, request| async move { stub.alter_client_quotas(request).await },
    );
    let changed = changed.await?;
    let mut results = changed.reply.results.iter();
    let outcome = |entry: &Alteration| match results.next() {
        Some(result) => {
            let outcome = changed.outcome(result.error.as_ref());
            if outcome.is_ok() && !request.validate_only {
                call.gateway
                    .audit()
                    .changed(call.audited(), "quota", &audit_text(entry));
            }
            outcome
        }
        None => ApiError::timed_out(),
    };
    Ok(request.entries.iter().map(outcome).collect())
}

fn alteration(entry: &Alteration) -> v1::ClientQuotaAlteration {
    let entity = entry.entity.iter().map(|part| v1::QuotaEntityPart {
        entity_type: part.entity_type.to_string(),
        entity_name: part.entity_name.clone().map(String::from),
    });
    let ops = entry.ops.iter().map(|op| v1::ClientQuotaOp {
        key: op.key.to_string(),
        value: (!op.remove).then_some(op.value),
    });
    v1::ClientQuotaAlteration {
        entity: entity.collect(),
        ops: ops.collect(),
    }
}

/// Describes a change for the audit log.
fn audit_text(entry: &Alteration) -> String {
    let entity = entry.entity.iter().map(|part| {
        let name = part.entity_name.as_deref().unwrap_or("(default)");
        format!("{} {name}", part.entity_type)
    });
    let ops = entry.ops.iter().map(|op| match op.remove {
        true => format!("without {}", op.key),
        false => format!("{} = {}", op.key, op.value),
    });
    let (entity, ops): (Vec<_>, Vec<_>) = (entity.collect(), ops.collect());
    format!("{}: {}", entity.join(", "), ops.join(", "))
}
