//! The resources that the files declare, validated as far as possible without a cluster.

mod files;
pub(crate) mod quotas;
mod users;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::{Value, json};
use strom_kafka_client::admin::quotas::{QuotaEntity, entity_name};
use strom_security::acl::AclBinding;
use strom_security::scram::ScramMechanism;

use self::values::{config_text, whole_number};
use crate::document::Node;
use crate::error::Error;
use crate::fields::{Field, Fields, Location, WithLocation};

/// The `kind` of topics.
pub const TOPIC: &str = "KafkaTopic";
/// The `kind` of users.
pub const USER: &str = "KafkaUser";
/// Strimzi has only quotas of users. Kafka also has quotas of clients and IP addresses.
pub(crate) const QUOTA: &str = "KafkaQuota";
/// Strimzi has only ACLs of users. Kafka also stores those of other principals, such as `Group:admins`.
pub(crate) const ACL: &str = "KafkaAcl";
/// A second SCRAM mechanism of a user. It is an annotation, because Strimzi's schema allows only one.
pub(crate) const SECOND_MECHANISM: &str = "operator.strom/second-mechanism";

/// Fields of all resources. Kubernetes sets `status`.
const OF_RESOURCES: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];
const OF_TOPICS: [&str; 4] = ["partitions", "replicas", "config", "topicName"];

/// The declared topics, users, ACLs and quotas.
#[derive(Debug, Default)]
pub struct Declarations {
    pub(crate) topics: BTreeMap<String, WithLocation<Topic>>,
    pub(crate) users: BTreeMap<String, WithLocation<Login>>,
    pub(crate) acls: BTreeMap<AclBinding, Location>,
    pub(crate) quotas: BTreeMap<QuotaEntity, WithLocation<Limits>>,
    /// Topics and users whose resources were skipped. They are not pruned.
    pub(crate) skipped_topics: BTreeSet<String>,
    pub(crate) skipped_users: BTreeSet<String>,
    /// What was skipped, and what looks like a mistake. Each note starts with its location.
    pub notes: Vec<String>,
    /// Whether the files contain a list or a resource of a known kind, even if that declares nothing.
    pub has_resources: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Topic {
    pub(crate) partitions: Option<WithLocation<i32>>,
    pub(crate) replicas: Option<WithLocation<i16>>,
    pub(crate) configs: BTreeMap<String, WithLocation<String>>,
}

/// How a user logs in.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Login {
    pub(crate) mechanisms: BTreeSet<ScramMechanism>,
    pub(crate) password: Option<WithLocation<Secret>>,
}

/// The source of a password, which is never in the file itself.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Secret {
    Variable(String),
    File(PathBuf),
    /// The password itself, from a Secret of Kubernetes.
    Text(String),
}

pub(crate) type Limits = BTreeMap<String, f64>;

impl Declarations {
    /// What one resource of Kubernetes declares. Errors name the field.
    pub fn of_resource(kind: &str, name: &str, spec: &Value) -> Result<Self, Error> {
        let document = json!({"kind": kind, "metadata": {"name": name}, "spec": spec});
        let mut declared = Declarations::default();
        declared.add_resource(
            kind,
            Field::new(&Arc::from(kind), &Node::from_json(&document, "")),
        )?;
        Ok(declared)
    }

    fn add_resource(&mut self, kind: &str, field: Field<'_>) -> Result<(), Error> {
        let resource = field.fields(&OF_RESOURCES)?;
        match kind {
            TOPIC => self.add_topic(&resource, files::is_for_operator(field)),
            USER => users::add(self, &resource),
            ACL => users::add_principal(self, &resource),
            _ => quotas::add(self, &resource),
        }
    }

    fn add_topic(&mut self, resource: &Fields<'_>, is_for_operator: bool) -> Result<(), Error> {
        let (mut topic, mut name) = (Topic::default(), None);
        if let Some(spec) = resource.get("spec") {
            let spec = spec.fields(&OF_TOPICS)?;
            name = spec.text("topicName")?;
            topic.partitions = spec.get("partitions").map(at_least_one).transpose()?;
            topic.replicas = spec.get("replicas").map(at_least_one).transpose()?;
            for (entry, value) in spec
                .get("config")
                .map_or_else(|| Ok(Vec::new()), |config| config.entries())?
            {
                // Kubernetes removes fields without a value, so the operator never sees them.
                if value.is_null() && is_for_operator {
                    self.notes.push(format!(
                        "{}: skipped {}, which has no value",
                        value.location(),
                        entry.key
                    ));
                    continue;
                }
                topic
                    .configs
                    .insert(entry.key.clone(), config_value(&entry.key, value)?);
            }
        }
        let name = named(resource, name)?;
        let location = resource.location.clone();
        let before = self.topics.insert(
            name.clone(),
            WithLocation {
                location,
                value: topic,
            },
        );
        once(
            &format!("topic {name}"),
            before.map(|topic| topic.location),
            &resource.location,
        )
    }

    fn add_limits(&mut self, entity: QuotaEntity, location: &Location, limits: Limits) -> Result<(), Error> {
        let name = format!("the limits of {}", entity_name(&entity));
        let limits = WithLocation {
            location: location.clone(),
            value: limits,
        };
        let before = self.quotas.insert(entity, limits);
        once(&name, before.map(|limits| limits.location), location)
    }

    /// Gives the login of a user its password.
    pub fn set_password(&mut self, user: &str, password: &str) {
        if let Some(login) = self.users.get_mut(user) {
            login.value.password = Some(WithLocation {
                location: login.location.clone(),
                value: Secret::Text(password.to_owned()),
            });
        }
    }

    pub fn has_topic(&self, name: &str) -> bool {
        self.topics.contains_key(name)
    }

    pub fn has_config(&self, topic: &str, key: &str) -> bool {
        let declared = self.topics.get(topic);
        declared.is_some_and(|topic| topic.value.configs.contains_key(key))
    }

    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.users.is_empty() && self.acls.is_empty() && self.quotas.is_empty()
    }
}

/// The name in Kafka if it is set, otherwise the name of the resource.
fn named(resource: &Fields<'_>, in_kafka: Option<&str>) -> Result<String, Error> {
    if let Some(name) = in_kafka {
        return Ok(name.to_owned());
    }
    let metadata = resource.require("metadata")?;
    let entries = metadata.entries()?;
    let name = entries.iter().find(|(entry, _)| entry.key == "name");
    let (_, name) = name.ok_or_else(|| metadata.location().wrong("name is missing"))?;
    name.text().map(str::to_owned)
}

fn once(what: &str, before: Option<Location>, now: &Location) -> Result<(), Error> {
    before.map_or(Ok(()), |before| {
        Err(now.wrong(format!("{what} is declared twice, first in {before}")))
    })
}

fn at_least_one<T>(field: Field<'_>) -> Result<WithLocation<T>, Error>
where
    T: std::str::FromStr<Err: std::fmt::Display> + From<u8> + TryFrom<i64> + PartialOrd,
{
    let whole = whole_number(field.text()?).and_then(|number| T::try_from(number).ok());
    let value: T = whole.map_or_else(|| field.parsed(), Ok)?;
    if value < T::from(1_u8) {
        return Err(field.location().wrong("expected a number of at least 1"));
    }
    let location = field.location();
    Ok(WithLocation { location, value })
}

/// The text as servers accept it: without units, and with commas in lists.
fn config_value(key: &str, field: Field<'_>) -> Result<WithLocation<String>, Error> {
    let value = if field.is_list() {
        let items: Result<Vec<&str>, Error> = field.items()?.iter().map(Field::text).collect();
        items?.join(",")
    } else if field.is_map() {
        return Err(field
            .location()
            .wrong(format!("{key} must be a string or a list")));
    } else {
        let without = |_| {
            field.location().wrong(format!(
                "{key} has no value; remove the line, and use --prune configs to reset it to the default, or write \
                 \"\" for an empty value"
            ))
        };
        config_text(key, field.text().map_err(without)?)
    };
    let location = field.location();
    Ok(WithLocation { location, value })
}
