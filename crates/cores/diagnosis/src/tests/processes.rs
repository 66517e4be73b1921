//! The probes, limits and clocks of processes, from their reports and their admin ports.

use std::sync::Arc;

use strom_proto::v1::{
    CertificateExpiry, NodeDescription, NodeProblem, NodeStatus, ProcessStatus, ResourceUsage, node_problem,
};

use super::{causes, healthy, status};
use crate::{
    BrokerInventory, Facts, Finding, NodeProcess, ProcessFacts, diagnose, processes, unknown_processes,
};

fn of_one(change: impl FnOnce(&mut ProcessFacts)) -> Facts {
    let mut process = ProcessFacts {
        address: "c:1".to_owned(),
        ..ProcessFacts::default()
    };
    change(&mut process);
    Facts {
        admin_ports: vec![process],
        ..Facts::default()
    }
}

fn report(facts: &mut Facts, status: NodeStatus) {
    let status = Some(NodeStatus {
        broker_id: Some(0),
        ..status
    });
    facts.nodes.nodes.push(NodeDescription {
        status,
        ..NodeDescription::default()
    });
}

/// Whether each finding fails the doctor.
fn verdicts(facts: &Facts) -> Vec<bool> {
    let findings = diagnose(facts);
    assert!(findings.iter().all(|one| !one.makes_unhealthy), "{findings:?}");
    findings.iter().map(|one| one.fails_doctor).collect()
}

#[test]
fn clocks_that_differ_from_the_majority_are_reported() {
    let wrong = |seconds: &[i64]| {
        let clocks = (1..).zip(seconds).map(|(id, ahead)| ProcessFacts {
            address: format!("node {id}"),
            ahead_ms: Some(ahead * 1000),
            ..ProcessFacts::default()
        });
        let facts = Facts {
            admin_ports: clocks.collect(),
            checks_own_clock: true,
            ..Facts::default()
        };
        let describe = |one: &Finding| format!("{}: {}", one.names[0], one.evidence[0]);
        Vec::from_iter(diagnose(&facts).iter().map(describe))
    };
    assert_eq!(wrong(&[0, 3, -4]), [""; 0]);
    assert_eq!(
        wrong(&[-40]),
        ["node 1: It is 40 s behind the clock of this machine."]
    );
    assert_eq!(wrong(&[0, 40]), ["node 2: It is 40 s ahead of the others."]);
    assert_eq!(
        wrong(&[40, 41, 40]),
        ["this machine: It is 40 s behind the others."]
    );
}

#[test]
fn only_a_resource_that_is_almost_exhausted_fails_the_doctor() {
    for (usage, expected) in [
        ((7_499, 10_000), &[][..]),
        ((7_500, 10_000), &[false]),
        ((9_500, 10_000), &[true]),
    ] {
        assert_eq!(verdicts(&of_one(|one| one.files = Some(usage))), expected);
        assert_eq!(verdicts(&of_one(|one| one.memory = Some(usage))), expected);
    }
    assert_eq!(verdicts(&of_one(|one| one.files = Some((10, 1024)))), [false]);
}

#[test]
fn the_status_of_a_node_follows_the_findings_that_name_causes() {
    let mut facts = of_one(|one| one.not_ready.push("broker: starting".to_owned()));
    facts.gaps.push("no answer".to_owned());
    assert_eq!(verdicts(&facts), [false, true]);
}

#[test]
fn an_old_restore_point_is_found_without_reports_and_has_one_finding_with_them() {
    let mut facts = of_one(|one| one.restore_point_age_ms = Some(90_000));
    assert_eq!(verdicts(&facts), [true; 0]);
    facts.admin_ports[0].restore_point_age_ms = Some(700_000);
    assert_eq!(verdicts(&facts), [true]);
    let mut rare = facts.clone();
    let broker = BrokerInventory {
        backup_interval_ms: 600_000,
        ..BrokerInventory::default()
    };
    Arc::make_mut(&mut rare.inventory).brokers.insert(0, broker);
    assert_eq!(verdicts(&rare), [true; 0]);
    facts.nodes.restore_point_obstacle = Some("uploads fail".to_owned());
    let problems = vec![NodeProblem {
        kind: node_problem::Kind::ObjectStore.into(),
        ..NodeProblem::default()
    }];
    report(
        &mut facts,
        NodeStatus {
            problems,
            ..NodeStatus::default()
        },
    );
    assert_eq!(verdicts(&facts), [true], "the finding about the store takes over");
}

#[test]
fn admin_ports_add_the_certificates_that_no_node_reports() {
    let certificates = vec![CertificateExpiry {
        name: "grpc".to_owned(),
        expires_ms: 40_000,
    }];
    let mut facts = of_one(|one| one.certificates.clone_from(&certificates));
    assert_eq!(diagnose(&facts)[0].evidence, ["It expires in 40 s on c:1."]);
    report(
        &mut facts,
        NodeStatus {
            certificates,
            ..NodeStatus::default()
        },
    );
    assert_eq!(diagnose(&facts)[0].evidence, ["It expires in 40 s on broker 0."]);
}

/// Broker 0 and the gateway share a process, and broker 2 has release 0.4. The tool's clock is a minute behind.
fn reporting() -> Facts {
    let mut facts = healthy();
    (facts.nodes.time_ms, facts.controller_clock) = (Some(1_000_000), Some((9000, 60_000)));
    for (node, id) in [(0, "a"), (1, "b"), (3, "a")] {
        facts.nodes.nodes[node].reported_ms_ago = 1_000;
        status(&mut facts, node).process = Some(ProcessStatus {
            id: id.to_owned(),
            time_ms: 999_000,
            ..ProcessStatus::default()
        });
    }
    facts
}

fn process(facts: &mut Facts, node: usize) -> &mut ProcessStatus {
    status(facts, node).process.as_mut().unwrap()
}

#[test]
fn a_node_that_reports_no_process_is_unknown_and_raises_no_warning() {
    let facts = reporting();
    assert_eq!(causes(&facts), [""; 0]);
    assert_eq!(unknown_processes(&facts), ["broker 2"]);
    let known = processes(&facts);
    assert_eq!(
        Vec::from_iter(known.iter().map(NodeProcess::name)),
        ["broker 0", "broker 1"]
    );
}

#[test]
fn a_process_that_is_short_of_memory_has_one_finding_with_or_without_its_admin_port() {
    let mut facts = reporting();
    for node in [0, 3] {
        process(&mut facts, node).memory = Some(ResourceUsage { used: 95, limit: 100 });
    }
    facts.gaps.push("no answer".to_owned());
    let expected = [
        "Warning: Broker 0 is short of memory",
        "Notice: Some checks were not possible",
    ];
    assert_eq!(causes(&facts), expected);
    assert_eq!(verdicts(&facts), [true, false]);
    facts.admin_ports = of_one(|one| (one.id, one.memory) = ("a".to_owned(), Some((96, 100)))).admin_ports;
    assert_eq!(causes(&facts), expected);
    assert_eq!(diagnose(&facts)[0].names, ["c:1"]);
}

#[test]
fn an_old_report_shows_no_shortage() {
    let mut facts = reporting();
    process(&mut facts, 1).files = Some(ResourceUsage {
        used: 9_000,
        limit: 10_000,
    });
    assert_eq!(causes(&facts), ["Warning: Broker 1 is short of file descriptors"]);
    facts.nodes.nodes[1].reported_ms_ago = 6_000;
    assert_eq!(causes(&facts), [""; 0]);
}

#[test]
fn all_tools_compare_the_reported_clocks_but_only_the_doctor_its_own() {
    let mut facts = reporting();
    process(&mut facts, 1).time_ms += 8_000;
    let [finding]: [Finding; 1] = diagnose(&facts).try_into().unwrap();
    assert_eq!(finding.cause, "The clock of broker 1 is not synchronized");
    assert_eq!(finding.evidence, ["It is 8 s ahead of the others."]);
    facts.checks_own_clock = true;
    let names = diagnose(&facts).into_iter().flat_map(|one| one.names);
    assert_eq!(Vec::from_iter(names), ["this machine", "broker 1"]);
}

#[test]
fn a_reported_state_is_a_finding_only_if_it_outlasts_a_restart_and_has_no_known_cause() {
    let problem = |kind: node_problem::Kind, seconds: u64| NodeProblem {
        kind: kind.into(),
        detail: "broker: fenced".to_owned(),
        lasted_ms: Some(seconds * 1000),
        ..NodeProblem::default()
    };
    let with = |problems| {
        let mut facts = reporting();
        status(&mut facts, 1).problems = problems;
        causes(&facts)
    };
    let unready = |seconds| problem(node_problem::Kind::NotReady, seconds);
    assert_eq!(with(vec![unready(100)]), [""; 0]);
    assert_eq!(with(vec![unready(130)]), ["Warning: Broker 1 is not ready"]);
    let degraded = problem(node_problem::Kind::Degraded, 130);
    assert_eq!(with(vec![degraded.clone()]), ["Warning: Broker 1 is degraded"]);
    let unusable = NodeProblem {
        topic: "orders".to_owned(),
        ..problem(node_problem::Kind::IoError, 130)
    };
    let findings = with(vec![unready(130), unusable]);
    assert!(
        matches!(&findings[..], [only] if !only.contains("ready")),
        "{findings:?}"
    );
    let full = problem(node_problem::Kind::FullDisk, 130);
    assert_eq!(
        with(vec![degraded, full]),
        ["Failure: The disk of broker 1 is full"]
    );
}
