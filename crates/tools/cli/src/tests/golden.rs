//! Compares help and results with `tests/golden/*`. `STROM_UPDATE_GOLDEN=1 cargo test -p strom-cli` updates these
//! files. Review the changes before you commit them.

use std::fs;
use std::path::PathBuf;

use clap::CommandFactory;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::consumer_group_describe_response as consumer_group;
use strom_kafka_codec::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use strom_kafka_codec::messages::describe_cluster_response::DescribeClusterBroker;
use strom_kafka_codec::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use strom_kafka_codec::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use strom_kafka_codec::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use strom_kafka_codec::messages::describe_quorum_response::{PartitionData, ReplicaState, TopicData};
use strom_kafka_codec::messages::list_groups_response::ListedGroup;
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use strom_kafka_codec::messages::*;

use super::fake_broker::{Answer, Call, FakeBroker};
use super::{Cli, strom};
use crate::ExitCode;

pub(super) fn check(name: &str, found: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(name);
    if std::env::var_os("STROM_UPDATE_GOLDEN").is_some() {
        fs::write(&path, found).unwrap();
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert!(expected == found, "{name} has changed; it is now:\n{found}");
}

/// The answer of a coordinator that has no group of the requested kind.
pub(super) fn group_not_found(call: &Call) -> Answer {
    let error_code = 69;
    match call.key {
        ApiKey::DescribeGroups => {
            let request: DescribeGroupsRequest = call.read();
            let group = DescribedGroup {
                error_code,
                group_id: request.groups[0].clone(),
                ..Default::default()
            };
            call.reply(&DescribeGroupsResponse {
                groups: vec![group],
                ..Default::default()
            })
        }
        ApiKey::ConsumerGroupDescribe => {
            let group = consumer_group::DescribedGroup {
                error_code,
                ..Default::default()
            };
            call.reply(&ConsumerGroupDescribeResponse {
                groups: vec![group],
                ..Default::default()
            })
        }
        ApiKey::ShareGroupDescribe => {
            let group = share_group_describe_response::DescribedGroup {
                error_code,
                ..Default::default()
            };
            call.reply(&ShareGroupDescribeResponse {
                groups: vec![group],
                ..Default::default()
            })
        }
        key => panic!("{key} does not describe groups"),
    }
}

/// Replaces the port of the test server with PORT, but not the same digits inside a longer number.
pub(super) fn mask_port(text: &str, port: &str) -> String {
    let pieces = text.split_inclusive(|c: char| !c.is_ascii_digit());
    let masked = pieces.map(|piece| match piece.strip_prefix(port) {
        Some(rest) if !rest.starts_with(|c: char| c.is_ascii_digit()) => format!("PORT{rest}"),
        _ => piece.to_owned(),
    });
    masked.collect()
}

#[test]
fn only_a_whole_port_is_masked() {
    let text = "\"port\": 41943, \"bytes\": 4194304, 141943 of 127.0.0.1:41943";
    assert_eq!(
        mask_port(text, "41943"),
        "\"port\": PORT, \"bytes\": 4194304, 141943 of 127.0.0.1:PORT"
    );
}

/// The help of all commands in one file.
#[test]
fn help_matches_the_golden_file() {
    let mut text = String::new();
    let mut root = Cli::command().term_width(100);
    root.build();
    let mut commands = vec![("strom".to_owned(), root)];
    while let Some((name, mut command)) = commands.pop() {
        text.push_str(&format!("==== {name}\n{}\n", command.render_long_help()));
        let children = command
            .get_subcommands()
            .filter(|child| child.get_name() != "help" && !child.is_hide_set());
        let mut children: Vec<_> = children
            .map(|child| (format!("{name} {}", child.get_name()), child.clone()))
            .collect();
        children.reverse();
        commands.extend(children);
    }
    check("help.txt", &text);
}

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
}

pub(super) fn answer(call: &Call) -> Answer {
    match call.key {
        ApiKey::StreamsGroupDescribe => {
            let refused = streams_group_describe_response::DescribedGroup {
                error_code: 35,
                ..Default::default()
            };
            call.reply(&StreamsGroupDescribeResponse {
                groups: vec![refused],
                ..Default::default()
            })
        }
        ApiKey::DescribeConfigs => call.reply(&configs()),
        ApiKey::DescribeCluster => call.reply(&cluster(call)),
        ApiKey::ListOffsets => {
            let request: ListOffsetsRequest = call.read();
            let offset = if request.topics[0].partitions[0].timestamp == -2 {
                10
            } else {
                1000
            };
            let partitions = (0..2).map(|partition_index| ListOffsetsPartitionResponse {
                partition_index,
                offset: offset + i64::from(partition_index),
                ..Default::default()
            });
            let topic = ListOffsetsTopicResponse {
                name: "orders".into(),
                partitions: partitions.collect(),
            };
            call.reply(&ListOffsetsResponse {
                topics: vec![topic],
                ..Default::default()
            })
        }
        ApiKey::DeleteRecords => call.reply(&deleted(&call.read())),
        ApiKey::DescribeGroups => {
            let request: DescribeGroupsRequest = call.read();
            let mut response = group();
            if request.groups[0] == "movers" {
                response.groups[0].error_code = 69;
            }
            call.reply(&response)
        }
        ApiKey::ConsumerGroupDescribe => call.reply(&consumer_group()),
        ApiKey::ListGroups => call.reply(&ListGroupsResponse {
            groups: vec![
                ListedGroup {
                    group_id: "readers".into(),
                    protocol_type: "consumer".into(),
                    group_state: "Stable".into(),
                    group_type: "classic".into(),
                },
                ListedGroup {
                    group_id: "idle".into(),
                    group_state: "Empty".into(),
                    ..Default::default()
                },
            ],
            ..Default::default()
        }),
        ApiKey::OffsetFetch => {
            let partition = OffsetFetchResponsePartition {
                committed_offset: 990,
                ..Default::default()
            };
            let gone = OffsetFetchResponsePartition {
                committed_offset: 5,
                ..Default::default()
            };
            call.reply(&OffsetFetchResponse {
                topics: vec![
                    OffsetFetchResponseTopic {
                        name: "orders".into(),
                        partitions: vec![partition],
                    },
                    OffsetFetchResponseTopic {
                        name: "deleted".into(),
                        partitions: vec![gone],
                    },
                ],
                ..Default::default()
            })
        }
        ApiKey::ListTransactions | ApiKey::DescribeTransactions | ApiKey::DescribeProducers => {
            super::transactions::answer(call)
        }
        ApiKey::DescribeAcls | ApiKey::DescribeUserScramCredentials | ApiKey::DescribeClientQuotas => {
            super::security::answer(call)
        }
        ApiKey::DescribeQuorum => call.reply(&quorum()),
        ApiKey::ListPartitionReassignments => call.reply(&ListPartitionReassignmentsResponse::default()),
        ApiKey::DescribeLogDirs => call.reply(&log_dirs()),
        _ => call.basics(&[("orders", 2), ("__consumer_offsets", 3)]),
    }
}

/// The partitions end at offset 1000.
fn deleted(request: &DeleteRecordsRequest) -> DeleteRecordsResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let is_beyond = partition.offset > 1000;
            DeleteRecordsPartitionResult {
                partition_index: partition.partition_index,
                low_watermark: if is_beyond { -1 } else { partition.offset },
                error_code: i16::from(is_beyond),
            }
        });
        DeleteRecordsTopicResult {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        }
    });
    DeleteRecordsResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

fn configs() -> DescribeConfigsResponse {
    let config = |name: &'static str, value: &'static str, source: i8| DescribeConfigsResourceResult {
        name: name.into(),
        value: (!value.is_empty()).then(|| value.into()),
        config_source: source,
        config_type: 5,
        is_sensitive: value.is_empty(),
        read_only: source == 4,
        synonyms: vec![DescribeConfigsSynonym {
            name: name.into(),
            value: Some("7".into()),
            source: 5,
        }],
        ..Default::default()
    };
    let all = vec![
        config("retention.ms", "86400000", 1),
        config("cleanup.policy", "delete", 5),
        config("ssl.key.password", "", 4),
    ];
    DescribeConfigsResponse {
        results: vec![DescribeConfigsResult {
            configs: all,
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn cluster(call: &Call) -> DescribeClusterResponse {
    let broker = |broker_id, rack: Option<&'static str>, is_fenced| DescribeClusterBroker {
        broker_id,
        host: "127.0.0.1".into(),
        port: i32::from(call.port),
        rack: rack.map(Into::into),
        is_fenced,
    };
    DescribeClusterResponse {
        cluster_id: "fake".into(),
        controller_id: 1,
        brokers: vec![broker(2, Some("b"), true), broker(1, None, false)],
        ..Default::default()
    }
}

fn log_dirs() -> DescribeLogDirsResponse {
    let partition = |partition_index, partition_size| DescribeLogDirsPartition {
        partition_index,
        partition_size,
        ..Default::default()
    };
    let topic = DescribeLogDirsTopic {
        name: "orders".into(),
        partitions: vec![partition(0, 3 << 20), partition(1, 1 << 20)],
    };
    let dir = DescribeLogDirsResult {
        log_dir: "/var/lib/strom".into(),
        topics: vec![topic],
        total_bytes: 100 << 30,
        usable_bytes: 40 << 30,
        ..Default::default()
    };
    let broken = DescribeLogDirsResult {
        error_code: 56,
        log_dir: "/mnt/broken".into(),
        ..Default::default()
    };
    DescribeLogDirsResponse {
        results: vec![dir, broken],
        ..Default::default()
    }
}

pub(super) fn group() -> DescribeGroupsResponse {
    // Version 1; `orders` 0 and 1; no user data.
    let assignment = [
        &b"\0\x01\0\0\0\x01\0\x06orders\0\0\0\x02"[..],
        &[0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff],
    ];
    let member = DescribedGroupMember {
        member_id: "c-1".into(),
        client_id: "c".into(),
        client_host: "/10.0.0.1".into(),
        member_assignment: assignment.concat().into(),
        ..Default::default()
    };
    let group = DescribedGroup {
        group_id: "readers".into(),
        group_state: "Stable".into(),
        protocol_type: "consumer".into(),
        protocol_data: "range".into(),
        members: vec![member],
        ..Default::default()
    };
    DescribeGroupsResponse {
        groups: vec![group],
        ..Default::default()
    }
}

/// A group during an upgrade of its clients and during a rebalance.
pub(super) fn consumer_group() -> ConsumerGroupDescribeResponse {
    let assignment = |partitions: &[i32]| consumer_group::Assignment {
        topic_partitions: vec![consumer_group::TopicPartitions {
            topic_name: "orders".into(),
            partitions: partitions.to_vec(),
            ..Default::default()
        }],
    };
    let member =
        |id: &'static str, member_type, member_epoch, has: &[i32], target: &[i32]| consumer_group::Member {
            member_id: id.into(),
            client_id: "c".into(),
            client_host: "/10.0.0.1".into(),
            member_epoch,
            member_type,
            subscribed_topic_names: vec!["orders".into()],
            assignment: assignment(has),
            target_assignment: assignment(target),
            ..Default::default()
        };
    let mut newer = member("m-2", 1, 8, &[], &[1]);
    newer.subscribed_topic_names.clear();
    newer.subscribed_topic_regex = Some("ord.*".into());
    let group = consumer_group::DescribedGroup {
        group_id: "movers".into(),
        group_state: "Reconciling".into(),
        group_epoch: 8,
        assignment_epoch: 8,
        assignor_name: "uniform".into(),
        members: vec![member("c-1", 0, 7, &[0, 1], &[0]), newer],
        ..Default::default()
    };
    ConsumerGroupDescribeResponse {
        groups: vec![group],
        ..Default::default()
    }
}

fn quorum() -> DescribeQuorumResponse {
    // Timestamps would make the output different in each run.
    let replica = |replica_id, log_end_offset| ReplicaState {
        replica_id,
        replica_directory_id: uuid::Uuid::from_u128(9),
        log_end_offset,
        ..Default::default()
    };
    let state = PartitionData {
        leader_id: 1,
        leader_epoch: 3,
        high_watermark: 100,
        current_voters: vec![replica(1, 100), replica(2, 90)],
        observers: vec![replica(11, 100)],
        ..Default::default()
    };
    let topic = TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![state],
    };
    DescribeQuorumResponse {
        topics: vec![topic],
        ..Default::default()
    }
}

#[tokio::test]
async fn results_match_the_golden_files() {
    let broker = FakeBroker::start(answer).await;
    let port = broker.address.rsplit(':').next().unwrap();
    for (name, line) in [
        ("topic-list", "topic list --internal"),
        ("topic-describe", "topic describe orders --offsets"),
        ("topic-offsets", "topic offsets orders --at 2026-01-31"),
        (
            "topic-delete-records",
            "topic delete-records orders:0 --before-offset 900 --yes",
        ),
        ("config-describe", "config describe --topic orders --all"),
        ("broker-list", "broker list"),
        ("broker-describe", "broker describe"),
        ("group-list", "group list"),
        ("group-describe", "group describe readers"),
        ("group-describe-consumer", "group describe movers"),
        (
            "group-describe-consumer-members",
            "group describe movers --members",
        ),
        ("group-reset", "group reset idle --topic orders --to-latest"),
        ("acl-list", "acl list"),
        ("user-list", "user list"),
        ("quota-describe", "quota describe"),
        ("txn-describe", "txn describe payments"),
        ("txn-find-hanging", "txn find-hanging --topic orders"),
        ("quorum-status", "quorum status"),
        ("api-versions", "api-versions"),
        ("features-describe", "features describe"),
    ] {
        for format in ["table", "json"] {
            // `group reset` needs an idle group.
            let target = if name == "group-reset" {
                idle_broker().await
            } else {
                broker.address.clone()
            };
            let ran = strom(&target, &format!("{line} -o {format}"), "").await;
            assert_eq!(ran.code, ExitCode::Ok, "{line}: {}", ran.err);
            check(&format!("{name}.{format}"), &mask_port(&ran.out, port));
        }
    }
    let yaml = strom(&broker.address, "config describe --topic orders -o yaml", "").await;
    check("config-describe.yaml", &yaml.out);
}

/// Clients choose group ids.
#[tokio::test]
async fn names_cannot_control_the_terminal() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ListGroups => call.reply(&ListGroupsResponse {
            groups: vec![ListedGroup {
                group_id: "a\u{1b}[2J\u{9b}31m\n".into(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => answer(call),
    })
    .await;
    for format in ["table", "json", "yaml"] {
        let ran = strom(&broker.address, &format!("group list -o {format}"), "").await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert!(
            !ran.out.contains(|c: char| c.is_control() && c != '\n'),
            "{:?}",
            ran.out
        );
        assert!(ran.out.contains("[2J"), "{}", ran.out);
    }
}

#[tokio::test]
async fn deleting_records_requires_confirmation() {
    let broker = FakeBroker::start(answer).await;
    let delete = async |rest: &str| {
        let line = format!("topic delete-records {rest}");
        strom(&broker.address, &line, "").await
    };
    let unsure = delete("orders --all").await;
    assert_eq!(unsure.code, ExitCode::Usage);
    assert!(
        unsure.err.contains("orders-0 before 1000, orders-1 before 1001"),
        "{}",
        unsure.err
    );
    assert_eq!(broker.count(ApiKey::DeleteRecords), 0);
    assert_eq!(delete("orders:7 --all --yes").await.code, ExitCode::Usage);
    // The broker rejects the end offset of the second partition.
    let partly = delete("orders --all --yes -o json").await;
    assert_eq!(partly.code, ExitCode::Failed);
    assert!(partly.err.contains("records of orders-1"), "{}", partly.err);
    assert!(partly.out.contains("\"start_offset\": 1000"), "{}", partly.out);
}

pub(super) async fn idle_broker() -> String {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DescribeGroups => {
            let mut idle = group();
            idle.groups[0].members.clear();
            call.reply(&idle)
        }
        _ => answer(call),
    })
    .await;
    broker.address
}
