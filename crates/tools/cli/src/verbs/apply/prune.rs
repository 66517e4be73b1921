//! `--prune`: removes resources that no file declares.

use std::collections::BTreeSet;

use clap::ValueEnum;

use super::declarations::Declarations;
use super::difference::{Comparison, change, rule};
use super::plan::{Action, Call, Change, Plan, Step};
use crate::exit::Error;
use crate::kafka::quotas::entity_name;
use crate::kafka::users::mechanism_name;

/// A type of resources that `--prune` removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    /// Topics, with their records
    Topics,
    /// Configs of declared topics that the files do not set
    Configs,
    /// Passwords of users
    Users,
    /// ACLs
    Acls,
    /// Quotas of clients
    Quotas,
}

impl Comparison<'_> {
    /// Plans the removal of undeclared resources. Without `--prune`, it lists them as kept.
    pub(super) fn remove_others(&self, plan: &mut Plan) {
        let (declared, current) = (self.declared, self.current);
        let principals: BTreeSet<_> = declared.acls.keys().map(|acl| &acl.principal).collect();
        for acl in current.acls.iter().filter(|acl| !declared.acls.contains_key(acl)) {
            if self.prunes(Kind::Acls) {
                plan.changes
                    .push(delete("acl", rule(acl), Call::DeleteAcl(acl.clone())));
            } else if principals.contains(&acl.principal) {
                plan.kept.push(format!("{} (--prune acls)", rule(acl)));
            }
        }
        if self.prunes(Kind::Quotas) {
            for (entity, limits) in &current.quotas {
                if !declared.quotas.contains_key(entity) {
                    let call = Call::Limit {
                        entity: entity.clone(),
                        limits: limits.keys().map(|limit| (limit.clone(), None)).collect(),
                    };
                    plan.changes.push(delete("quota", entity_name(entity), call));
                }
            }
        }
        if self.prunes(Kind::Users) {
            for has in &current.credentials {
                if !declared.users.contains_key(&has.user) {
                    let call = Call::RemovePassword {
                        user: has.user.clone(),
                        mechanism: has.mechanism,
                    };
                    let name = format!("{} {}", has.user, mechanism_name(has.mechanism));
                    plan.changes.push(delete("user", name, call));
                }
            }
        }
        if self.prunes(Kind::Topics) {
            let topics = current.topics.iter().filter(|(_, topic)| !topic.is_internal);
            for (name, _) in topics.filter(|(name, _)| !declared.topics.contains_key(*name)) {
                plan.changes
                    .push(delete("topic", name.clone(), Call::DeleteTopic(name.clone())));
            }
        }
    }
}

/// Fails if the files declare no resource of a type to prune. That is more likely a wrong folder than the intention
/// to remove all of them.
pub(super) fn check(prune: &[Kind], declared: &Declarations) -> Result<(), Error> {
    for kind in prune {
        let (is_empty, what) = match kind {
            Kind::Topics | Kind::Configs => (declared.topics.is_empty(), "topics"),
            Kind::Users => (declared.users.is_empty(), "users"),
            Kind::Acls => (declared.acls.is_empty(), "ACLs"),
            Kind::Quotas => (declared.quotas.is_empty(), "quotas"),
        };
        if is_empty {
            return Err(Error::Usage(format!(
                "the files declare no {what}, so --prune would remove all of them; declare those to keep"
            )));
        }
    }
    Ok(())
}

fn delete(kind: &'static str, name: String, call: Call) -> Change {
    let step = Step { location: None, call };
    change(Action::Delete, kind, name, Vec::new(), vec![step])
}
