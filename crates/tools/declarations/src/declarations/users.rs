//! Users in the format of Strimzi: their login, ACLs and quotas.

use std::collections::BTreeSet;
use std::path::Path;

use strom_kafka_client::admin::quotas::USER;
use strom_security::Principal;
use strom_security::acl::{
    AclBinding, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD,
};
use strom_security::scram::ScramMechanism;

use super::quotas::limits;
use super::{Declarations, Login, SECOND_MECHANISM, Secret, named, once};
use crate::error::Error;
use crate::fields::{Field, Fields, WithLocation, same_word};

/// `template` is for secrets that Strimzi creates.
const OF_USERS: [&str; 5] = [
    "userName",
    "authentication",
    "authorization",
    "quotas",
    "template",
];
/// The numbers of days are for certificates that Strimzi issues.
const OF_LOGINS: [&str; 5] = ["type", "password", "passwordFile", "validityDays", "renewalDays"];
const OF_RULES: [&str; 5] = ["type", "resource", "host", "operations", "operation"];

pub(super) fn add(declared: &mut Declarations, resource: &Fields<'_>) -> Result<(), Error> {
    let Some(spec) = resource.get("spec") else {
        return Ok(());
    };
    let spec = spec.fields(&OF_USERS)?;
    let mut name = named(resource, spec.text("userName")?)?;
    if let Some(authentication) = spec.get("authentication") {
        let fields = authentication.fields(&OF_LOGINS)?;
        let kind = fields.require("type")?;
        // The name of a user with a certificate is the subject of the certificate.
        if ["tls", "tls-external"]
            .iter()
            .any(|tls| kind.text().is_ok_and(|kind| same_word(kind, tls)))
        {
            name = format!("CN={name}");
        } else {
            let login = WithLocation {
                location: resource.location.clone(),
                value: login(kind, &fields, resource)?,
            };
            let before = declared.users.insert(name.clone(), login);
            once(
                &format!("user {name}"),
                before.map(|user| user.location),
                &resource.location,
            )?;
        }
    }
    if let Some(authorization) = spec.get("authorization") {
        let fields = authorization.fields(&["type", "acls"])?;
        for rule in fields.require("acls")?.items()? {
            add_rules(declared, &Principal::user(&name), rule)?;
        }
    }
    if let Some(quotas) = spec.get("quotas") {
        let entity = vec![(USER.to_owned(), Some(name))];
        let limits = limits(quotas, false)?;
        declared.add_limits(entity, &quotas.location(), limits)?;
    }
    Ok(())
}

/// Adds the ACLs of a principal of any type.
pub(super) fn add_principal(declared: &mut Declarations, resource: &Fields<'_>) -> Result<(), Error> {
    let spec = resource.require("spec")?.fields(&["principal", "acls"])?;
    let principal: Principal = spec.require("principal")?.parsed()?;
    let mut rules = spec.require("acls")?.items()?.into_iter();
    rules.try_for_each(|rule| add_rules(declared, &principal, rule))
}

fn mechanism(kind: Field<'_>) -> Result<ScramMechanism, Error> {
    let text = kind.text()?;
    ScramMechanism::from_name(&text.to_ascii_uppercase()).ok_or_else(|| {
        let known = "scram-sha-512, scram-sha-256, tls or tls-external";
        kind.location()
            .wrong(format!("{text:?} is not a login mechanism; expected {known}"))
    })
}

fn login(kind: Field<'_>, fields: &Fields<'_>, resource: &Fields<'_>) -> Result<Login, Error> {
    let mut mechanisms = BTreeSet::from([mechanism(kind)?]);
    let annotations = resource
        .get("metadata")
        .and_then(|metadata| metadata.child("annotations"));
    if let Some(second) = annotations.and_then(|annotations| annotations.child(SECOND_MECHANISM)) {
        mechanisms.insert(mechanism(second)?);
    }
    let secret = match (fields.get("password"), fields.get("passwordFile")) {
        (Some(_), Some(file)) => {
            return Err(file
                .location()
                .wrong("set either password or passwordFile, not both"));
        }
        (None, Some(file)) => Some((file, Secret::File(beside(file)?))),
        // A reference to a Kubernetes secret, which only an operator can read.
        (Some(password), None) if password.is_map() => None,
        (Some(password), None) => Some((password, variable(password)?)),
        (None, None) => None,
    };
    let password = secret.map(|(field, value)| WithLocation {
        location: field.location(),
        value,
    });
    Ok(Login { mechanisms, password })
}

/// The path, relative to the file that contains it.
fn beside(field: Field<'_>) -> Result<std::path::PathBuf, Error> {
    let location = field.location();
    let folder = Path::new(&*location.file).parent().unwrap_or(Path::new(""));
    Ok(folder.join(field.text()?))
}

fn variable(field: Field<'_>) -> Result<Secret, Error> {
    let name = field
        .text()?
        .strip_prefix("${")
        .and_then(|rest| rest.strip_suffix('}'));
    let name = name.filter(|name| !name.is_empty() && !name.contains(['=', '\0']));
    name.map(|name| Secret::Variable(name.to_owned())).ok_or_else(|| {
        field.location().wrong(
            "a password must not be in this file: write ${VARIABLE} and set that environment variable, \
             or set passwordFile",
        )
    })
}

/// Adds an ACL for each operation.
fn add_rules(declared: &mut Declarations, principal: &Principal, field: Field<'_>) -> Result<(), Error> {
    let rule = field.fields(&OF_RULES)?;
    let permission = rule
        .get("type")
        .map_or(Ok(Permission::Allow), |field| field.parsed())?;
    let resource = rule
        .require("resource")?
        .fields(&["type", "name", "patternType"])?;
    let resource_type: ResourceType = resource.require("type")?.parsed()?;
    let resource_name = match (resource_type, resource.text("name")?) {
        // Strimzi ignores the name of the cluster.
        (ResourceType::Cluster, _) => CLUSTER_NAME,
        (_, Some(name)) => name,
        (_, None) => return Err(resource.location.wrong("name is missing; '*' selects all")),
    };
    let pattern_type = match resource.get("patternType") {
        Some(pattern) if same_word(pattern.text()?, "prefix") => PatternType::Prefixed,
        pattern => pattern.map_or(Ok(PatternType::Literal), |pattern| pattern.parsed())?,
    };
    let operations = match (rule.get("operations"), rule.get("operation")) {
        (Some(operations), _) => operations.items()?,
        (None, operation) => {
            vec![operation.ok_or_else(|| rule.location.wrong("operations are missing"))?]
        }
    };
    for field in operations {
        let operation: Operation = field.parsed()?;
        let fitting = resource_type.operations();
        // Kafka stores such ACLs, so an export can contain them.
        if operation != Operation::All && !fitting.contains(&operation) {
            let names: Vec<&str> = fitting.iter().map(|operation| operation.name()).collect();
            let known = names.join(", ");
            declared.notes.push(format!(
                "{}: {operation} has no effect on a {resource_type}; its operations are ALL, {known}",
                field.location()
            ));
        }
        let rule = AclBinding {
            resource_type,
            resource_name: resource_name.to_owned(),
            pattern_type,
            principal: principal.clone(),
            host: rule.text("host")?.unwrap_or(WILDCARD).to_owned(),
            operation,
            permission,
        };
        rule.validate().map_err(|error| resource.location.wrong(error))?;
        declared.acls.insert(rule, field.location());
    }
    Ok(())
}
