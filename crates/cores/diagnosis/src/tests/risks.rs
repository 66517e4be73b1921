//! Risks that brokers report.

use strom_proto::v1::node_problem::Kind;
use strom_proto::v1::safe_mode::Cause;
use strom_proto::v1::{NodeProblem, SafeMode};

use super::{healthy, status};
use crate::{Facts, FindingKind, MirrorFacts, diagnose};

fn reported(kind: Kind) -> Facts {
    let mut facts = healthy();
    for node in [0, 2] {
        status(&mut facts, node).problems.push(NodeProblem {
            kind: kind.into(),
            detail: "detail".to_owned(),
            ..NodeProblem::default()
        });
    }
    facts
}

fn assert_finds(facts: &Facts, kind: FindingKind) {
    let findings = diagnose(facts);
    assert_eq!((findings.len(), findings[0].kind), (1, kind));
    assert_eq!(findings[0].evidence, ["Broker 0: detail.", "Broker 2: detail."]);
}

#[test]
fn brokers_with_the_same_risk_share_a_finding() {
    assert_finds(&reported(Kind::KeptLogs), FindingKind::KeptLogs);
    assert_finds(
        &reported(Kind::UncompactableBatch),
        FindingKind::UncompactableBatch,
    );
    assert_finds(
        &reported(Kind::MissingProducers),
        FindingKind::MissingProducerState,
    );
}

#[test]
fn too_many_producers_are_a_resource_limit() {
    assert_finds(&reported(Kind::ProducerMemory), FindingKind::ResourceLimit);
}

#[test]
fn a_missing_pin_matters_only_during_the_restore() {
    let mut facts = reported(Kind::UnpinnedRestore);
    assert!(diagnose(&facts).is_empty());
    facts.nodes.is_restoring = Some(true);
    assert_finds(&facts, FindingKind::UnpinnedRestore);
}

#[test]
fn a_shared_file_system_is_reported_unless_all_brokers_share_a_machine() {
    let mut facts = reported(Kind::SharedFileSystem);
    assert!(diagnose(&facts).is_empty());
    status(&mut facts, 1).machine.push_str("other");
    assert_finds(&facts, FindingKind::SharedFileSystem);
}

#[test]
fn the_conditions_of_critical_alerts_have_one_finding_for_all_nodes() {
    for (problem, kind, sentences) in [
        (Kind::FillingDisk, FindingKind::FillingDisk, 2),
        (Kind::DamagedBackup, FindingKind::DamagedBackup, 2),
        (Kind::SchemaIdConflict, FindingKind::SchemaIdConflict, 1),
    ] {
        let [finding] = diagnose(&reported(problem)).try_into().unwrap();
        assert_eq!((finding.kind, finding.evidence.len()), (kind, sentences));
    }
}

#[test]
fn what_outlives_its_fault_is_an_event() {
    assert!(diagnose(&reported(Kind::EvictedTrash))[0].is_event);
    let mut facts = reported(Kind::MissingProducers);
    status(&mut facts, 0).problems[0].set_kind(Kind::ContinuedWithoutProducers);
    let [waiting, continued] = diagnose(&facts).try_into().unwrap();
    assert_eq!((waiting.is_event, continued.is_event), (false, true));
    let mut facts = healthy();
    facts.mirrors.push(MirrorFacts {
        missed_records: 3,
        ..MirrorFacts::default()
    });
    assert!(diagnose(&facts)[0].is_event);
}

#[test]
fn a_mirror_has_not_copied_since_it_last_had_all_records() {
    let mut facts = healthy();
    facts.mirrors.push(MirrorFacts {
        lag_ms: 12_000,
        problems: [(String::new(), "connection refused".to_owned())].into(),
        ..MirrorFacts::default()
    });
    assert_eq!(diagnose(&facts)[0].age_ms, Some(12_000));
}

#[test]
fn the_end_of_safe_mode_is_not_offered_while_newer_data_exists() {
    for (cause, is_offered) in [
        (Cause::Operator, true),
        (Cause::Recovery, true),
        (Cause::Restore, true),
        (Cause::LostMetadata, false),
        (Cause::NewerBackup, false),
        (Cause::NewerManifest, false),
    ] {
        let mut facts = healthy();
        facts.nodes.safe_mode = Some(SafeMode {
            cause: cause.into(),
            ..SafeMode::default()
        });
        let finding = format!("{:?}", diagnose(&facts)[0]);
        assert_eq!(finding.contains("safe-mode off"), is_offered, "{finding}");
    }
}
