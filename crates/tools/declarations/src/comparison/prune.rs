//! `--prune`: removes resources that no file declares.

use std::collections::BTreeSet;

use strom_config::{SCHEMA_REGISTRY, SCHEMAS_TOPIC};
use strom_kafka_client::admin::quotas::{USER, entity_name};
use strom_kafka_client::admin::users::mechanism_name;

use super::{Comparison, change, rule, same_entity};
use crate::cluster_state::{ClusterState, ExportedKind, TopicState};
use crate::declarations::Declarations;
use crate::error::Error;
use crate::plan::{Action, Call, Change, Plan, Step};

/// A type of resources that `--prune` removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PruneKind {
    /// Topics, with their records.
    Topics,
    /// Configs of declared topics that the files do not set.
    Configs,
    /// Passwords of users.
    Users,
    Acls,
    Quotas,
}

impl Comparison<'_> {
    /// Plans the removal of undeclared resources. Without `--prune`, it lists them as kept.
    pub(super) fn remove_others(&self, plan: &mut Plan) {
        let (declared, current) = (self.declared, self.current);
        let principals: BTreeSet<_> = declared.acls.keys().map(|acl| &acl.principal).collect();
        let is_skipped = |user: &str| declared.skipped_users.contains(user);
        let acls = current
            .acls
            .iter()
            .filter(|acl| !(acl.principal.is_user() && is_skipped(acl.principal.name())));
        for acl in acls.filter(|acl| !declared.acls.contains_key(acl)) {
            if self.prunes(PruneKind::Acls) {
                plan.changes
                    .push(delete("acl", rule(acl), Call::DeleteAcl(acl.clone())));
            } else if principals.contains(&acl.principal) {
                plan.kept.push(format!("{} (--prune acls)", rule(acl)));
            }
        }
        if self.prunes(PruneKind::Quotas) {
            for (entity, limits) in &current.quotas {
                let is_of_skipped_user =
                    matches!(entity.as_slice(), [(kind, Some(user))] if kind == USER && is_skipped(user));
                if same_entity(&declared.quotas, entity).is_none() && !is_of_skipped_user {
                    let call = Call::Limit {
                        entity: entity.clone(),
                        limits: limits.keys().map(|limit| (limit.clone(), None)).collect(),
                    };
                    plan.changes.push(delete("quota", entity_name(entity), call));
                }
            }
        }
        if self.prunes(PruneKind::Users) {
            for has in &current.credentials {
                if !declared.users.contains_key(&has.user) && !is_skipped(&has.user) {
                    let call = Call::RemovePassword {
                        user: has.user.clone(),
                        mechanism: has.mechanism,
                    };
                    let name = format!("{} {}", has.user, mechanism_name(has.mechanism));
                    plan.changes.push(delete("user", name, call));
                }
            }
        }
        if self.prunes(PruneKind::Topics) {
            let topics = current
                .topics
                .iter()
                .filter(|(name, topic)| !belongs_to_a_service(name, topic));
            let is_named = |name: &str| declared.has_topic(name) || declared.skipped_topics.contains(name);
            for (name, _) in topics.filter(|(name, _)| !is_named(name)) {
                plan.changes
                    .push(delete("topic", name.clone(), Call::DeleteTopic(name.clone())));
            }
        }
    }
}

/// Tools store their state in topics whose names start with two underscores, and schema registries in `_schemas`.
fn belongs_to_a_service(name: &str, topic: &TopicState) -> bool {
    topic.is_internal
        || name.starts_with("__")
        || name == SCHEMAS_TOPIC
        || topic.configs.contains_key(SCHEMA_REGISTRY)
}

impl Declarations {
    /// The type of resources that `kind` removes, if the files declare none of them.
    pub fn missing(&self, kind: PruneKind) -> Option<ExportedKind> {
        let (is_empty, resources) = match kind {
            PruneKind::Topics | PruneKind::Configs => (self.topics.is_empty(), ExportedKind::Topics),
            PruneKind::Users => (self.users.is_empty(), ExportedKind::Users),
            PruneKind::Acls => (self.acls.is_empty(), ExportedKind::Acls),
            PruneKind::Quotas => (self.quotas.is_empty(), ExportedKind::Quotas),
        };
        is_empty.then_some(resources)
    }

    /// Fails if `kind` would remove resources although the files declare none of their type. That is more likely a
    /// wrong folder than the intention to remove all of them.
    pub fn check_prune(&self, kind: PruneKind, current: &ClusterState) -> Result<(), Error> {
        let what = match self.missing(kind) {
            None => return Ok(()),
            Some(ExportedKind::Topics) => "topics",
            Some(ExportedKind::Users) => "users",
            Some(ExportedKind::Acls) => "ACLs",
            Some(ExportedKind::Quotas) => "quotas",
        };
        let comparison = Comparison {
            declared: self,
            current,
            prune: &[kind],
            set_passwords: false,
        };
        let mut removals = Plan::default();
        comparison.remove_others(&mut removals);
        match removals.changes.is_empty() {
            true => Ok(()),
            false => Err(Error::Invalid(format!(
                "the files declare no {what}, so --prune would remove all of them; declare those to keep"
            ))),
        }
    }
}

fn delete(kind: &'static str, name: String, call: Call) -> Change {
    let step = Step { location: None, call };
    change(Action::Delete, kind, name, Vec::new(), vec![step])
}
