//! The checks of the diagnosis that have passed or were not possible. Findings name only problems.

use strom_diagnosis::{Facts, Finding, FindingKind as Kind, QuorumFacts, RegistryFacts, processes};
use strom_operations::examiner::Examination;
use strom_types::{ErrorCode, quantity};

use super::{Findings, HIDDEN, Verdict};

const REGISTRY: &str = "schema registry";

impl Findings {
    pub(super) fn quorum(&mut self, quorum: &QuorumFacts, examination: &Examination) {
        let Some(leader) = examination.health.controller else {
            return;
        };
        let has_good_size = examination
            .findings
            .iter()
            .all(|finding| finding.kind != Kind::VoterCount);
        match quorum {
            QuorumFacts::Active { voters, silent } if silent.is_empty() && has_good_size => {
                let tolerated = voters.saturating_sub(1) / 2;
                let detail = format!("leader {leader}; voters: {voters}, tolerated failures: {tolerated}");
                self.add(Verdict::Ok, "quorum", "controllers", detail);
            }
            QuorumFacts::Unknown => {
                let detail = "not checked: this user may not describe the quorum, or the cluster has none";
                self.add(Verdict::Warning, "quorum", "controllers", detail);
                self.advise(HIDDEN);
            }
            _ => {}
        }
    }

    pub(super) fn processes(&mut self, facts: &Facts, findings: &[Finding]) {
        let (of_clocks, others): (Vec<_>, Vec<_>) =
            findings.iter().partition(|one| one.kind == Kind::ClockSkew);
        let processes = processes(facts);
        for process in processes.iter().filter(|process| process.passes_probes()) {
            let name = process.name();
            if others
                .iter()
                .flat_map(|one| &one.names)
                .all(|other| other != name)
            {
                let version = process
                    .admin_port
                    .map(|port| port.version.as_deref().unwrap_or("?"));
                let what = version.map_or_else(|| "it".to_owned(), |version| format!("strom {version}"));
                self.add(
                    Verdict::Ok,
                    "nodes",
                    name,
                    format!("{what} is ready and within its limits"),
                );
            }
        }
        let clocks = processes
            .iter()
            .filter(|process| process.ahead_ms.is_some())
            .count()
            + usize::from(facts.controller_clock.is_some());
        if of_clocks.is_empty() && clocks > 0 {
            self.add(
                Verdict::Ok,
                "clocks",
                "nodes",
                format!("{clocks} and this machine agree"),
            );
        }
    }

    pub(super) fn inventory(&mut self, examination: &Examination) {
        let (facts, failures) = (&examination.inventory.facts, &examination.inventory.failures);
        if examination.health.cluster_id.is_none() {
            return;
        }
        for failure in failures {
            match failure.error.code() {
                Some(ErrorCode::CoordinatorNotAvailable) => {
                    self.add(
                        Verdict::Skipped,
                        failure.check,
                        &failure.subject,
                        failure.error.to_string(),
                    );
                }
                _ => self.request_failed(failure.check, &failure.subject, &failure.error),
            }
        }
        let apis = facts.brokers.values().next().map(|broker| broker.apis.len());
        let apis =
            apis.map(|count| format!("all brokers support the same {count} APIs in the same versions"));
        let topics = Some(format!(
            "the settings of all topics ({}) are safe",
            facts.topics.len()
        ));
        let transactions = Some("no hanging transactions".to_owned());
        let has_conflict = examination
            .findings
            .iter()
            .any(|finding| finding.kind == Kind::SchemaIdConflict);
        let registry = facts
            .registry
            .as_ref()
            .filter(|one| one.read_error.is_none() && !has_conflict && one.unreadable_records == 0);
        let registry = registry.filter(|one| !one.has_retention || one.versions == 0);
        let schemas =
            registry.map(|one| format!("{} in {}", quantity(one.versions, "schema version"), one.topic));
        for (check, subject, problem, detail) in [
            ("versions", "brokers", Kind::MixedVersions, apis),
            ("replication", "topics", Kind::UnsafeTopic, topics),
            ("transactions", "all", Kind::HangingTransaction, transactions),
            ("schemas", REGISTRY, Kind::UnavailableRegistry, schemas),
        ] {
            let has_passed = failures.iter().all(|failure| failure.check != check)
                && examination.findings.iter().all(|finding| finding.kind != problem);
            if let Some(detail) = detail.filter(|_| has_passed) {
                self.add(Verdict::Ok, check, subject, detail);
            }
        }
        if let Some(registry) = facts.registry.as_ref().filter(|one| one.read_error.is_none()) {
            self.stored_schemas(registry);
        }
    }

    fn stored_schemas(&mut self, registry: &RegistryFacts) {
        if registry.conflicting_ids < 0 || registry.unparsable_schemas < 0 {
            self.add(
                Verdict::Skipped,
                "schemas",
                REGISTRY,
                "the gateway has not checked all stored schemas",
            );
            self.advise("run the command again. If the gateway has an older version, upgrade it");
        }
    }
}
