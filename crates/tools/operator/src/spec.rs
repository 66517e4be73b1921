//! Translates a resource to the declarations of `strom apply`, and compares them with its part of the cluster.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde_json::Value;
use strom_declarations::{ClusterState, Comparison, Declarations, Plan, PruneKind, user_names};
use strom_kafka_client::admin::quotas::USER;
use strom_security::Principal;

use crate::kind::ResourceKind;
use crate::kubernetes::Object;
use crate::status::{Failure, Reason};
use crate::task::declared_topic;

/// The fields of a `KafkaUser`. Files of `strom apply` have more, with which a resource could read files and
/// environment variables of the operator, or change another user.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct UserSpec {
    authentication: Option<Authentication>,
    authorization: Option<Authorization>,
    #[serde(rename = "quotas")]
    _quotas: Value,
    template: Template,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Authentication {
    r#type: String,
    password: Option<Password>,
    #[serde(rename = "validityDays")]
    _validity_days: Option<u32>,
    #[serde(rename = "renewalDays")]
    _renewal_days: Option<u32>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", expecting = "valueFrom")]
struct Password {
    value_from: PasswordSource,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", expecting = "secretKeyRef")]
struct PasswordSource {
    secret_key_ref: SecretKey,
}

#[derive(Debug, Deserialize)]
struct Authorization {
    r#type: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Template {
    secret: SecretTemplate,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct SecretTemplate {
    metadata: SecretMetadata,
}

/// A value in a Secret.
#[derive(Debug, Deserialize, PartialEq, Eq)]
pub(crate) struct SecretKey {
    pub(crate) name: String,
    pub(crate) key: String,
}

impl fmt::Display for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.name, self.key)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct SecretMetadata {
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
}

/// The Secret of a user with a password.
#[derive(Debug)]
pub(crate) struct SecretSpec {
    /// Without a source, the password is generated.
    pub(crate) source: Option<SecretKey>,
    pub(crate) metadata: SecretMetadata,
}

/// What a `KafkaUser` declares.
#[derive(Debug)]
pub(crate) struct DeclaredUser {
    /// The name in Kafka.
    pub(crate) name: String,
    /// The login has no password yet.
    pub(crate) declarations: Declarations,
    pub(crate) secret: Option<SecretSpec>,
    /// Whether Strimzi has issued its certificate. The Secret with the certificate and key is left alone.
    pub(crate) has_issued_certificate: bool,
}

pub(crate) fn topic(resource: &Object) -> Result<Declarations, Failure> {
    if resource
        .spec
        .get("topicName")
        .is_some_and(|name| !name.is_string() && !name.is_null())
    {
        return Err(Reason::InvalidResource.because("spec.topicName: expected a string"));
    }
    let declared = declarations(ResourceKind::Topics, resource)?;
    // The parser also accepts spellings such as `topic_name`, which the choice of the task does not see.
    match declared.has_topic(declared_topic(resource)) {
        true => Ok(declared),
        false => {
            Err(Reason::InvalidResource
                .because("spec: the field for the topic's name must be spelled topicName"))
        }
    }
}

pub(crate) fn user(resource: &Object) -> Result<DeclaredUser, Failure> {
    let spec: Option<UserSpec> = serde_path_to_error::deserialize(&resource.spec).map_err(|error| {
        let path = error.path().iter().map(ToString::to_string);
        let path: Vec<String> = ["spec".to_owned()].into_iter().chain(path).collect();
        Reason::InvalidResource.because(format!("{}: {}", path.join("."), error.inner()))
    })?;
    let spec = spec.unwrap_or_default();
    let unsupported = |field: &str, kind: &str, known: &str| {
        Reason::NotSupported.because(format!(
            "spec.{field}.type: {kind:?} is not supported; expected {known}"
        ))
    };
    if let Some(other) = spec
        .authorization
        .filter(|authorization| authorization.r#type != "simple")
    {
        return Err(unsupported("authorization", &other.r#type, "simple"));
    }
    let [plain, with_certificate] = user_names(resource.name());
    let has_issued_certificate = spec
        .authentication
        .as_ref()
        .is_some_and(|login| login.r#type == "tls");
    let (name, secret) = match spec.authentication {
        None => (plain, None),
        Some(login) if has_issued_certificate || login.r#type == "tls-external" => (with_certificate, None),
        Some(login) if login.r#type == "scram-sha-512" => {
            let source = login.password.map(|password| password.value_from.secret_key_ref);
            let metadata = spec.template.secret.metadata;
            (plain, Some(SecretSpec { source, metadata }))
        }
        Some(login) => {
            return Err(unsupported(
                "authentication",
                &login.r#type,
                "scram-sha-512, tls or tls-external",
            ));
        }
    };
    Ok(DeclaredUser {
        name,
        declarations: declarations(ResourceKind::Users, resource)?,
        secret,
        has_issued_certificate,
    })
}

fn declarations(kind: ResourceKind, resource: &Object) -> Result<Declarations, Failure> {
    Declarations::of_resource(kind.name(), resource.name(), &resource.spec)
        .map_err(|error| Reason::InvalidResource.because(error))
}

/// The changes after which the topic `name` has exactly what is declared. Without a declaration, it is deleted.
pub(crate) fn topic_plan(name: &str, declared: &Declarations, cluster: &ClusterState) -> Plan {
    let mut current = ClusterState::default();
    if let Some(topic) = cluster.topics.get(name).cloned() {
        current.topics.insert(name.to_owned(), topic);
    }
    let comparison = Comparison {
        declared,
        current: &current,
        prune: match declared.is_empty() {
            true => &[PruneKind::Topics],
            false => &[PruneKind::Configs],
        },
        set_passwords: false,
    };
    comparison.plan()
}

/// The changes after which the user of the resource `name` has exactly what is declared, under both of its names.
pub(crate) fn user_plan(
    name: &str,
    declared: &Declarations,
    cluster: &ClusterState,
    set_passwords: bool,
) -> Plan {
    let mut current = ClusterState::default();
    for user in user_names(name) {
        let credentials = cluster.credentials.iter().filter(|has| has.user == user);
        current.credentials.extend(credentials.cloned());
        let principal = Principal::user(&user);
        let acls = cluster.acls.iter().filter(|acl| acl.principal == principal);
        current.acls.extend(acls.cloned());
        let entity = vec![(USER.to_owned(), Some(user))];
        if let Some(limits) = cluster.quotas.get(&entity) {
            current.quotas.insert(entity, limits.clone());
        }
    }
    let comparison = Comparison {
        declared,
        current: &current,
        prune: &[PruneKind::Users, PruneKind::Acls, PruneKind::Quotas],
        set_passwords,
    };
    comparison.plan()
}
