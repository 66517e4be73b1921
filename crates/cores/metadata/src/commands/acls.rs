//! CreateAcls and DeleteAcls, with the checks of Kafka's `AclControlManager`. ACLs that would never apply are refused too.

use std::collections::BTreeSet;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_security::acl::{
    AccessRules, AclBinding, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType,
    from_filter_code,
};
use strom_types::ErrorCode;

use super::{CommandError, Reply, broken, refuse, require_level, require_security};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::HOST_RANGES_LEVEL;
use crate::image::{Image, acl_record, coded};

/// Limit of rules that one request may delete (Kafka's `MAX_RECORDS_PER_USER_OP`).
const DELETED_MAX: usize = 10_000;

pub(super) fn create(
    builder: &mut MetadataBatchBuilder,
    request: &v1::CreateAclsRequest,
) -> Result<Reply, CommandError> {
    require_security(&builder.image)?;
    let mut rules = builder.image.access_rules().clone();
    let mut results = Vec::with_capacity(request.acls.len());
    for asked in &request.acls {
        let error = match checked(&builder.image, asked) {
            Ok(acl) => {
                if rules.insert(&acl) {
                    let record = Record::Acl(acl_record(&acl));
                    builder.push(record).map_err(|error| broken(&error))?;
                }
                None
            }
            Err(error) => Some(error),
        };
        results.push(v1::CreateAclResult { error });
    }
    Ok(Reply::CreateAcls(v1::CreateAclsReply {
        results,
        ..Default::default()
    }))
}

fn checked(image: &Image, asked: &v1::AclBinding) -> Result<AclBinding, CommandError> {
    let invalid = |message: String| refuse(ErrorCode::InvalidRequest, message);
    // Errors name the codes that are valid in filters only.
    let unfit = |field: &str, code: i32| {
        let name = match code {
            1 => "ANY",
            2 if field == "patternType" => "MATCH",
            _ => "UNKNOWN",
        };
        invalid(format!("Invalid {field} {name}"))
    };
    let principal = asked.principal.as_str();
    let acl = AclBinding {
        resource_type: coded(asked.resource_type, ResourceType::from_code)
            .ok_or_else(|| unfit("resourceType", asked.resource_type))?,
        resource_name: asked.resource_name.clone(),
        pattern_type: coded(asked.pattern_type, PatternType::from_code)
            .ok_or_else(|| unfit("patternType", asked.pattern_type))?,
        principal: principal.parse().map_err(|_| {
            invalid(format!(
                "Could not parse principal from `{principal}` (no colon is present separating the principal type from the \
                 principal name)"
            ))
        })?,
        host: asked.host.clone(),
        operation: coded(asked.operation, Operation::from_code)
            .ok_or_else(|| unfit("operation", asked.operation))?,
        permission: coded(asked.permission, Permission::from_code)
            .ok_or_else(|| unfit("permissionType", asked.permission))?,
    };
    acl.validate().map_err(|error| invalid(error.to_string()))?;
    // Scripts and the Helm chart create their ACLs again and again. One that Strom 0.4 stored must not make an upgrade fail.
    if image.access_rules().contains(&acl) {
        return Ok(acl);
    }
    acl.check_enforceable()
        .map_err(|error| invalid(error.to_string()))?;
    if acl.has_host_range() {
        let needs = "ACLs whose host is a CIDR range or an IPv4-mapped address need";
        require_level(image, needs, HOST_RANGES_LEVEL)?;
    }
    Ok(acl)
}

/// Refuses to return to a level whose gateways may ignore an ACL. A cluster at such a level can have these ACLs too,
/// because Strom 0.4 stored them. They must not block its other changes of the level.
pub(super) fn check_downgrade(image: &Image, level: i32) -> Result<(), String> {
    if level < HOST_RANGES_LEVEL
        && image.feature_level() >= HOST_RANGES_LEVEL
        && let Some(acl) = image.access_rules().iter().find(AclBinding::has_host_range)
    {
        return Err(format!(
            "an ACL has the host {0}, which older gateways would not enforce. Replace it with ACLs for single addresses. \
             To find it, run: strom acl list --host {0}",
            acl.host
        ));
    }
    Ok(())
}

/// Deletes the rules that match a filter. All filters are evaluated on the rules before the request.
pub(super) fn delete(
    builder: &mut MetadataBatchBuilder,
    request: &v1::DeleteAclsRequest,
) -> Result<Reply, CommandError> {
    require_security(&builder.image)?;
    let rules = builder.image.access_rules().clone();
    let mut gone = BTreeSet::new();
    let (mut results, mut matched) = (Vec::with_capacity(request.filters.len()), 0);
    for asked in &request.filters {
        let mut result = v1::DeleteAclsResult::default();
        match filter(asked) {
            Ok(filter) => {
                // One more than the limit shows that the limit is exceeded.
                let found = matching(&rules, &filter, DELETED_MAX + 1 - matched);
                matched += found.len();
                if matched > DELETED_MAX {
                    return Err(refuse(
                        ErrorCode::InvalidRequest,
                        format!("Cannot remove more than {DELETED_MAX} acls in a single delete operation."),
                    ));
                }
                result.deleted = found.iter().map(acl_record).collect();
                gone.extend(found);
            }
            Err(error) => result.error = Some(error),
        }
        results.push(result);
    }
    for acl in &gone {
        let record = Record::RemoveAcl(acl_record(acl));
        builder.push(record).map_err(|error| broken(&error))?;
    }
    Ok(Reply::DeleteAcls(v1::DeleteAclsReply {
        results,
        ..Default::default()
    }))
}

fn filter(asked: &v1::AclFilter) -> Result<AclFilter, CommandError> {
    let unknown = |part: &str| refuse(ErrorCode::InvalidRequest, format!("Unknown {part}."));
    // Values outside of a byte become an invalid code.
    let code = |code: i32| i8::try_from(code).unwrap_or_default();
    let of_pattern = |_| unknown("patternFilter");
    let of_entry = |_| unknown("entryFilter");
    Ok(AclFilter {
        resource_type: from_filter_code(code(asked.resource_type), ResourceType::from_code)
            .map_err(of_pattern)?,
        resource_name: asked.resource_name.clone(),
        pattern: PatternFilter::from_code(code(asked.pattern_type)).map_err(of_pattern)?,
        principal: asked.principal.clone(),
        host: asked.host.clone(),
        operation: from_filter_code(code(asked.operation), Operation::from_code).map_err(of_entry)?,
        permission: from_filter_code(code(asked.permission), Permission::from_code).map_err(of_entry)?,
    })
}

fn matching(rules: &AccessRules, filter: &AclFilter, max: usize) -> Vec<AclBinding> {
    // Tools send thousands of filters that each name one rule. A lookup is much faster than a search.
    match exact_rule(filter) {
        Some(acl) => rules.clone().remove(&acl).then_some(acl).into_iter().collect(),
        None => rules.matching(filter).take(max).collect(),
    }
}

/// The only rule that a filter can match, if it specifies all fields.
fn exact_rule(filter: &AclFilter) -> Option<AclBinding> {
    let PatternFilter::Only(pattern_type) = filter.pattern else {
        return None;
    };
    Some(AclBinding {
        resource_type: filter.resource_type?,
        resource_name: filter.resource_name.clone()?,
        pattern_type,
        principal: filter.principal.as_ref()?.parse().ok()?,
        host: filter.host.clone()?,
        operation: filter.operation?,
        permission: filter.permission?,
    })
}
