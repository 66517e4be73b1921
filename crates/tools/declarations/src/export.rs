//! Converts the existing resources to the format of the files.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use strom_kafka_client::admin::quotas::{self, QuotaEntity};
use strom_security::Principal;
use strom_security::acl::{AclBinding, CLUSTER_NAME, PatternType, Permission, ResourceType, WILDCARD};
use strom_security::scram::ScramMechanism;

use crate::cluster_state::{ClusterState, RESTORE_TOPIC, TopicState};
use crate::declarations::quotas::{OF_ADDRESSES, OF_CLIENTS, PARTS, escaped};
use crate::declarations::{ACL, Limits, QUOTA, SECOND_MECHANISM, TOPIC, USER};

const API_VERSION: &str = "kafka.strimzi.io/v1";

impl ClusterState {
    /// The resources that declare this state. Internal topics and passwords are left out.
    pub fn export(&self) -> Vec<Value> {
        let topics = self.topics.iter().filter(|(_, topic)| !topic.is_internal);
        let mut resources: Vec<Value> = topics.map(|(name, topic)| of_topic(name, topic)).collect();
        let of_one_user = |entity: &QuotaEntity| match entity.as_slice() {
            [(kind, Some(name))] if kind == quotas::USER => Some(name.clone()),
            _ => None,
        };
        let rules = self.acls.iter().filter(|acl| acl.principal.is_user());
        let mut users: BTreeSet<String> = rules.map(|acl| acl.principal.name().to_owned()).collect();
        users.extend(self.credentials.iter().map(|credential| credential.user.clone()));
        users.extend(self.quotas.keys().filter_map(of_one_user));
        resources.extend(users.iter().map(|name| of_user(name, self)));
        let principals: BTreeSet<&Principal> = self.acls.iter().map(|acl| &acl.principal).collect();
        let principals = principals.into_iter().filter(|principal| !principal.is_user());
        resources.extend(principals.map(|principal| of_principal(principal, self)));
        let others = self
            .quotas
            .iter()
            .filter(|(entity, _)| of_one_user(entity).is_none());
        resources.extend(others.map(|(entity, limits)| of_quota(entity, limits)));
        resources
    }
}

fn resource(kind: &str, name: &str, spec: Map<String, Value>) -> Value {
    json!({"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": Value::Object(spec)})
}

fn of_topic(name: &str, topic: &TopicState) -> Value {
    let mut spec = Map::new();
    spec.insert("partitions".to_owned(), topic.partitions.into());
    spec.insert("replicas".to_owned(), topic.replicas.into());
    let mut configs = topic.configs.clone();
    // A topic that is created with this config gets the records of a backup.
    configs.remove(RESTORE_TOPIC);
    // These belong to the records, which the file does not have.
    configs.remove(strom_config::FORMER_TOPIC_IDS);
    if !configs.is_empty() {
        spec.insert("config".to_owned(), json!(configs));
    }
    resource(TOPIC, name, spec)
}

fn of_user(name: &str, current: &ClusterState) -> Value {
    let mut spec = Map::new();
    let own = current
        .credentials
        .iter()
        .filter(|credential| credential.user == name);
    let mechanisms: BTreeSet<ScramMechanism> = own
        .filter_map(|credential| ScramMechanism::from_code(credential.mechanism))
        .collect();
    // Strimzi reads only the first one, so it is the strongest.
    let mut kinds = mechanisms
        .iter()
        .rev()
        .map(|mechanism| mechanism.name().to_ascii_lowercase());
    if let Some(kind) = kinds.next() {
        spec.insert("authentication".to_owned(), json!({"type": kind}));
    }
    let rules = current
        .acls
        .iter()
        .filter(|acl| acl.principal.is_user() && acl.principal.name() == name);
    let rules = grouped(rules);
    if !rules.is_empty() {
        spec.insert(
            "authorization".to_owned(),
            json!({"type": "simple", "acls": rules}),
        );
    }
    let entity = vec![(quotas::USER.to_owned(), Some(name.to_owned()))];
    if let Some(limits) = current.quotas.get(&entity) {
        spec.insert("quotas".to_owned(), named(limits));
    }
    let mut user = resource(USER, name, spec);
    if let Some(kind) = kinds.next()
        && let Some(Value::Object(metadata)) = user.get_mut("metadata")
    {
        metadata.insert("annotations".to_owned(), json!({SECOND_MECHANISM: kind}));
    }
    user
}

fn of_principal(principal: &Principal, current: &ClusterState) -> Value {
    let rules = grouped(current.acls.iter().filter(|acl| acl.principal == *principal));
    let mut spec = Map::new();
    spec.insert("principal".to_owned(), principal.as_str().into());
    spec.insert("acls".to_owned(), rules.into());
    resource(ACL, principal.as_str(), spec)
}

/// Combines ACLs that differ only in their operation.
fn grouped<'a>(rules: impl Iterator<Item = &'a AclBinding>) -> Vec<Value> {
    let mut operations: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for acl in rules {
        let resource = (acl.resource_type, &acl.resource_name, acl.pattern_type);
        let same = operations
            .entry((resource, &acl.host, acl.permission))
            .or_default();
        same.push(joined(acl.operation.name(), true));
    }
    let rule = |(((kind, name, pattern), host, permission), operations): (_, Vec<String>)| {
        let mut resource = Map::new();
        resource.insert("type".to_owned(), joined(ResourceType::name(kind), false).into());
        if kind != ResourceType::Cluster || name != CLUSTER_NAME {
            resource.insert("name".to_owned(), String::clone(name).into());
        }
        if pattern == PatternType::Prefixed {
            resource.insert("patternType".to_owned(), "prefix".into());
        }
        let mut rule = Map::new();
        if permission == Permission::Deny {
            rule.insert("type".to_owned(), "deny".into());
        }
        rule.insert("resource".to_owned(), resource.into());
        rule.insert("operations".to_owned(), operations.into());
        if host != WILDCARD {
            rule.insert("host".to_owned(), String::clone(host).into());
        }
        Value::Object(rule)
    };
    operations.into_iter().map(rule).collect()
}

fn of_quota(entity: &QuotaEntity, limits: &Limits) -> Value {
    let mut spec = Map::new();
    for (kind, name) in entity {
        let field = PARTS
            .iter()
            .find(|(_, known)| known == kind)
            .map_or(kind.as_str(), |(field, _)| field);
        spec.insert(field.to_owned(), escaped(name.as_deref()).into());
    }
    spec.insert("quotas".to_owned(), named(limits));
    resource(QUOTA, &quotas::entity_name(entity), spec)
}

/// The limits with their names in Strimzi.
fn named(limits: &Limits) -> Value {
    let known = || OF_CLIENTS.iter().chain(&OF_ADDRESSES);
    let pair = |(limit, value): (&String, &f64)| {
        let name = known()
            .find(|(_, in_kafka)| in_kafka == limit)
            .map_or(limit.as_str(), |(name, _)| name);
        // Formatting as text first makes whole numbers integers in JSON.
        let whole: Option<u64> = value.to_string().parse().ok();
        (name.to_owned(), whole.map_or(Value::from(*value), Value::from))
    };
    Value::Object(limits.iter().map(pair).collect())
}

/// Converts `DESCRIBE_CONFIGS` to `DescribeConfigs`, or to `describeConfigs`.
fn joined(name: &str, begins_upper: bool) -> String {
    let mut is_upper = begins_upper;
    let mut joined = String::new();
    for letter in name.chars() {
        if letter == '_' {
            is_upper = true;
        } else if std::mem::take(&mut is_upper) {
            joined.push(letter);
        } else {
            joined.push(letter.to_ascii_lowercase());
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_topic_is_declared_without_its_origin() {
        let configs = [("strom.restore.topic", "orders"), ("retention.ms", "-1")];
        let topic = TopicState {
            partitions: 1,
            replicas: 1,
            configs: configs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            ..TopicState::default()
        };
        let declared = of_topic("copy", &topic);
        assert_eq!(declared["spec"]["config"], json!({"retention.ms": "-1"}));
    }
}
