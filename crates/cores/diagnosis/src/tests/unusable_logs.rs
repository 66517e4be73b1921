//! Logs whose files a broker cannot use. They explain only the problems of their own partitions.

use strom_proto::v1::{ClientProblem, NodeProblem, client_problem, node_problem};
use strom_types::{ErrorCode, TopicPartition};

use super::{healthy, status};
use crate::FindingKind::{self, RepeatedError, ReplicasOutOfSync, UnusableLog};
use crate::{Facts, PartitionFacts, Placement, diagnose};

/// Broker 0 has an error in partition 0 of `topic`. The topic `orders` has this leader.
fn with_error_in(topic: &str, leader: i32) -> Facts {
    let mut facts = healthy();
    let placement = Placement {
        leader: Some(leader),
        replicas: vec![0, 1, 2],
    };
    facts
        .placement
        .insert("orders".to_owned(), [(0, placement)].into());
    status(&mut facts, 0).problems.push(NodeProblem {
        kind: node_problem::Kind::IoError.into(),
        topic: topic.to_owned(),
        ..NodeProblem::default()
    });
    facts
}

fn kinds(facts: &Facts) -> Vec<FindingKind> {
    let mut kinds = Vec::from_iter(diagnose(facts).iter().map(|finding| finding.kind));
    kinds.sort();
    kinds
}

#[test]
fn errors_of_clients_in_other_partitions_have_their_own_finding() {
    for (topic, expected) in [
        ("orders", &[UnusableLog][..]),
        ("audit", &[UnusableLog, RepeatedError]),
        // The report does not list all logs.
        ("", &[UnusableLog]),
    ] {
        let mut facts = with_error_in(topic, 0);
        status(&mut facts, 3).client_problems.push(ClientProblem {
            kind: client_problem::Kind::Error.into(),
            operation: "Produce".to_owned(),
            resource_type: "TOPIC".to_owned(),
            resource: "orders".to_owned(),
            partition: Some(0),
            error_code: ErrorCode::KafkaStorageError as i32,
            is_transient: true,
            count: 400,
            occasions: 40,
            first_ms_ago: 40_000,
            persisted_ms: 40_000,
            ..ClientProblem::default()
        });
        assert_eq!(kinds(&facts), expected, "{topic}");
    }
}

#[test]
fn missing_replicas_of_other_partitions_have_their_own_finding() {
    for (topic, expected) in [
        ("orders", &[UnusableLog][..]),
        ("audit", &[UnusableLog, ReplicasOutOfSync]),
    ] {
        let mut facts = with_error_in(topic, 1);
        let partition = PartitionFacts {
            has_leader: true,
            is_under_min_isr: false,
            missing: vec![0],
        };
        facts
            .partitions
            .insert(TopicPartition::new("orders", 0), partition);
        assert_eq!(kinds(&facts), expected, "{topic}");
    }
}
