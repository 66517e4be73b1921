//! Several problems at once: their ages, their order, and which of them are merged.

use strom_proto::v1::node_description::State;
use strom_proto::v1::{CertificateExpiry, ClientProblem, NodeProblem, NodeRun, client_problem, node_problem};
use strom_types::TopicPartition;

use super::groups::reading;
use super::nodes::without_broker_1;
use super::{healthy, status};
use crate::FindingKind::{
    self, BrokerDown, DamagedLog, ExpiredRecords, ExpiringCertificate, FailedLogin, FullDisk, MissingAcl,
    NoQuorum, Restarting, SlowDisk, StuckPartition,
};
use crate::{Facts, Finding, QuorumFacts, Severity, Subject, diagnose};

fn kinds(facts: &Facts) -> Vec<FindingKind> {
    diagnose(facts).iter().map(|finding| finding.kind).collect()
}

fn stuck_for(seconds: u64) -> Facts {
    reading(|_, first| (first.stalled_ms, first.read_rate) = (seconds * 1000, 0.0))
}

fn refuse(facts: &mut Facts, kind: client_problem::Kind, client_id: &str, seconds: u64) {
    status(facts, 3).client_problems.push(ClientProblem {
        kind: kind.into(),
        user: "User:shop".to_owned(),
        client_id: client_id.to_owned(),
        operation: "WRITE".to_owned(),
        resource_type: "TOPIC".to_owned(),
        resource: "payments".to_owned(),
        count: 9,
        first_ms_ago: seconds * 1000,
        ..ClientProblem::default()
    });
}

fn report(facts: &mut Facts, broker: usize, kind: node_problem::Kind, seconds: Option<u64>) {
    status(facts, broker).problems.push(NodeProblem {
        kind: kind.into(),
        lasted_ms: seconds.map(|seconds| seconds * 1000),
        ..NodeProblem::default()
    });
}

#[test]
fn old_noise_never_hides_a_partition_that_got_stuck_later() {
    for seconds in [20, 60, 600, 86_400] {
        let mut facts = stuck_for(seconds);
        refuse(&mut facts, client_problem::Kind::FailedLogin, "old", seconds + 60);
        report(
            &mut facts,
            0,
            node_problem::Kind::SetAsideLog,
            Some(seconds + 600),
        );
        status(&mut facts, 3).certificates.push(CertificateExpiry {
            name: "TLS".to_owned(),
            expires_ms: 20 * 86_400_000,
        });
        let mut abandoned = reading(|group, first| {
            group.progress.group_id = "abandoned".to_owned();
            (group.progress.members, group.owners) = (0, None);
            first.topic = "archive".to_owned();
        });
        facts.groups.append(&mut abandoned.groups);
        facts.start_offsets.insert(TopicPartition::new("archive", 0), 120);
        assert_eq!(
            kinds(&facts),
            [
                StuckPartition,
                FailedLogin,
                ExpiredRecords,
                DamagedLog,
                ExpiringCertificate
            ]
        );
    }
}

#[test]
fn problems_that_began_together_keep_their_order_if_their_ages_vary() {
    for (first, second) in [(58, 61), (61, 58)] {
        let mut facts = stuck_for(60);
        refuse(&mut facts, client_problem::Kind::FailedLogin, "app", second);
        report(&mut facts, 0, node_problem::Kind::FullDisk, Some(first + 600));
        report(&mut facts, 2, node_problem::Kind::FullDisk, Some(second + 600));
        assert_eq!(kinds(&facts), [FullDisk, FullDisk, FailedLogin, StuckPartition]);
        assert_eq!(diagnose(&facts)[0].subject, Subject::Broker { id: 0 });
    }
}

#[test]
fn the_order_does_not_depend_on_when_nodes_have_last_reported() {
    for (gap_ms, expected) in [
        (29_500, [FailedLogin, StuckPartition]),
        (30_500, [StuckPartition, FailedLogin]),
    ] {
        for (sampled_ms_ago, reported_ms_ago) in [(0, 0), (1_900, 0), (0, 1_900)] {
            let mut facts = reading(|group, first| {
                group.progress.sampled_ms_ago = sampled_ms_ago;
                (first.stalled_ms, first.read_rate) = (60_000 - sampled_ms_ago, 0.0);
            });
            refuse(&mut facts, client_problem::Kind::FailedLogin, "app", 0);
            status(&mut facts, 3).client_problems[0].first_ms_ago = 60_000 + gap_ms - reported_ms_ago;
            facts.nodes.nodes[3].reported_ms_ago = reported_ms_ago;
            assert_eq!(kinds(&facts), expected);
        }
    }
}

#[test]
fn a_warning_about_a_node_comes_before_newer_ones_only_if_it_may_be_their_cause() {
    for (seconds, expected) in [
        (Some(5), [SlowDisk, StuckPartition]),
        (Some(200), [SlowDisk, StuckPartition]),
        (None, [SlowDisk, StuckPartition]),
        (Some(3_600), [StuckPartition, SlowDisk]),
    ] {
        let mut facts = stuck_for(60);
        report(&mut facts, 0, node_problem::Kind::SlowDisk, seconds);
        assert_eq!(kinds(&facts), expected, "{seconds:?}");
    }
}

#[test]
fn an_old_warning_about_a_node_comes_before_the_problems_of_a_group_that_waits_for_it() {
    let mut facts = reading(|_, first| first.expired_ms = Some(20_000));
    facts.start_offsets.insert(TopicPartition::new("orders", 0), 120);
    report(&mut facts, 0, node_problem::Kind::SlowDisk, Some(3_600));
    assert_eq!(kinds(&facts), [ExpiredRecords, SlowDisk]);
    status(&mut facts, 3).client_problems.push(ClientProblem {
        kind: client_problem::Kind::Waiting.into(),
        resource_type: "GROUP".to_owned(),
        resource: "billing".to_owned(),
        broker_id: Some(0),
        waited_ms: 20_000,
        ..ClientProblem::default()
    });
    assert_eq!(kinds(&facts), [SlowDisk, ExpiredRecords]);
}

#[test]
fn a_problem_in_between_does_not_lift_an_old_one_above_a_new_one() {
    let mut facts = stuck_for(45);
    refuse(&mut facts, client_problem::Kind::MissingAcl, "new", 20);
    refuse(&mut facts, client_problem::Kind::FailedLogin, "old", 70);
    assert_eq!(kinds(&facts), [MissingAcl, FailedLogin, StuckPartition]);
}

#[test]
fn a_failure_of_the_whole_cluster_comes_before_newer_ones() {
    let mut facts = without_broker_1(State::Crashed, 3_600, true);
    report(&mut facts, 0, node_problem::Kind::FullDisk, Some(5));
    assert_eq!(kinds(&facts), [FullDisk, BrokerDown]);
    facts.quorum = QuorumFacts::NoLeader {
        error: "timed out".to_owned(),
        gateway: Box::default(),
    };
    assert_eq!(kinds(&facts), [NoQuorum, FullDisk, BrokerDown]);
}

#[test]
fn a_notice_does_not_hide_a_warning() {
    let facts = Facts {
        groups: stuck_for(20).groups,
        ..without_broker_1(State::Stopped, 32, true)
    };
    assert_eq!(kinds(&facts), [Restarting, StuckPartition]);
    let [mut notice, warning]: [Finding; 2] = diagnose(&facts).try_into().unwrap();
    assert_eq!(notice.severity, Severity::Notice);
    notice.explain(warning);
    assert_eq!(notice.severity, Severity::Warning);
}

#[test]
fn the_instances_of_an_application_share_a_finding() {
    let mut facts = healthy();
    for instance in 1..=12 {
        refuse(
            &mut facts,
            client_problem::Kind::MissingAcl,
            &format!("shop-{instance}"),
            instance,
        );
    }
    let [finding]: [Finding; 1] = diagnose(&facts).try_into().unwrap();
    assert_eq!(finding.age_ms, Some(12_000));
    assert!(finding.evidence.len() <= 6, "{finding:?}");
    assert_eq!(finding.symptoms.len(), 1);
    assert!(finding.symptoms[0].contains("shop-10"), "{finding:?}");
}

#[test]
fn the_problem_of_a_node_has_an_age_if_the_node_reports_it() {
    use node_problem::Kind;
    for kind in [
        Kind::FailedDirectory,
        Kind::FullDisk,
        Kind::SlowDisk,
        Kind::ObjectStore,
        Kind::WrongClock,
        Kind::DamagedRecords,
        Kind::EvictedTrash,
        Kind::KeptLogs,
    ] {
        for (seconds, age_ms) in [(Some(40), Some(41_500)), (None, None)] {
            let mut facts = healthy();
            report(&mut facts, 1, kind, seconds);
            facts.nodes.nodes[1].reported_ms_ago = 1_500;
            assert_eq!(diagnose(&facts)[0].age_ms, age_ms, "{kind:?}");
        }
    }
}

#[test]
fn a_restart_loop_lasts_for_all_its_runs() {
    let mut facts = healthy();
    let run = |uptime_ms| NodeRun {
        uptime_ms,
        has_crashed: true,
    };
    facts.nodes.nodes[0].earlier_runs = [9_999_000, 5_000, 40_000].map(run).into();
    status(&mut facts, 0).uptime_ms = 7_000;
    assert_eq!(diagnose(&facts)[0].age_ms, Some(52_000));
}

#[test]
fn a_loss_hides_no_hang_in_another_topic() {
    let mut facts = stuck_for(20);
    facts.start_offsets.insert(TopicPartition::new("orders", 1), 120);
    assert_eq!(kinds(&facts), [ExpiredRecords]);
    facts.groups[0].progress.partitions[0].topic = "audit".to_owned();
    let owners = facts.groups[0].owners.as_mut().unwrap();
    owners.insert(TopicPartition::new("audit", 1), crate::Owner::default());
    facts.start_offsets = [(TopicPartition::new("audit", 1), 120)].into();
    assert_eq!(kinds(&facts), [StuckPartition, ExpiredRecords]);
}

#[test]
fn findings_of_one_kind_keep_their_order_only_if_they_began_together() {
    for (older_ms, first) in [(49_999, "billing"), (50_000, "newer")] {
        let mut facts = reading(|_, first| (first.stalled_ms, first.read_rate) = (older_ms, 0.0));
        facts.groups.extend(stuck_for(20).groups);
        facts.groups[1].progress.group_id = "newer".to_owned();
        assert!(diagnose(&facts)[0].groups.contains(first));
    }
}

#[test]
fn admin_ports_name_their_node_and_restore_points_fail_after_ten_intervals() {
    let mut facts = healthy();
    let broker = crate::BrokerInventory {
        backup_interval_ms: 60_000,
        ..Default::default()
    };
    std::sync::Arc::make_mut(&mut facts.inventory)
        .brokers
        .insert(0, broker);
    for (age_ms, fails) in [(600_000, false), (601_000, true)] {
        facts.admin_ports = vec![crate::ProcessFacts {
            address: "c:1".to_owned(),
            restore_point_age_ms: Some(age_ms),
            certificates: vec![CertificateExpiry {
                name: "grpc".to_owned(),
                expires_ms: 0,
            }],
            ..Default::default()
        }];
        let [certificate, backup] = diagnose(&facts).try_into().unwrap();
        assert_eq!(backup.fails_doctor, fails);
        assert_eq!([certificate.names, backup.names], [["c:1"]; 2]);
    }
}
