//! Incidents of clients whose requests fail or wait.

use strom_proto::v1::client_problem::Kind;
use strom_proto::v1::{ClientProblem, GatewayWithoutController, NodeProblem, NodeRun, node_problem};
use strom_types::{ErrorCode, TopicPartition};

use super::groups::reading;
use super::{causes, healthy, status};
use crate::{
    Facts, FindingKind, MirrorFacts, OpenTransaction, PartitionFacts, Placement, QuorumFacts, Severity,
    Subject, diagnose,
};

/// Brokers 0 and 1 have orders-0, and broker 0 leads it.
fn with(problems: impl IntoIterator<Item = ClientProblem>) -> Facts {
    let mut facts = healthy();
    let placement = Placement {
        leader: Some(0),
        replicas: vec![0, 1],
    };
    facts
        .placement
        .insert("orders".to_owned(), [(0, placement)].into());
    status(&mut facts, 3).client_problems.extend(problems);
    facts
}

/// A transient error without a pause.
fn failing(error: ErrorCode, seconds: u64) -> ClientProblem {
    ClientProblem {
        kind: Kind::Error.into(),
        user: "User:app".to_owned(),
        client_id: "shop".to_owned(),
        operation: "Produce".to_owned(),
        resource_type: "TOPIC".to_owned(),
        resource: "orders".to_owned(),
        partition: Some(0),
        error_code: error as i32,
        is_transient: true,
        count: 10 * seconds,
        occasions: seconds,
        first_ms_ago: seconds * 1000,
        persisted_ms: seconds * 1000,
        ..ClientProblem::default()
    }
}

fn refused_member(error: ErrorCode, occasions: u64) -> ClientProblem {
    ClientProblem {
        operation: "JoinGroup".to_owned(),
        resource_type: "GROUP".to_owned(),
        resource: "pricing".to_owned(),
        partition: None,
        is_transient: false,
        occasions,
        ..failing(error, 10)
    }
}

fn slow_disk(facts: &mut Facts, broker: usize) {
    status(facts, broker).problems.push(NodeProblem {
        kind: node_problem::Kind::SlowDisk.into(),
        ..NodeProblem::default()
    });
}

#[test]
fn a_lost_quorum_has_an_age_and_names_the_clients_of_the_answering_gateway() {
    let mut facts = with([failing(ErrorCode::NotLeaderOrFollower, 25)]);
    let gateway = Box::new(GatewayWithoutController {
        status: Some(status(&mut facts, 3).clone()),
        without_quorum_ms: Some(40_000),
    });
    let error = "timed out".to_owned();
    (facts.nodes, facts.quorum) = (Default::default(), QuorumFacts::NoLeader { error, gateway });
    assert_eq!(
        causes(&facts),
        ["Failure: The controllers have lost their quorum"]
    );
    let finding = diagnose(&facts).remove(0);
    assert_eq!(finding.age_ms, Some(40_000));
    let suffering = "Client shop of User:app gets NOT_LEADER_OR_FOLLOWER";
    assert!(finding.symptoms.concat().contains(suffering), "{finding:?}");
}

#[test]
fn a_deletion_that_waits_for_a_restore_point_is_no_outage() {
    let mut facts = with([ClientProblem {
        operation: "DeleteRecords".to_owned(),
        waited_ms: 5_000,
        ..failing(ErrorCode::RequestTimedOut, 40)
    }]);
    let failed = "Requests for the topic orders fail with REQUEST_TIMED_OUT";
    assert_eq!(
        causes(&facts),
        [format!("Failure: {failed}, and the cause is unknown")]
    );

    facts.nodes.restore_point_age_ms = Some(8_000);
    assert_eq!(
        causes(&facts),
        [format!(
            "Warning: {failed}, because deletions wait for a restore point"
        )]
    );

    let mut hanging = facts.clone();
    status(&mut hanging, 3).client_problems[0].waited_ms = 35_000;
    assert_eq!(
        causes(&hanging),
        [format!("Failure: {failed}, and the cause is unknown")]
    );

    // Restore points also wait for brokers without a replica of the topic.
    slow_disk(&mut facts, 2);
    assert_eq!(causes(&facts), ["Warning: The disk of broker 2 is slow"]);
}

#[test]
fn an_io_error_of_the_leader_explains_storage_errors() {
    let detail = "partition orders-0: cannot open /data/a/0.log: Permission denied (os error 13)";
    let report = |mut facts: Facts| {
        status(&mut facts, 0).problems.push(NodeProblem {
            kind: node_problem::Kind::IoError.into(),
            path: "/data".to_owned(),
            detail: detail.to_owned(),
            topic: "orders".to_owned(),
            ..NodeProblem::default()
        });
        facts
    };
    let cause = "Broker 0 cannot use the files of partitions in /data";
    assert_eq!(causes(&report(with([]))), [format!("Warning: {cause}")]);
    let facts = report(with([failing(ErrorCode::KafkaStorageError, 40)]));
    assert_eq!(causes(&facts), [format!("Failure: {cause}")]);
    let finding = diagnose(&facts).remove(0);
    assert!(finding.evidence[0].contains("orders-0: cannot open /data/a/0.log: Permission denied"));
    assert!(finding.symptoms[0].contains("KAFKA_STORAGE_ERROR"));
}

#[test]
fn a_transient_error_is_a_warning_only_while_it_persists() {
    let cause = "Requests for the topic orders fail with NOT_LEADER_OR_FOLLOWER, and the cause is unknown";
    let lasting = failing(ErrorCode::NotLeaderOrFollower, 30);
    assert_eq!(
        causes(&with([failing(ErrorCode::NotLeaderOrFollower, 12)])),
        [""; 0]
    );
    let mut facts = with([lasting.clone()]);
    assert_eq!(causes(&facts), [format!("Warning: {cause}")]);
    let finding = diagnose(&facts).remove(0);
    assert_eq!(
        finding.evidence[0],
        "The requests went through the gateway 10.0.0.1:9092 to broker 0."
    );
    assert_eq!(
        finding.symptoms,
        [
            "Client shop of User:app gets NOT_LEADER_OR_FOLLOWER in answer to Produce requests for the topic orders. This began 30 s ago."
        ]
    );

    status(&mut facts, 0).uptime_ms = 2_000;
    assert_eq!(causes(&facts), [format!("Notice: {cause}")], "its broker is back");
    let stopped = ClientProblem {
        last_ms_ago: 5_000,
        ..lasting
    };
    let moves = ClientProblem {
        persisted_ms: 900,
        ..failing(ErrorCode::NotLeaderOrFollower, 600)
    };
    for problem in [stopped, moves] {
        assert_eq!(causes(&with([problem])), [format!("Notice: {cause}")]);
    }
}

#[test]
fn only_a_broker_that_serves_the_request_explains_it() {
    for (api, broker, is_explained) in [
        ("Produce", 0, true),
        ("Produce", 1, true),
        ("Produce", 2, false),
        ("Fetch", 0, true),
        ("Fetch", 1, false),
    ] {
        let mut facts = with([ClientProblem {
            kind: Kind::Waiting.into(),
            operation: api.to_owned(),
            is_transient: false,
            occasions: 1,
            waited_ms: 30_000,
            ..failing(ErrorCode::None, 30)
        }]);
        slow_disk(&mut facts, broker);
        let findings = diagnose(&facts);
        let has_client = |symptom: &String| symptom.starts_with("Client shop of User:app waits up to 30 s");
        let with_client = findings.iter().filter(|one| one.symptoms.iter().any(has_client));
        let kind = if is_explained {
            FindingKind::SlowDisk
        } else {
            FindingKind::WaitingRequests
        };
        assert_eq!(
            Vec::from_iter(with_client.map(|one| one.kind)),
            [kind],
            "{api} {broker}"
        );
    }
}

#[test]
fn refused_consumers_are_a_finding_about_their_group_whatever_the_brokers_do() {
    let mut facts = with([ClientProblem {
        broker_id: Some(0),
        ..refused_member(ErrorCode::InconsistentGroupProtocol, 3)
    }]);
    slow_disk(&mut facts, 0);
    let findings = diagnose(&facts);
    let finding = findings
        .iter()
        .find(|one| one.kind == FindingKind::RepeatedError)
        .unwrap();
    assert_eq!(
        finding.subject,
        Subject::Group {
            name: "pricing".to_owned()
        }
    );
    assert!(
        finding.advice.contains("partition.assignment.strategy"),
        "{finding:?}"
    );
}

#[test]
fn a_mirror_explains_why_the_members_of_its_groups_cannot_join() {
    let mut facts = with([ClientProblem {
        operation: "JoinGroup".to_owned(),
        resource_type: "GROUP".to_owned(),
        resource: "pricing".to_owned(),
        partition: None,
        ..failing(ErrorCode::CoordinatorLoadInProgress, 30)
    }]);
    facts.mirrors.push(MirrorFacts {
        name: "old".to_owned(),
        waiting_groups: ["pricing", "idle"]
            .map(|group| (group.to_owned(), "its offsets".to_owned()))
            .into(),
        ..MirrorFacts::default()
    });
    assert_eq!(
        causes(&facts),
        ["Warning: Mirror old keeps new members of the group pricing waiting"]
    );
    let [finding] = diagnose(&facts).try_into().unwrap();
    assert_eq!(finding.evidence, ["The group waits for its offsets."]);
    assert!(finding.age_ms.is_some() && finding.symptoms[0].contains("COORDINATOR_LOAD_IN_PROGRESS"));
    // The cause is also known when the members have stopped trying.
    status(&mut facts, 3).client_problems[0].last_ms_ago = 15_000;
    assert_eq!(
        causes(&facts),
        ["Notice: Mirror old keeps new members of the group pricing waiting"]
    );
    status(&mut facts, 3).client_problems[0].error_code = ErrorCode::NotCoordinator as i32;
    assert_eq!(diagnose(&facts)[0].kind, FindingKind::RepeatedError);
    status(&mut facts, 3).client_problems.clear();
    assert_eq!(causes(&facts), [""; 0]);
}

#[test]
fn a_code_without_advice_is_a_finding_once_it_repeats() {
    assert_eq!(
        causes(&with([refused_member(ErrorCode::InvalidRequest, 2)])),
        [""; 0]
    );
    assert_eq!(
        causes(&with([refused_member(ErrorCode::InvalidRequest, 3)])),
        ["Warning: Requests for the group pricing fail with INVALID_REQUEST, and the cause is unknown"]
    );
}

#[test]
fn a_deployment_that_fences_each_instance_once_is_no_warning() {
    let fenced = (0..12).map(|number| ClientProblem {
        host: format!("10.0.1.{number}"),
        ..refused_member(ErrorCode::FencedInstanceId, 1)
    });
    let causes = causes(&with(fenced));
    assert!(
        matches!(&causes[..], [cause] if cause.starts_with("Notice: ")),
        "{causes:?}"
    );
}

#[test]
fn long_waits_and_timeouts_are_failures_until_they_stop() {
    for (kind, error, waited_ms, last_ms_ago, severity) in [
        (Kind::Waiting, ErrorCode::None, 30_000, 0, Severity::Failure),
        (Kind::Waiting, ErrorCode::None, 20_000, 0, Severity::Warning),
        (Kind::Waiting, ErrorCode::None, 30_000, 11_000, Severity::Notice),
        (Kind::Error, ErrorCode::KafkaStorageError, 0, 0, Severity::Failure),
        (
            Kind::Error,
            ErrorCode::KafkaStorageError,
            0,
            4_000,
            Severity::Notice,
        ),
        (
            Kind::Error,
            ErrorCode::RequestTimedOut,
            5_000,
            0,
            Severity::Failure,
        ),
        // The client's own timeout is too short.
        (Kind::Error, ErrorCode::RequestTimedOut, 1, 0, Severity::Warning),
    ] {
        let problem = ClientProblem {
            kind: kind.into(),
            waited_ms,
            last_ms_ago,
            ..failing(error, 40)
        };
        let finding = diagnose(&with([problem])).remove(0);
        assert_eq!(
            (finding.severity, finding.makes_unhealthy),
            (severity, severity == Severity::Failure),
            "{finding:?}"
        );
    }
}

#[test]
fn errors_for_a_missing_topic_are_an_unknown_topic() {
    let mut facts = with([failing(ErrorCode::UnknownTopicOrPartition, 30)]);
    assert_eq!(diagnose(&facts)[0].kind, FindingKind::RepeatedError);
    facts.placement.clear();
    assert_eq!(
        causes(&facts),
        ["Notice: The topic orders does not exist, but a client keeps asking for it"]
    );
}

/// The group billing has been stuck in orders-0 for 20 seconds.
fn stuck_with(problem: ClientProblem) -> Facts {
    let mut facts = reading(|_, first| (first.stalled_ms, first.read_rate) = (20_000, 0.0));
    status(&mut facts, 3).client_problems.push(problem);
    facts
}

#[test]
fn only_members_that_were_refused_at_the_same_time_explain_a_stuck_partition() {
    for (error, first_ms_ago, findings) in [
        (ErrorCode::InconsistentGroupProtocol, 25_000, 1),
        (ErrorCode::InconsistentGroupProtocol, 86_400_000, 2),
        (ErrorCode::UnknownMemberId, 25_000, 2),
    ] {
        let facts = stuck_with(ClientProblem {
            resource: "billing".to_owned(),
            first_ms_ago,
            ..refused_member(error, 3)
        });
        assert_eq!(causes(&facts).len(), findings, "{error:?} {first_ms_ago}");
    }
}

#[test]
fn a_shared_client_id_explains_a_stall_only_in_the_refused_topic() {
    for (topic, findings) in [("orders", 1), ("payments", 2)] {
        let facts = stuck_with(ClientProblem {
            kind: Kind::MissingAcl.into(),
            client_id: String::new(),
            operation: "READ".to_owned(),
            resource: topic.to_owned(),
            ..failing(ErrorCode::None, 25)
        });
        assert_eq!(causes(&facts).len(), findings, "{topic}");
    }
}

#[test]
fn a_blocked_group_does_not_change_the_errors_of_a_transaction() {
    let mut facts = stuck_with(ClientProblem {
        resource_type: "TRANSACTIONAL_ID".to_owned(),
        resource: "refunds".to_owned(),
        ..refused_member(ErrorCode::ProducerFenced, 3)
    });
    let key = TopicPartition::new("orders", 0);
    facts.stable_offsets.insert(key.clone(), 100);
    facts.transactions.push(OpenTransaction {
        id: "refunds".to_owned(),
        partitions: [key].into(),
        ..OpenTransaction::default()
    });
    let causes = causes(&facts).join("\n");
    assert!(
        causes.contains("PRODUCER_FENCED") && causes.contains("refunds blocks consumers"),
        "{causes}"
    );
}

#[test]
fn a_past_restart_loop_explains_no_present_problem() {
    let lagging = || {
        let mut facts = with([]);
        let partition = PartitionFacts {
            has_leader: true,
            is_under_min_isr: true,
            missing: vec![0],
        };
        facts
            .partitions
            .insert(TopicPartition::new("orders", 0), partition);
        facts
    };
    let (mut down, mut closed, mut stuck) = (
        healthy(),
        healthy(),
        reading(|_, first| (first.stalled_ms, first.read_rate) = (40_000, 0.0)),
    );
    down.brokers.get_mut(&0).unwrap().is_up = false;
    status(&mut closed, 3).has_stepped_aside = true;
    stuck.placement = with([]).placement;
    let errors = || with([failing(ErrorCode::KafkaStorageError, 35)]);
    for (mut facts, node) in [
        (errors(), 0),
        (errors(), 3),
        (lagging(), 0),
        (down, 0),
        (closed, 3),
        (stuck, 0),
    ] {
        status(&mut facts, node).uptime_ms = 60_000;
        let present = diagnose(&facts);
        let run = NodeRun {
            uptime_ms: 100_000,
            has_crashed: true,
        };
        facts.nodes.nodes[node].earlier_runs = vec![run; 3];
        let (past, others): (Vec<_>, Vec<_>) = diagnose(&facts).into_iter().partition(|one| one.is_event);
        assert!(!present.is_empty());
        assert_eq!(others, present);
        let [past] = past.try_into().unwrap();
        assert!(past.severity == Severity::Warning && !past.makes_unhealthy && past.symptoms.is_empty());
    }
}

#[test]
fn a_broker_with_io_errors_is_only_stopped_if_others_take_over() {
    let advises_stop = |replicas: &[i32], missing: &[i32]| {
        let mut facts = with([]);
        let placement = Placement {
            leader: Some(0),
            replicas: replicas.to_vec(),
        };
        facts
            .placement
            .insert("other".to_owned(), [(0, placement)].into());
        let partition = PartitionFacts {
            has_leader: true,
            is_under_min_isr: false,
            missing: missing.to_vec(),
        };
        facts
            .partitions
            .insert(TopicPartition::new("other", 0), partition);
        status(&mut facts, 0).problems.push(NodeProblem {
            kind: node_problem::Kind::IoError.into(),
            ..NodeProblem::default()
        });
        diagnose(&facts)
            .iter()
            .any(|one| one.advice.contains("stop it now"))
    };
    assert!(advises_stop(&[0, 1], &[]) && advises_stop(&[0, 1], &[0]));
    assert!(!advises_stop(&[0], &[]) && !advises_stop(&[0, 1], &[1]));
}
