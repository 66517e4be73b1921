//! Settings of the nodes that are not in force.

use std::collections::BTreeMap;

use strom_proto::v1::setting_dispute::Side;
use strom_proto::v1::{self, SettingDispute};

use crate::facts::Facts;
use crate::finding::FindingKind::{DisputedSetting, MisplacedKey};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{capitalized, listed, verb};

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    findings.extend(facts.nodes.setting_disputes.iter().map(disputed));
    let mut alike: BTreeMap<_, Vec<&v1::MisplacedKey>> = BTreeMap::new();
    for key in &facts.nodes.misplaced_keys {
        match key.brokers.is_empty() {
            true => alike.entry((&key.missing_on, key.is_read)).or_default().push(key),
            false => findings.push(ignored(key)),
        }
    }
    let groups = alike.into_iter();
    findings.extend(groups.map(|((missing_on, is_read), keys)| misplaced(missing_on, is_read, &keys)));
}

fn disputed(dispute: &SettingDispute) -> Finding {
    let (voters, advice) = match dispute.is_dynamic {
        true => (
            "dynamic configs of the brokers",
            "Set the same value for each broker. Or set it as the default of all brokers, and delete it for each broker.",
        ),
        false => (
            "files of the nodes",
            "Give all these nodes the same value, and restart those whose file has changed. Unregister brokers that will not \
             return. This is normal during a rolling restart.",
        ),
    };
    let cause = format!("The {voters} disagree on {}", dispute.name);
    let mut finding = Finding::new(Warning, DisputedSetting, Subject::Cluster, cause);
    finding.evidence.extend(dispute.sides.iter().map(side));
    finding
        .evidence(format!("The value in force is {}.", shown(&dispute.in_force)))
        .advice(advice)
}

fn side(side: &Side) -> String {
    let roles = [("controller", &side.controllers), ("broker", &side.brokers)].into_iter();
    let named = roles.filter(|(_, ids)| !ids.is_empty());
    let named = named.map(|(role, ids)| format!("{role}{} {}", verb(ids.len(), "", "s"), listed(ids)));
    let has = verb(side.controllers.len() + side.brokers.len(), "has", "have");
    format!(
        "{} {has} {}.",
        capitalized(&Vec::from_iter(named).join(" and ")),
        shown(&side.value)
    )
}

fn shown(value: &str) -> &str {
    if value.is_empty() { "an empty value" } else { value }
}

fn misplaced(missing_on: &[String], is_read: bool, keys: &[&v1::MisplacedKey]) -> Finding {
    let (names, roles) = (listed(keys.iter().map(|key| &key.name)), plural(missing_on));
    let (severity, cause) = match is_read {
        false => (
            Warning,
            format!("{names} {} no effect", verb(keys.len(), "has", "have")),
        ),
        true if missing_on == ["gateway"] => (Notice, format!("The gateways assume the default of {names}")),
        true => (Warning, format!("The {roles} use the default of {names}")),
    };
    let mut finding = Finding::new(severity, MisplacedKey, Subject::Cluster, cause);
    let place = |key: &&v1::MisplacedKey| format!("Only the {} have {}.", plural(&key.set_on), key.name);
    finding.evidence.extend(keys.iter().map(place));
    let them = verb(keys.len(), "it", "them");
    finding.advice(format!(
        "Add {them} to the configuration of the {roles}, which read {them}."
    ))
}

fn ignored(key: &v1::MisplacedKey) -> Finding {
    let (ending, ids) = (verb(key.brokers.len(), "", "s"), listed(&key.brokers));
    let cause = format!("{} has no effect for broker{ending} {ids}", key.name);
    Finding::new(Warning, MisplacedKey, Subject::Cluster, cause)
        .evidence(
            "Only the controllers read this key, and they ignore the dynamic configs of single brokers.",
        )
        .advice("Set it as the default of all brokers, and delete it for each broker.")
}

fn plural(roles: &[String]) -> String {
    Vec::from_iter(roles.iter().map(|role| format!("{role}s"))).join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dispute_names_the_nodes_and_the_value_in_force() {
        let side = |value: &str, controllers: &[i32], brokers: &[i32]| Side {
            value: value.to_owned(),
            controllers: controllers.to_vec(),
            brokers: brokers.to_vec(),
        };
        let finding = disputed(&SettingDispute {
            name: "min.insync.replicas".to_owned(),
            in_force: "2".to_owned(),
            is_dynamic: false,
            sides: vec![side("1", &[], &[2]), side("2", &[9], &[0, 1])],
        });
        assert_eq!(
            finding.evidence,
            [
                "Broker 2 has 1.",
                "Controller 9 and brokers 0, 1 have 2.",
                "The value in force is 2."
            ]
        );
    }

    #[test]
    fn keys_that_the_same_role_lacks_share_a_finding() {
        let key = |name: &str, missing_on: &str, is_read| v1::MisplacedKey {
            name: name.to_owned(),
            set_on: vec!["broker".to_owned()],
            missing_on: vec![missing_on.to_owned()],
            is_read,
            brokers: Vec::new(),
        };
        let (mut facts, mut findings) = (Facts::default(), Vec::new());
        facts.nodes.misplaced_keys = vec![
            key("authorizer.class.name", "gateway", false),
            key("message.max.bytes", "gateway", true),
            key("strom.backup.enable", "controller", true),
            key("super.users", "gateway", false),
        ];
        add(&facts, &mut findings);
        assert_eq!(
            Vec::from_iter(
                findings
                    .iter()
                    .map(|found| (found.severity, found.cause.as_str()))
            ),
            [
                (Warning, "The controllers use the default of strom.backup.enable"),
                (Warning, "authorizer.class.name, super.users have no effect"),
                (Notice, "The gateways assume the default of message.max.bytes"),
            ]
        );
    }

    #[test]
    fn an_ignored_dynamic_value_names_its_brokers() {
        let (mut facts, mut findings) = (Facts::default(), Vec::new());
        facts.nodes.misplaced_keys.push(v1::MisplacedKey {
            name: "strom.backup.interval.ms".to_owned(),
            brokers: vec![1, 2],
            ..Default::default()
        });
        add(&facts, &mut findings);
        assert_eq!(
            findings[0].cause,
            "strom.backup.interval.ms has no effect for brokers 1, 2"
        );
    }
}
