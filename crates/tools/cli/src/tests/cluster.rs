//! `strom cluster` and leader elections.

use std::sync::atomic::{AtomicBool, Ordering};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use strom_kafka_codec::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use strom_kafka_codec::messages::*;

use super::fake_broker::FakeBroker;
use super::golden::{check, mask_port};
use super::scripted_cluster::{ScriptedCluster, broker, nowhere};
use super::strom;
use crate::ExitCode;

#[tokio::test]
async fn health_and_doctor_match_the_golden_files() {
    for (name, shown, code) in [
        ("healthy", ScriptedCluster::healthy(), ExitCode::Ok),
        ("sick", ScriptedCluster::sick(), ExitCode::Unhealthy),
    ] {
        let broker = shown.start().await;
        let port = broker.address.rsplit(':').next().unwrap();
        for verb in ["health", "doctor"] {
            for format in ["table", "json"] {
                let ran = strom(&broker.address, &format!("cluster {verb} -o {format}"), "").await;
                assert_eq!(ran.code, code, "{verb} {name}: {}", ran.err);
                // Columns are as wide as the port has digits.
                let found = mask_port(&ran.out, port).replace(&format!(":{}", nowhere()), ":NOWHERE");
                let found: Vec<&str> = found.lines().map(str::trim_end).collect();
                check(
                    &format!("cluster-{verb}-{name}.{format}"),
                    &(found.join("\n") + "\n"),
                );
            }
        }
    }
}

#[tokio::test]
async fn exit_when_healthy_waits_until_the_cluster_is_healthy() {
    let ill = AtomicBool::new(true);
    let broker = FakeBroker::start(move |call| {
        let mut shown = ScriptedCluster::healthy();
        // The cluster is healthy from the second check on.
        if call.key == ApiKey::DescribeQuorum && ill.swap(false, Ordering::Relaxed) {
            shown.leader = -1;
        }
        shown.answer(call)
    })
    .await;
    let ran = strom(
        &broker.address,
        "cluster health --exit-when-healthy --interval 1ms -o json",
        "",
    )
    .await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let seen: Vec<bool> = ran
        .out
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["healthy"] == true)
        .collect();
    assert_eq!(seen, [false, true]);
    assert_eq!(broker.count(ApiKey::DescribeAcls), 1, "the inventory is kept");
}

#[tokio::test]
async fn only_the_new_replica_of_a_move_may_be_out_of_sync() {
    for (isr, has_ended, code) in [
        (vec![1, 2], false, ExitCode::Ok),
        (vec![1], false, ExitCode::Unhealthy),
        // The move ends between two requests.
        (vec![1, 2], true, ExitCode::Ok),
    ] {
        let mut cluster = ScriptedCluster {
            brokers: vec![broker(1, 0), broker(2, 0), broker(3, 0)],
            topics: vec![("orders", 1, vec![1, 2, 3], isr)],
            ..ScriptedCluster::healthy()
        };
        let server = FakeBroker::start(move |call| match call.key {
            ApiKey::ListPartitionReassignments if has_ended => {
                cluster.topics[0] = ("orders", 1, vec![1, 3], vec![1, 3]);
                cluster.answer(call)
            }
            ApiKey::ListPartitionReassignments => call.reply(&ListPartitionReassignmentsResponse {
                topics: vec![OngoingTopicReassignment {
                    name: "orders".into(),
                    partitions: vec![OngoingPartitionReassignment {
                        replicas: vec![1, 2, 3],
                        adding_replicas: vec![3],
                        removing_replicas: vec![2],
                        ..Default::default()
                    }],
                }],
                ..Default::default()
            }),
            _ => cluster.answer(call),
        })
        .await;
        let ran = strom(&server.address, "cluster health -o json", "").await;
        assert_eq!(ran.code, code, "{}", ran.out);
        assert_eq!(
            ran.out.contains("\"under_replicated\": []"),
            code == ExitCode::Ok,
            "{}",
            ran.out
        );
    }
}

#[tokio::test]
async fn missing_permission_to_see_the_controllers_is_not_a_failure() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DescribeQuorum => call.reply(&DescribeQuorumResponse {
            error_code: 31, // CLUSTER_AUTHORIZATION_FAILED
            ..Default::default()
        }),
        _ => ScriptedCluster::healthy().answer(call),
    })
    .await;
    for (verb, expected) in [("health", "controller 1"), ("doctor", "not checked")] {
        let ran = strom(&broker.address, &format!("cluster {verb}"), "").await;
        assert_eq!(ran.code, ExitCode::Ok, "{verb}: {}", ran.out);
        assert!(ran.out.contains(expected), "{verb}: {}", ran.out);
    }
}

#[tokio::test]
async fn a_cluster_that_does_not_answer_is_unhealthy() {
    let ran = strom(&format!("127.0.0.1:{}", nowhere()), "cluster health", "").await;
    assert_eq!(ran.code, ExitCode::Unhealthy);
    assert!(ran.out.contains("bootstrap server answers"), "{}", ran.out);
}

#[tokio::test]
async fn leaders_are_elected_on_request() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ElectLeaders => {
            let request: ElectLeadersRequest = call.read();
            assert_eq!(request.election_type, 1);
            let asked = request.topic_partitions.unwrap_or_default();
            let result = |&partition_id: &i32| PartitionResult {
                partition_id,
                error_code: if partition_id == 1 { 84 } else { 0 },
                error_message: Some("Broker 2 leads".into()),
            };
            let results = asked.iter().map(|topic| ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: topic.partitions.iter().map(result).collect(),
            });
            call.reply(&ElectLeadersResponse {
                replica_election_results: results.collect(),
                ..Default::default()
            })
        }
        _ => call.basics(&[("orders", 2)]),
    })
    .await;
    let line = "topic elect-leader orders --unclean";
    let refused = strom(&broker.address, line, "").await;
    assert!(refused.code == ExitCode::Usage && broker.count(ApiKey::ElectLeaders) == 0);
    assert!(refused.err.contains("without its volume"), "{}", refused.err);
    let ran = strom(&broker.address, &format!("{line} --yes"), "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert!(ran.err.contains("orders-0: Broker 2 leads"), "{}", ran.err);
    let rows: Vec<Vec<&str>> = ran
        .out
        .lines()
        .map(|line| {
            line.split("  ")
                .map(str::trim)
                .filter(|w| !w.is_empty())
                .collect()
        })
        .collect();
    assert_eq!(
        rows,
        [
            ["NAME", "RESULT"],
            ["orders-0", "elected"],
            ["orders-1", "not needed"]
        ]
    );
}
