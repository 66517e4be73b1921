//! `strom topic restore`, against a scripted broker.

use std::sync::{Arc, Mutex};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::*;

use super::fake_broker::FakeBroker;
use super::{CommandResult, strom};
use crate::ExitCode;

const OFFSET_NOT_AVAILABLE: i16 = 78;
const POLICY_VIOLATION: i16 = 44;
const UNKNOWN_TOPIC: i16 = 3;

/// Restores a topic with one partition. ListOffsets returns this error code for it.
async fn restore(leader_id: i32, error_code: i16) -> CommandResult {
    let broker = FakeBroker::start(move |call| match call.key {
        ApiKey::CreateTopics => call.reply(&CreateTopicsResponse {
            topics: vec![CreatableTopicResult {
                name: "orders".into(),
                num_partitions: 1,
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::Metadata => {
            let mut metadata = call.metadata(&[("orders", 1)]);
            for partition in metadata.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                (partition.leader_id, partition.replica_nodes) = (leader_id, vec![1]);
            }
            call.reply(&metadata)
        }
        ApiKey::ListOffsets => call.reply(&ListOffsetsResponse {
            topics: vec![ListOffsetsTopicResponse {
                name: "orders".into(),
                partitions: vec![ListOffsetsPartitionResponse {
                    error_code,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        }),
        ApiKey::DescribeLogDirs => call.reply(&DescribeLogDirsResponse::default()),
        _ => call.basics(&[]),
    })
    .await;
    let line = "topic restore orders --time 2026-12-22T14:03:00Z --stall-timeout 1ms";
    strom(&broker.address, line, "").await
}

#[tokio::test]
async fn a_topic_is_restored_once_its_records_can_be_read() {
    let ran = restore(1, 0).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert!(ran.err.contains("retention is unlimited"), "{}", ran.err);
    for (leader, hint) in [(1, "min.insync.replicas"), (-1, "may have new records")] {
        let ran = restore(leader, OFFSET_NOT_AVAILABLE).await;
        assert!(ran.code != ExitCode::Ok && ran.out.is_empty(), "{}", ran.out);
        assert!(ran.err.contains(hint), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_refusal_suggests_commands_with_their_required_options() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::CreateTopics => call.reply(&CreateTopicsResponse {
            topics: vec![CreatableTopicResult {
                error_code: 40,
                error_message: Some("The backup has no topic 'orders'.".into()),
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&broker.address, "topic restore orders", "").await;
    for hint in ["`strom backup list`", "`strom backup verify --from URL`"] {
        assert!(ran.err.contains(hint), "{}", ran.err);
    }
}

/// Returns whether the command has succeeded, and its steps. `fault` is a step that is refused, or the state of the topic.
async fn replace(options: &str, fault: &'static str) -> (bool, String) {
    let steps = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&steps);
    let broker = FakeBroker::start(move |call| {
        let step = |name: &str| {
            log.lock().unwrap().push(name.to_owned());
            match (name, fault) {
                ("delete", "deleted meanwhile") => UNKNOWN_TOPIC,
                _ if name == fault => POLICY_VIOLATION,
                _ => 0,
            }
        };
        match call.key {
            ApiKey::ApiVersions => call.announce_registry("", "").unwrap(),
            ApiKey::DescribeSchemaRegistry => call.reply(&DescribeSchemaRegistryResponse {
                security_protocol: Some("PLAINTEXT".into()),
                topic: "_schemas".into(),
                read_only_reason: ["mirror", "absent"].contains(&fault).then(|| fault.into()),
                ..Default::default()
            }),
            ApiKey::CreateTopics => {
                let request: CreateTopicsRequest = call.read();
                call.reply(&CreateTopicsResponse {
                    topics: vec![CreatableTopicResult {
                        name: request.topics[0].name.clone(),
                        error_code: step(if request.validate_only { "check" } else { "restore" }),
                        ..Default::default()
                    }],
                    ..Default::default()
                })
            }
            ApiKey::IncrementalAlterConfigs => {
                let request: IncrementalAlterConfigsRequest = call.read();
                let is_marked = request.resources[0].configs[0].value.as_deref() == Some("true");
                call.reply(&IncrementalAlterConfigsResponse {
                    responses: vec![incremental_alter_configs_response::AlterConfigsResourceResponse {
                        error_code: step(if is_marked { "mark" } else { "unmark" }),
                        ..Default::default()
                    }],
                    ..Default::default()
                })
            }
            ApiKey::DeleteTopics => call.reply(&DeleteTopicsResponse {
                responses: vec![delete_topics_response::DeletableTopicResult {
                    name: Some("_schemas".into()),
                    error_code: step("delete"),
                    ..Default::default()
                }],
                ..Default::default()
            }),
            _ if fault == "absent" => call.basics(&[]),
            _ => call.basics(&[("_schemas", 1), ("orders", 1)]),
        }
    })
    .await;
    let line = format!("topic restore {options} --replace --time 2026-12-22T14:03:00Z --no-wait");
    let ran = strom(&broker.address, &line, "").await;
    (ran.code == ExitCode::Ok, steps.lock().unwrap().join(" "))
}

#[tokio::test]
async fn the_topic_of_the_registry_is_deleted_only_if_it_can_be_restored() {
    for (options, fault, succeeds, steps) in [
        ("_schemas --yes", "", true, "check unmark delete restore"),
        ("_schemas --yes --dry-run", "", true, "check"),
        ("_schemas", "", false, "check"),
        ("_schemas --yes", "check", false, "check"),
        ("_schemas --yes", "delete", false, "check unmark delete mark"),
        (
            "_schemas --yes",
            "deleted meanwhile",
            true,
            "check unmark delete restore",
        ),
        ("_schemas --yes", "absent", true, "restore"),
        ("_schemas --yes", "mirror", false, ""),
        ("orders --yes", "", false, ""),
    ] {
        assert_eq!(
            replace(options, fault).await,
            (succeeds, steps.to_owned()),
            "{options} {fault}"
        );
    }
}
