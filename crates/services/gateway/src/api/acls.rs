//! DescribeAcls, CreateAcls, DeleteAcls (keys 29-31): manage the cluster's ACLs. Without an authorizer they fail, as in
//! Kafka.

use itertools::Itertools;
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::create_acls_request::AclCreation;
use strom_kafka_codec::messages::create_acls_response::AclCreationResult;
use strom_kafka_codec::messages::delete_acls_request::DeleteAclsFilter;
use strom_kafka_codec::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use strom_kafka_codec::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use strom_kafka_codec::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_security::acl::{
    AclBinding, AclFilter, Operation, PatternFilter, Permission, ResourceType, UnknownCode, from_filter_code,
};
use strom_types::ErrorCode;

use super::admin::{ADMIN_TIMEOUT, ApiError, Deadline, change_security};
use super::call::unary;
use super::nodes::text;
use super::{Call, Start};

const NO_AUTHORIZER: &str = "No Authorizer is configured.";

pub(super) fn describe(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_describe)
}

async fn handle_describe(call: Call, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let refused = |outcome: ApiError| DescribeAclsResponse {
        error_code: outcome.code(),
        error_message: outcome.message,
        ..Default::default()
    };
    if call.gateway.authorizer().is_none() {
        let message = "No Authorizer is configured on the broker";
        return refused(ApiError::refused(ErrorCode::SecurityDisabled, message));
    }
    let Ok(filter) = filter(&request) else {
        let message = "The AclBindingFilter must not contain UNKNOWN elements.";
        return refused(ApiError::refused(ErrorCode::InvalidRequest, message));
    };
    let image = call.gateway.metadata().image();
    let pattern = |acl: &AclBinding| (acl.resource_type, acl.pattern_type, acl.resource_name.clone());
    let found = image.access_rules().matching(&filter).chunk_by(pattern);
    let resources =
        found.into_iter().map(
            |((resource_type, pattern_type, name), acls)| DescribeAclsResource {
                resource_type: resource_type.code(),
                resource_name: ByteStr::from(name),
                pattern_type: pattern_type.code(),
                acls: acls
                    .map(|acl| AclDescription {
                        principal: text(acl.principal.as_str()),
                        host: ByteStr::from(acl.host),
                        operation: acl.operation.code(),
                        permission_type: acl.permission.code(),
                    })
                    .collect(),
            },
        );
    DescribeAclsResponse {
        resources: resources.collect(),
        ..Default::default()
    }
}

fn filter(request: &DescribeAclsRequest) -> Result<AclFilter, UnknownCode> {
    let text = |text: &Option<ByteStr>| text.as_ref().map(ToString::to_string);
    Ok(AclFilter {
        resource_type: from_filter_code(request.resource_type_filter, ResourceType::from_code)?,
        resource_name: text(&request.resource_name_filter),
        pattern: PatternFilter::from_code(request.pattern_type_filter)?,
        principal: text(&request.principal_filter),
        host: text(&request.host_filter),
        operation: from_filter_code(request.operation, Operation::from_code)?,
        permission: from_filter_code(request.permission_type, Permission::from_code)?,
    })
}

/// Refuses clients that may not change ACLs, and every client of a cluster without an authorizer.
fn check(call: &Call) -> Result<(), ApiError> {
    let allowed = call.check_cluster(Operation::Alter);
    allowed.map_err(|code| ApiError::refused(code, "Cluster authorization failed."))?;
    match call.gateway.authorizer() {
        Some(_) => Ok(()),
        None => Err(ApiError::refused(ErrorCode::SecurityDisabled, NO_AUTHORIZER)),
    }
}

pub(super) fn create(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_create)
}

async fn handle_create(call: Call, request: CreateAclsRequest) -> CreateAclsResponse {
    let acls: Vec<v1::AclBinding> = request.creations.into_iter().map(binding).collect();
    let outcomes = match check(&call) {
        Ok(()) => create_all(&call, &acls).await,
        Err(refused) => vec![refused; acls.len()],
    };
    let results = outcomes.into_iter().map(|outcome| AclCreationResult {
        error_code: outcome.code(),
        error_message: outcome.message,
    });
    CreateAclsResponse {
        results: results.collect(),
        ..Default::default()
    }
}

fn binding(creation: AclCreation) -> v1::AclBinding {
    v1::AclBinding {
        resource_type: creation.resource_type.into(),
        resource_name: String::from(creation.resource_name),
        pattern_type: creation.resource_pattern_type.into(),
        principal: String::from(creation.principal),
        host: String::from(creation.host),
        operation: creation.operation.into(),
        permission: creation.permission_type.into(),
    }
}

/// One result for each ACL, in order.
async fn create_all(call: &Call, acls: &[v1::AclBinding]) -> Vec<ApiError> {
    let request = v1::CreateAclsRequest { acls: acls.to_vec() };
    let changed = change_security(
        call,
        Deadline::after(ADMIN_TIMEOUT),
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.create_acls(request).await },
    );
    let changed = match changed.await {
        Ok(changed) => changed,
        Err(failed) => return vec![failed; acls.len()],
    };
    let mut results = changed.reply.results.iter();
    let outcome = |acl: &v1::AclBinding| match results.next() {
        Some(result) => {
            let outcome = changed.outcome(result.error.as_ref());
            if outcome.is_ok() {
                call.gateway
                    .audit()
                    .changed(call.audited(), "acl", &audit_text("added", acl));
            }
            outcome
        }
        None => ApiError::timed_out(),
    };
    acls.iter().map(outcome).collect()
}

/// Describes an ACL for the audit log.
fn audit_text(action: &str, acl: &v1::AclBinding) -> String {
    let code = |code: i32| i8::try_from(code).unwrap_or(0);
    let permission = Permission::from_code(code(acl.permission)).map_or("", Permission::name);
    let operation = Operation::from_code(code(acl.operation)).map_or("", Operation::name);
    let resource_type = ResourceType::from_code(code(acl.resource_type)).map_or("", ResourceType::name);
    let pattern = strom_security::acl::PatternType::from_code(code(acl.pattern_type));
    let pattern = pattern.map_or("", strom_security::acl::PatternType::name);
    let v1::AclBinding {
        principal,
        host,
        resource_name,
        ..
    } = acl;
    format!(
        "{action} {permission} {operation} on {resource_type} {pattern} {resource_name} for {principal} from {host}"
    )
}

pub(super) fn delete(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_delete)
}

async fn handle_delete(call: Call, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let count = request.filters.len();
    let deleted = match check(&call) {
        Ok(()) => delete_all(&call, request.filters).await,
        Err(refused) => Err(refused),
    };
    let filter_results = deleted.unwrap_or_else(|failed| {
        let failed = DeleteAclsFilterResult {
            error_code: failed.code(),
            error_message: failed.message,
            ..Default::default()
        };
        vec![failed; count]
    });
    DeleteAclsResponse {
        filter_results,
        ..Default::default()
    }
}

async fn delete_all(
    call: &Call,
    filters: Vec<DeleteAclsFilter>,
) -> Result<Vec<DeleteAclsFilterResult>, ApiError> {
    let filters = filters.into_iter().map(|filter| v1::AclFilter {
        resource_type: filter.resource_type_filter.into(),
        resource_name: filter.resource_name_filter.map(String::from),
        pattern_type: filter.pattern_type_filter.into(),
        principal: filter.principal_filter.map(String::from),
        host: filter.host_filter.map(String::from),
        operation: filter.operation.into(),
        permission: filter.permission_type.into(),
    });
    // A repeated call would find nothing to delete, and so could not return what the first one deleted.
    let changed = change_security(
        call,
        Deadline::after(ADMIN_TIMEOUT),
        RetrySafety::Once,
        v1::DeleteAclsRequest {
            filters: filters.collect(),
        },
        |mut stub, request| async move { stub.delete_acls(request).await },
    );
    let changed = changed.await?;
    let results = changed.reply.results.iter().map(|result| {
        let outcome = changed.outcome(result.error.as_ref());
        for acl in &result.deleted {
            call.gateway
                .audit()
                .changed(call.audited(), "acl", &audit_text("removed", acl));
        }
        DeleteAclsFilterResult {
            error_code: outcome.code(),
            error_message: outcome.message,
            matching_acls: result.deleted.iter().map(matching).collect(),
        }
    });
    Ok(results.collect())
}

fn matching(acl: &v1::AclBinding) -> DeleteAclsMatchingAcl {
    let code = |code: i32| i8::try_from(code).unwrap_or(0);
    DeleteAclsMatchingAcl {
        resource_type: code(acl.resource_type),
        resource_name: text(&acl.resource_name),
        pattern_type: code(acl.pattern_type),
        principal: text(&acl.principal),
        host: text(&acl.host),
        operation: code(acl.operation),
        permission_type: code(acl.permission),
        ..Default::default()
    }
}
