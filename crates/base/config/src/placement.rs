//! Whether keys are set on the roles that read them.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::Role;

use crate::layers::ConfigMap;
use crate::registry::registry;
use crate::scope::Scope;

/// What a key does in the file of one process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyPlacement {
    Complete,
    /// Processes with these roles need it too.
    AlsoNeededBy(Vec<Role>),
    /// The process votes on it. In a cluster that does not vote yet, processes with these roles need it too.
    Vote(Vec<Role>),
    /// It has no effect here. These roles read it.
    OnlyReadBy(Vec<Role>),
}

/// A key that some nodes set, but none of a role that reads it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MisplacedKey {
    pub name: &'static str,
    pub set_on: Vec<Role>,
    pub missing_on: Vec<Role>,
    /// A role that sets it reads it.
    pub is_read: bool,
}

/// `roles` are those of the process.
pub fn placement(name: &str, roles: &[Role]) -> KeyPlacement {
    let Some(key) = registry().get(Scope::Broker, name) else {
        return KeyPlacement::Complete;
    };
    let others = Vec::from_iter(key.roles.iter().copied().filter(|role| !roles.contains(role)));
    let is_among = |wanted: &[Role]| wanted.iter().any(|role| roles.contains(role));
    match &key.cluster_setting {
        _ if others.is_empty() => KeyPlacement::Complete,
        Some(setting) if is_among(&setting.voters) => KeyPlacement::Vote(others),
        Some(setting) => KeyPlacement::OnlyReadBy(setting.voters.clone()),
        None if is_among(&key.roles) => KeyPlacement::AlsoNeededBy(others),
        None => KeyPlacement::OnlyReadBy(others),
    }
}

/// The keys that a file changes from their defaults, without those that each process has for itself. The names have no
/// listener prefix, and a cluster setting has one name for all its synonyms.
pub fn configured_keys(file: &ConfigMap) -> Vec<String> {
    let changed = file.iter().filter_map(|(name, text)| {
        let key = registry().get(Scope::Broker, name)?;
        let is_changed = !key.roles.is_empty() && key.parse(text).ok() != key.default_value();
        is_changed.then(|| {
            key.cluster_setting
                .as_ref()
                .map_or(key.name, |setting| setting.name)
        })
    });
    BTreeSet::from_iter(changed)
        .into_iter()
        .map(str::to_owned)
        .collect()
}

/// `configured` has the [`configured_keys`] of all nodes of a role. A role that is absent is unknown, and never counts
/// as lacking a key. `is_voting` = the cluster votes on its settings.
pub fn misplaced_keys(configured: &BTreeMap<Role, BTreeSet<&str>>, is_voting: bool) -> Vec<MisplacedKey> {
    let names: BTreeSet<&str> = configured.values().flatten().copied().collect();
    let misplaced = |name: &str| {
        let key = registry().get(Scope::Broker, name)?;
        let lacks = |role: &Role| configured.get(role).is_some_and(|keys| !keys.contains(name));
        let vote = key.cluster_setting.as_ref().filter(|_| is_voting);
        let readers = vote.map_or(&key.roles, |setting| &setting.voters);
        let missing_on = Vec::from_iter(readers.iter().copied().filter(lacks));
        let is_read = missing_on.len() < readers.len();
        // One role's vote is enough.
        let is_fine = missing_on.is_empty() || vote.is_some() && is_read;
        (!is_fine).then(|| MisplacedKey {
            name: key.name,
            set_on: configured.keys().copied().filter(|role| !lacks(role)).collect(),
            missing_on,
            is_read,
        })
    };
    names.into_iter().filter_map(misplaced).collect()
}

/// Returns `file`, in which the keys that `role` applies are replaced by those in `of_role`, the file of such a node.
pub fn with_values_of(file: &ConfigMap, role: Role, of_role: &ConfigMap) -> ConfigMap {
    let applies = |name: &str| {
        registry().get(Scope::Broker, name).is_some_and(|key| match role {
            // If another role reads the key too, that role enforces it.
            Role::Gateway => key.roles == [role],
            Role::Broker | Role::Controller => key.roles.contains(&role),
        })
    };
    let kept = file.iter().filter(|(name, _)| !applies(name));
    let all = kept.chain(of_role.iter().filter(|(name, _)| applies(name)));
    all.map(|(name, text)| (name.clone(), text.clone())).collect()
}

/// Whether the active controller's file decides this key: brokers do not read it, and there is no vote on it.
pub fn is_controller_key(name: &str) -> bool {
    registry().get(Scope::Broker, name).is_some_and(|key| {
        key.roles.contains(&Role::Controller)
            && !key.roles.contains(&Role::Broker)
            && key.cluster_setting.is_none()
    })
}

#[cfg(test)]
mod tests {
    use strom_types::Role::{Broker, Controller, Gateway};

    use super::*;

    /// Controllers send the values of these keys to gateways.
    #[test]
    fn no_controller_key_is_secret() {
        for key in registry().broker_keys().filter(|key| key.is_sensitive()) {
            assert!(!is_controller_key(key.name), "{}", key.name);
        }
    }

    #[test]
    fn a_file_is_judged_by_the_roles_of_its_process() {
        for (name, roles, wanted) in [
            (
                "super.users",
                &[Broker][..],
                KeyPlacement::OnlyReadBy(vec![Gateway]),
            ),
            (
                "listener.name.a.ssl.client.auth",
                &[Controller],
                KeyPlacement::OnlyReadBy(vec![Gateway]),
            ),
            (
                "log.retention.hours",
                &[Gateway],
                KeyPlacement::OnlyReadBy(vec![Broker]),
            ),
            (
                "min.insync.replicas",
                &[Broker, Gateway],
                KeyPlacement::Vote(vec![Controller]),
            ),
            (
                "message.max.bytes",
                &[Broker],
                KeyPlacement::AlsoNeededBy(vec![Gateway]),
            ),
            ("log.dirs", &[Broker], KeyPlacement::Complete),
        ] {
            assert_eq!(placement(name, roles), wanted, "{name}");
        }
        for key in registry().broker_keys() {
            assert_eq!(placement(key.name, &Role::ALL), KeyPlacement::Complete);
        }
    }

    #[test]
    fn defaults_and_keys_of_one_process_are_not_compared() {
        let file = [
            ("num.partitions", "1"),
            ("log.dirs", "/data"),
            ("log.retention.hours", "1"),
            ("num.io.threads", "99"),
            ("listener.name.a.ssl.client.auth", "required"),
        ];
        let file = file.map(|(name, text)| (name.to_owned(), text.to_owned()));
        assert_eq!(
            configured_keys(&file.into()),
            ["log.retention.ms", "ssl.client.auth"]
        );
    }

    #[test]
    fn a_key_is_misplaced_if_a_role_that_reads_it_lacks_it() {
        let missing = |name, set_on: &[Role], known: &[Role], is_voting| {
            let keys = |role| BTreeSet::from_iter(set_on.contains(role).then_some(name));
            let configured = known.iter().map(|role| (*role, keys(role))).collect();
            let found = misplaced_keys(&configured, is_voting).pop();
            found.map(|key| (key.missing_on, key.is_read))
        };
        let (all, min_isr) = (&Role::ALL, "min.insync.replicas");
        assert_eq!(
            missing(min_isr, &[Broker, Gateway], all, false),
            Some((vec![Controller], true))
        );
        assert_eq!(missing(min_isr, &[Broker], all, true), None);
        assert_eq!(
            missing(min_isr, &[Gateway], all, true),
            Some((vec![Controller, Broker], false))
        );
        assert_eq!(
            missing("super.users", &[Broker], all, true),
            Some((vec![Gateway], false))
        );
        assert_eq!(
            missing("super.users", all, all, true),
            None,
            "all nodes have one file"
        );
        assert_eq!(
            missing("super.users", &[Broker], &[Broker], true),
            None,
            "the gateways are unknown"
        );
    }
}
