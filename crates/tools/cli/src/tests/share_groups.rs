//! `strom group` with share groups (KIP-932).

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::*;
use strom_types::DEAD_LETTERS_WAITING;

use super::doctor::assert_found;
use super::fake_broker::{Answer, Call, FakeBroker};
use super::golden::{self, check, mask_port};
use super::scripted_cluster::ScriptedCluster;
use super::strom;
use crate::ExitCode;

/// The share group `workers` has two members, `idle` none, and `new` does not exist.
fn answer(call: &Call) -> Answer {
    let code = |group: &str, known: &[&str]| if known.contains(&group) { 0 } else { 69 };
    match call.key {
        ApiKey::DescribeGroups | ApiKey::ConsumerGroupDescribe => golden::group_not_found(call),
        ApiKey::ShareGroupDescribe => {
            let request: ShareGroupDescribeRequest = call.read();
            let group_id = request.group_ids[0].clone();
            let members = match &*group_id {
                "workers" => vec![member("m-1", &[0, 1]), member("m-2", &[1])],
                _ => Vec::new(),
            };
            let group = share_group_describe_response::DescribedGroup {
                error_code: code(&group_id, &["workers", "idle"]),
                group_state: if members.is_empty() {
                    "Empty".into()
                } else {
                    "Stable".into()
                },
                group_epoch: 3,
                assignment_epoch: 3,
                assignor_name: "simple".into(),
                members,
                group_id,
                ..Default::default()
            };
            call.reply(&ShareGroupDescribeResponse {
                groups: vec![group],
                ..Default::default()
            })
        }
        ApiKey::DescribeShareGroupOffsets => call.reply(&offsets()),
        ApiKey::AlterShareGroupOffsets => call.reply(&AlterShareGroupOffsetsResponse::default()),
        ApiKey::DeleteShareGroupOffsets => {
            let request: DeleteShareGroupOffsetsRequest = call.read();
            let topic = delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic {
                topic_name: request.topics[0].topic_name.clone(),
                error_code: if request.topics[0].topic_name == "orders" {
                    0
                } else {
                    3
                },
                ..Default::default()
            };
            call.reply(&DeleteShareGroupOffsetsResponse {
                responses: vec![topic],
                ..Default::default()
            })
        }
        _ => golden::answer(call),
    }
}

fn member(id: &'static str, partitions: &[i32]) -> share_group_describe_response::Member {
    let topic = share_group_describe_response::TopicPartitions {
        topic_name: "orders".into(),
        partitions: partitions.to_vec(),
        ..Default::default()
    };
    share_group_describe_response::Member {
        member_id: id.into(),
        client_id: "c".into(),
        client_host: "/10.0.0.1".into(),
        member_epoch: 3,
        subscribed_topic_names: vec!["orders".into()],
        assignment: share_group_describe_response::Assignment {
            topic_partitions: vec![topic],
        },
        ..Default::default()
    }
}

/// The group has read partition 0, and partition 1 is new to it.
fn offsets() -> DescribeShareGroupOffsetsResponse {
    use describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
        DescribeShareGroupOffsetsResponseTopic,
    };
    let partition = |partition_index, start_offset, lag| DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset,
        lag,
        ..Default::default()
    };
    let topic = DescribeShareGroupOffsetsResponseTopic {
        topic_name: "orders".into(),
        partitions: vec![partition(0, 990, 7), partition(1, -1, -1)],
        ..Default::default()
    };
    DescribeShareGroupOffsetsResponse {
        groups: vec![DescribeShareGroupOffsetsResponseGroup {
            topics: vec![topic],
            ..Default::default()
        }],
        ..Default::default()
    }
}

#[tokio::test]
async fn share_groups_are_shown_and_reset() {
    let broker = FakeBroker::start(answer).await;
    let port = broker.address.rsplit(':').next().unwrap();
    for (name, line) in [
        ("group-describe-share", "group describe workers"),
        ("group-describe-share-members", "group describe workers --members"),
        (
            "group-reset-share",
            "group reset idle --all-topics --to-earliest --execute",
        ),
    ] {
        for format in ["table", "json"] {
            let ran = strom(&broker.address, &format!("{line} -o {format}"), "").await;
            assert_eq!(ran.code, ExitCode::Ok, "{line}: {}", ran.err);
            check(&format!("{name}.{format}"), &mask_port(&ran.out, port));
        }
    }
}

const FAILURE: &str = "Records wait for the dead-letter topic dlq.jobs: the topic does not exist";

fn failing(call: &Call) -> Answer {
    match call.key {
        ApiKey::DescribeShareGroupOffsets => {
            let mut response = offsets();
            for partition in &mut response.groups[0].topics[0].partitions {
                partition.error_message = Some(FAILURE.into());
            }
            call.reply(&response)
        }
        ApiKey::DeleteGroups => call.reply(&DeleteGroupsResponse::default()),
        _ => answer(call),
    }
}

#[tokio::test]
async fn changes_that_drop_waiting_dead_letters_warn_of_it() {
    let broker = FakeBroker::start(failing).await;
    for (line, warnings) in [
        ("group reset idle --topic orders --to-latest", 1),
        ("group delete idle --yes", 1),
        ("group delete-offsets idle --topic orders --yes", 1),
        ("group delete-offsets idle --topic none --yes --timeout 200ms", 0),
    ] {
        let ran = strom(&broker.address, line, "").await;
        assert_eq!(
            ran.err.matches("Records wait").count(),
            warnings,
            "{line}: {}",
            ran.err
        );
    }
}

#[tokio::test]
async fn waiting_dead_letters_need_no_known_failure_for_a_warning() {
    for (error_code, warning) in [(0, "run a consumer"), (30, "cannot check")] {
        let broker = FakeBroker::start(move |call| match call.key {
            ApiKey::DescribeShareGroupOffsets => {
                let mut response = offsets();
                response.groups[0].error_code = error_code;
                response.groups[0].topics[0].partitions[0].error_message = Some(DEAD_LETTERS_WAITING.into());
                call.reply(&response)
            }
            _ => failing(call),
        })
        .await;
        let ran = strom(&broker.address, "group delete idle --yes", "").await;
        assert!(ran.err.contains(warning), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_failure_of_the_dead_letter_topic_is_shown_once() {
    let broker = FakeBroker::start(failing).await;
    let ran = strom(&broker.address, "group describe workers -o table", "").await;
    assert_eq!(ran.out.matches(FAILURE).count(), 1, "{}{}", ran.out, ran.err);
}

#[tokio::test]
async fn changes_of_offsets_explain_what_is_wrong() {
    let broker = FakeBroker::start(answer).await;
    for (line, succeeds, text) in [
        (
            "group reset workers --topic orders --to-latest",
            false,
            "with 2 members",
        ),
        (
            "group reset new --share --topic orders --to-latest --execute",
            true,
            "orders",
        ),
        ("group delete-offsets idle --topic orders --yes", true, "orders"),
        (
            "group delete-offsets idle --topic none --yes --timeout 2s",
            false,
            "UNKNOWN_TOPIC_OR_PARTITION",
        ),
    ] {
        let ran = strom(&broker.address, line, "").await;
        let all = format!("{}{}", ran.out, ran.err);
        assert_eq!(ran.code == ExitCode::Ok, succeeds, "{line}: {all}");
        assert!(all.contains(text), "{line}: {all}");
    }
}

/// Adds the share group `workers`, and a group that is listed but no longer exists.
async fn with_listed_groups(cluster: ScriptedCluster) -> FakeBroker {
    FakeBroker::start(move |call| match call.key {
        ApiKey::ListGroups => {
            let listed = |(id, kind): (&'static str, &'static str)| list_groups_response::ListedGroup {
                group_id: id.into(),
                group_type: kind.into(),
                ..Default::default()
            };
            call.reply(&ListGroupsResponse {
                groups: [("workers", "share"), ("deleted", "consumer")].map(listed).into(),
                ..Default::default()
            })
        }
        ApiKey::OffsetFetch => call.reply(&OffsetFetchResponse {
            error_code: 69,
            ..Default::default()
        }),
        ApiKey::DescribeShareGroupOffsets
        | ApiKey::ListOffsets
        | ApiKey::DescribeGroups
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::ShareGroupDescribe => answer(call),
        _ => cluster.answer(call),
    })
    .await
}

#[tokio::test]
async fn the_doctor_reports_a_compacted_dead_letter_topic() {
    for (is_enabled, policy, is_reported) in [
        ("true", "compact,delete", true),
        ("true", "delete", false),
        ("false", "compact", false),
    ] {
        let mut cluster = ScriptedCluster::healthy();
        cluster.topic_configs.extend([
            ("errors.deadletterqueue.group.enable", is_enabled),
            ("cleanup.policy", policy),
        ]);
        let broker = with_listed_groups(cluster).await;
        let ran = strom(&broker.address, "cluster doctor -o json", "").await;
        assert_eq!(
            ran.out.contains("topic orders is compacted"),
            is_reported,
            "{}",
            ran.out
        );
    }
}

#[tokio::test]
async fn the_doctor_accepts_share_groups_and_groups_that_were_just_deleted() {
    let broker = with_listed_groups(ScriptedCluster::healthy()).await;
    let ran = strom(&broker.address, "cluster doctor -o json", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.out);
    assert_found(&ran, "groups", &["no problem in 1 group"]);
}
