//! Runs the rules, and sorts their findings.

mod addresses;
mod availability;
mod brokers;
mod catch_up;
mod changes;
mod clients;
mod controllers;
mod damage;
mod disks;
pub(crate) mod gateways;
mod groups;
mod hanging;
mod losses;
mod mirrors;
mod network;
mod order;
mod outages;
mod partitions;
pub(crate) mod processes;
mod racks;
mod registry;
mod restarts;
pub(crate) mod restores;
mod risks;
mod safeguards;
pub(crate) mod services;
mod settings;
mod setup;
mod transactions;
mod unsafe_access;
mod unsafe_settings;
mod witnesses;

use std::collections::BTreeSet;

use crate::facts::Facts;
use crate::finding::{Finding, FindingKind, Severity, Subject};
use crate::text::sentence;

/// The most urgent finding is first.
pub fn diagnose(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    controllers::add(facts, &mut findings);
    brokers::add(facts, &mut findings);
    gateways::add(facts, &mut findings);
    network::add(facts, &mut findings);
    outages::add(facts, &mut findings);
    catch_up::add(facts, &mut findings);
    partitions::add(facts, &mut findings);
    damage::add(facts, &mut findings);
    restores::add(facts, &mut findings);
    safeguards::add(facts, &mut findings);
    services::add(facts, &mut findings);
    settings::add(facts, &mut findings);
    groups::add_losses(facts, &mut findings);
    clients::add(facts, &mut findings);
    addresses::add(facts, &mut findings);
    transactions::add(facts, &mut findings);
    groups::add(facts, &mut findings);
    hanging::add(facts, &mut findings);
    mirrors::add(facts, &mut findings);
    registry::add(facts, &mut findings);
    risks::add(facts, &mut findings);
    unsafe_settings::add(facts, &mut findings);
    unsafe_access::add(facts, &mut findings);
    racks::add(facts, &mut findings);
    setup::add(facts, &mut findings);
    losses::add(facts, &mut findings);
    if findings
        .iter()
        .all(|finding| finding.severity != Severity::Failure)
    {
        findings.extend(gaps(facts));
    }
    let mut findings = order::merged(findings);
    changes::add(facts, &mut findings);
    availability::mark(facts, &mut findings);
    findings.iter_mut().for_each(limit_symptoms);
    order::sorted(findings)
}

/// A failure explains why facts are missing. Otherwise, the lack of findings must not look like health.
fn gaps(facts: &Facts) -> Option<Finding> {
    let cause = "Some checks were not possible";
    let mut finding = Finding::new(Severity::Notice, FindingKind::NotChecked, Subject::Cluster, cause);
    finding
        .evidence
        .extend(facts.gaps.iter().map(|gap| sentence(gap)));
    let finding =
        finding.advice("Try again. If permissions are missing, use a user that may describe the cluster.");
    (!facts.gaps.is_empty()).then_some(finding)
}

fn limit_symptoms(finding: &mut Finding) {
    let mut seen = BTreeSet::new();
    finding.symptoms.retain(|symptom| seen.insert(symptom.clone()));
    const SYMPTOMS_MAX: usize = 8;
    if let more @ 2.. = finding.symptoms.len().saturating_sub(SYMPTOMS_MAX) {
        finding.symptoms.truncate(SYMPTOMS_MAX);
        finding.symptoms.push(format!("There are {more} more symptoms."));
    }
}

/// Adds `effect` as a symptom to the first finding that is its cause, or else as a finding of its own. A less severe
/// finding is no cause: its advice may be to wait, and a symptom has no advice of its own. Neither is an event.
fn add_effect(findings: &mut Vec<Finding>, effect: Finding, is_cause: impl Fn(&Finding) -> bool) {
    match findings
        .iter_mut()
        .find(|finding| finding.severity <= effect.severity && !finding.is_event && is_cause(finding))
    {
        Some(cause) => cause.explain(effect),
        None => findings.push(effect),
    }
}
