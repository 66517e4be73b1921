//! Decides which ACLs belong to a mirror, and which of them affect more than the mirror.

use std::collections::{BTreeMap, BTreeSet};

use strom_security::acl::{AclBinding, PatternType, Permission, ResourceType, WILDCARD};

use super::names::NameFilter;
use super::source::{SourceCluster, sample_name};
use crate::kafka::KafkaError;
use crate::kafka::admin::acls::{AclSupport, name_of};

/// What a mirror selects, and the names that its source has.
pub(super) struct AclScope {
    topic_filter: NameFilter,
    pub(super) group_filter: NameFilter,
    topics: BTreeSet<String>,
    pub(super) groups: BTreeSet<String>,
}

/// The names in this cluster that do not belong to the mirror. Those of a missing type are unknown.
#[derive(Default)]
pub(super) struct LocalResources(pub(super) BTreeMap<ResourceType, BTreeSet<String>>);

impl AclScope {
    pub(super) async fn fetch(
        source: &SourceCluster,
        topic_filter: NameFilter,
        group_filter: NameFilter,
    ) -> Result<Self, KafkaError> {
        Ok(AclScope {
            topic_filter,
            group_filter,
            topics: source.names(ResourceType::Topic).await?,
            groups: source.names(ResourceType::Group).await?,
        })
    }

    /// Whether the ACL applies to a selected name. Any application may need those for other types of resources.
    fn includes(&self, acl: &AclBinding) -> bool {
        let (filter, names) = match acl.resource_type {
            ResourceType::Topic => (&self.topic_filter, &self.topics),
            ResourceType::Group => (&self.group_filter, &self.groups),
            _ => return true,
        };
        is_wildcard(acl)
            || filter.selects(&acl.resource_name)
            || filter.selects(&sample_name(acl))
            || names
                .iter()
                .any(|name| applies_to(acl, name) && filter.selects(name))
    }

    /// The included ACLs, and each denial that limits one of them.
    pub(super) fn select(&self, acls: &BTreeSet<AclBinding>) -> Vec<AclBinding> {
        let (mut included, mut denials): (Vec<_>, Vec<_>) =
            acls.iter().cloned().partition(|acl| self.includes(acl));
        denials.retain(|acl| {
            acl.permission == Permission::Deny && included.iter().any(|other| overlap(acl, other))
        });
        // A copy that is interrupted must not allow more than the source.
        included.extend(denials);
        included.sort_by_key(|acl| acl.permission != Permission::Deny);
        included
    }

    /// The included ACLs that only this cluster has. The source may have revoked them, but they may also be this
    /// cluster's own, so only the operator can remove them.
    pub(super) fn surplus(
        &self,
        of_here: &BTreeSet<AclBinding>,
        of_source: &BTreeSet<AclBinding>,
    ) -> Vec<String> {
        let surplus = of_here.difference(of_source).filter(|acl| self.includes(acl));
        surplus.map(name_of).collect()
    }
}

pub(super) fn surplus_warning(surplus: &[String]) -> Option<String> {
    (!surplus.is_empty()).then(|| {
        format!(
            "warning: these ACLs stay in force here, although the source cluster does not have them. Keep those that this \
             cluster needs. If the source has revoked one, remove it with `strom acl remove`:\n  {}",
            surplus.join("\n  ")
        )
    })
}

impl LocalResources {
    pub(super) fn remove(&mut self, kind: ResourceType, name: &str) {
        if let Some(names) = self.0.get_mut(&kind) {
            names.remove(name);
        }
    }

    /// With `allow.everyone.if.no.acl.found`, even an ACL that allows something locks out all other users.
    pub(super) fn may_be_affected_by(&self, acl: &AclBinding) -> bool {
        let names = self.0.get(&acl.resource_type);
        is_wildcard(acl) || names.is_none_or(|names| names.iter().any(|name| applies_to(acl, name)))
    }
}

/// Removes the ACLs that this cluster refuses. Without a refused DENY rule, the ALLOW rules for its users and
/// resources could allow more than the source does, so they are removed too. Returns each removed ACL with the reason.
pub(super) fn remove_refused(acls: &mut Vec<AclBinding>, support: AclSupport) -> Vec<String> {
    let is_lost = |acl: &&AclBinding| acl.permission == Permission::Deny && support.refusal(acl).is_some();
    let lost_denials: Vec<AclBinding> = acls.iter().filter(is_lost).cloned().collect();
    let mut removed = Vec::new();
    acls.retain(|acl| {
        let reason = support.describe_refusal(acl).or_else(|| {
            let limits = |denial: &&AclBinding| {
                acl.permission == Permission::Allow && overlap(denial, acl) && may_share_a_user(denial, acl)
            };
            let denial = lost_denials.iter().find(limits)?;
            Some(format!("{} (It is limited by {})", name_of(acl), name_of(denial)))
        });
        let is_kept = reason.is_none();
        removed.extend(reason);
        is_kept
    });
    removed
}

/// A plugin of the source cluster may give a meaning to patterns, and to principals that are not users.
fn may_share_a_user(one: &AclBinding, other: &AclBinding) -> bool {
    let is_one_user = |acl: &AclBinding| acl.principal.is_user() && !acl.principal.name().contains(WILDCARD);
    one.principal == other.principal || !is_one_user(one) || !is_one_user(other)
}

fn is_wildcard(acl: &AclBinding) -> bool {
    acl.pattern_type == PatternType::Literal && acl.resource_name == WILDCARD
}

fn applies_to(acl: &AclBinding, name: &str) -> bool {
    match acl.pattern_type {
        PatternType::Literal => is_wildcard(acl) || name == acl.resource_name,
        PatternType::Prefixed => name.starts_with(&acl.resource_name),
    }
}

fn overlap(one: &AclBinding, other: &AclBinding) -> bool {
    one.resource_type == other.resource_type
        && (applies_to(one, &other.resource_name) || applies_to(other, &one.resource_name))
}

#[cfg(test)]
mod tests {
    use strom_security::Principal;
    use strom_security::acl::Operation;

    use super::*;

    /// A name that ends with a dash is a prefix.
    fn acl(name: &str, permission: Permission) -> AclBinding {
        AclBinding {
            resource_type: ResourceType::Topic,
            resource_name: name.to_owned(),
            pattern_type: if name.ends_with('-') {
                PatternType::Prefixed
            } else {
                PatternType::Literal
            },
            principal: Principal::user("alice"),
            host: WILDCARD.to_owned(),
            operation: Operation::Read,
            permission,
        }
    }

    #[test]
    fn a_prefix_is_copied_with_the_denials_that_limit_it() {
        let scope = AclScope {
            topic_filter: NameFilter::new(&["shop-orders".to_owned()], &[]).unwrap(),
            group_filter: NameFilter::new(&[], &[]).unwrap(),
            topics: BTreeSet::from(["shop-orders".to_owned(), "hr-pay".to_owned()]),
            groups: BTreeSet::new(),
        };
        let wanted = [
            acl("shop-cards", Permission::Deny),
            acl("shop-", Permission::Allow),
        ];
        let mut all = BTreeSet::from(wanted.clone());
        all.extend([acl("hr-", Permission::Allow), acl("hr-pay", Permission::Deny)]);
        assert_eq!(scope.select(&all), wanted);
    }

    #[test]
    fn no_allow_rule_is_copied_without_the_denial_that_limits_it() {
        let unrelated = [acl("shop-", Permission::Deny), acl("hr-", Permission::Allow)];
        for (host, support, is_refused) in [
            ("10.0.0.0/8", AclSupport::WithRanges, false),
            ("10.0.0.0/8", AclSupport::WithoutRanges, true),
            ("10.0.*", AclSupport::WithRanges, true),
        ] {
            let denial = AclBinding {
                host: host.to_owned(),
                ..acl("shop-cards", Permission::Deny)
            };
            let mut acls = vec![
                denial,
                acl("shop-", Permission::Allow),
                acl(WILDCARD, Permission::Allow),
            ];
            acls.extend(unrelated.clone());
            let removed = remove_refused(&mut acls, support);
            if is_refused {
                assert_eq!(acls, unrelated);
                assert!(removed.len() == 3 && removed[0].contains(host), "{removed:?}");
            } else {
                assert_eq!((acls.len(), removed.len()), (5, 0));
            }
        }
    }

    #[test]
    fn a_refused_denial_does_not_lock_out_other_users() {
        for (denied, allowed, is_copied) in [
            ("User:eve", "User:alice", true),
            ("User:eve", "User:*", false),
            ("User:*", "User:alice", false),
            ("Group:guests", "User:alice", false),
        ] {
            let denial = AclBinding {
                principal: denied.parse().unwrap(),
                host: "10.0.*".to_owned(),
                ..acl(WILDCARD, Permission::Deny)
            };
            let grant = AclBinding {
                principal: allowed.parse().unwrap(),
                ..acl("orders", Permission::Allow)
            };
            let mut acls = vec![denial, grant];
            remove_refused(&mut acls, AclSupport::WithRanges);
            assert_eq!(acls.len(), usize::from(is_copied), "{denied} and {allowed}");
        }
    }

    #[test]
    fn wildcards_and_unknown_names_need_a_confirmation() {
        let mut local = LocalResources::default();
        assert!(local.may_be_affected_by(&acl("orders", Permission::Allow)));
        local.0.insert(ResourceType::Topic, BTreeSet::new());
        assert!(!local.may_be_affected_by(&acl("orders", Permission::Allow)));
        assert!(local.may_be_affected_by(&acl(WILDCARD, Permission::Allow)));
    }
}
