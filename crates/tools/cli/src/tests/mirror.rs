//! `strom mirror` with a scripted cluster that copies `orders` and `clicks`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::api_versions_response::SupportedFeatureKey;
use strom_kafka_codec::messages::describe_mirrors_response::{
    DescribedMirror, MirrorGroup, MirrorPartition, MirrorProblem, MirrorTopic,
};
use strom_kafka_codec::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use strom_kafka_codec::messages::*;
use strom_records::{BatchBuilder, NewRecord};
use strom_types::LeaderEpoch;

use super::fake_broker::{Answer, Call, FakeBroker, api_versions};
use super::golden::check;
use super::{golden, strom};
use crate::ExitCode;

const COPYING: i8 = 0;
const PROMOTED: i8 = 3;
const FAILED: i8 = 4;
const DIVERGED: i8 = 6;

fn versions() -> ApiVersionsResponse {
    versions_up_to(8)
}

fn versions_up_to(max_version: i16) -> ApiVersionsResponse {
    ApiVersionsResponse {
        supported_features: vec![SupportedFeatureKey {
            name: "strom.version".into(),
            min_version: 1,
            max_version,
        }],
        ..api_versions()
    }
}

fn partition(partition_index: i32, state: i8, end_offset: i64, written_ms: i64) -> MirrorPartition {
    MirrorPartition {
        partition_index,
        state,
        source_start_offset: 100,
        source_end_offset: 300,
        end_offset,
        lag_ms: if end_offset == 300 { 200 } else { 95_000 },
        written_ms,
        observed_ms: if written_ms < 0 { 90_000 } else { written_ms },
        ..Default::default()
    }
}

fn mirror(state: i8, written_ms: i64) -> DescribedMirror {
    let failed = MirrorPartition {
        detail: "the source has lost records".into(),
        missed_records: 7,
        ..partition(0, FAILED, 250, -1)
    };
    DescribedMirror {
        name: "old".into(),
        is_standby: true,
        source_cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qg".into()),
        mirror_topics: vec![
            MirrorTopic {
                topic: "clicks".into(),
                partitions: vec![failed],
            },
            MirrorTopic {
                topic: "orders".into(),
                partitions: vec![partition(0, state, 300, written_ms), partition(1, state, 300, -1)],
            },
        ],
        mirror_groups: vec![
            MirrorGroup {
                group_id: "billing".into(),
                is_here: true,
                is_on_both_sides: true,
                ..Default::default()
            },
            MirrorGroup {
                group_id: "reports".into(),
                group_type: Some("share".into()),
                waits_for: "the end of its 2 members at the source".into(),
                ..Default::default()
            },
        ],
        problems: vec![MirrorProblem {
            broker_id: 2,
            subject: "payments".into(),
            message: "a topic with this name exists here".into(),
            is_unanswered: false,
        }],
        ..Default::default()
    }
}

fn described(call: &Call, mirror: DescribedMirror) -> Answer {
    call.reply(&DescribeMirrorsResponse {
        mirrors: vec![mirror],
        ..Default::default()
    })
}

#[tokio::test]
async fn descriptions_match_the_golden_files() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ApiVersions => call.reply(&versions()),
        ApiKey::DescribeMirrors => described(call, mirror(COPYING, 500)),
        _ => golden::answer(call),
    })
    .await;
    for format in ["table", "json"] {
        let line = format!("mirror describe old --partitions -o {format}");
        let ran = strom(&broker.address, &line, "").await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        check(&format!("mirror-describe.{format}"), &ran.out);
    }
}

#[tokio::test]
async fn a_standby_is_requested_only_from_servers_that_know_it() {
    for (level, code, expected) in [
        (8, ExitCode::Failed, Vec::new()),
        (9, ExitCode::Ok, vec![7, 8, 9]),
    ] {
        let actions = Arc::new(Mutex::new(Vec::<i8>::new()));
        let log = Arc::clone(&actions);
        let broker = FakeBroker::start(move |call| match call.key {
            ApiKey::ApiVersions => call.reply(&versions_up_to(level)),
            ApiKey::DescribeSchemaRegistry => call.reply(&DescribeSchemaRegistryResponse::default()),
            ApiKey::AlterMirror => {
                log.lock().unwrap().push(call.read::<AlterMirrorRequest>().action);
                call.reply(&AlterMirrorResponse::default())
            }
            _ => golden::answer(call),
        })
        .await;
        for line in [
            "create dr --standby",
            "alter dr --standby true",
            "alter dr --standby false",
        ] {
            let ran = strom(&broker.address, &format!("mirror {line}"), "").await;
            assert_eq!(ran.code, code, "{line}: {}", ran.err);
            assert_eq!(
                ran.err.contains("without standby mirrors"),
                level == 8,
                "{}",
                ran.err
            );
        }
        assert_eq!(*actions.lock().unwrap(), expected);
    }
}

#[tokio::test]
async fn a_promotion_waits_for_the_producers_and_for_all_partitions() {
    let (descriptions, changes) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(Vec::new())));
    let (count, log) = (Arc::clone(&descriptions), Arc::clone(&changes));
    let broker = FakeBroker::start(move |call| match call.key {
        ApiKey::ApiVersions => call.reply(&versions_up_to(10)),
        ApiKey::DescribeSchemaRegistry => call.reply(&DescribeSchemaRegistryResponse::default()),
        ApiKey::DescribeMirrors => match count.fetch_add(1, Ordering::Relaxed) {
            0 => described(call, mirror(COPYING, 30_000)),
            1..=3 => described(call, mirror(COPYING, 90_000)),
            _ => described(call, mirror(PROMOTED, 90_000)),
        },
        ApiKey::AlterMirror => {
            let request: AlterMirrorRequest = call.read();
            let topics: Vec<String> = request.topics.iter().map(ToString::to_string).collect();
            let change = (request.action, topics.join(","), request.validate_only);
            log.lock().unwrap().push(change);
            call.reply(&AlterMirrorResponse::default())
        }
        _ => golden::answer(call),
    })
    .await;
    let line = "mirror promote old --topics ord.* --yes --source-config /nowhere/old.properties";
    let early = strom(&broker.address, line, "").await;
    assert_eq!(early.code, ExitCode::Failed);
    assert!(early.err.contains("in the last minute: orders"), "{}", early.err);
    let done = strom(&broker.address, line, "").await;
    assert_eq!(done.code, ExitCode::Ok, "{}", done.err);
    assert!(done.err.ends_with("promoted 1 topic\n"), "{}", done.err);
    let orders = || "orders".to_owned();
    assert_eq!(
        *changes.lock().unwrap(),
        [(3, orders(), true), (3, orders(), false)]
    );
    let again = strom(&broker.address, line, "").await;
    assert!(again.err.contains("promoted already"), "{}", again.err);
    let unknown = strom(&broker.address, "mirror promote old --topics order --yes", "").await;
    assert!(
        unknown.err.contains("no topic of the mirror old matches"),
        "{}",
        unknown.err
    );
}

#[tokio::test]
async fn a_revert_waits_until_the_partitions_follow_the_source() {
    for (end, code, message) in [
        (COPYING, ExitCode::Ok, "reverted 1 topic"),
        (COPYING, ExitCode::Ok, "are not copied back"),
        (DIVERGED, ExitCode::Failed, "2 partitions cannot be reverted"),
    ] {
        let descriptions = AtomicUsize::new(0);
        let broker = FakeBroker::start(move |call| match call.key {
            ApiKey::ApiVersions => call.reply(&versions()),
            ApiKey::DescribeMirrors => match descriptions.fetch_add(1, Ordering::Relaxed) {
                0 | 1 => described(call, mirror(PROMOTED, -1)),
                _ => described(call, mirror(end, -1)),
            },
            ApiKey::AlterMirror => {
                assert_eq!(call.read::<AlterMirrorRequest>().action, 6);
                call.reply(&AlterMirrorResponse::default())
            }
            _ => golden::answer(call),
        })
        .await;
        let ran = strom(&broker.address, "mirror revert old --topics orders --yes", "").await;
        assert_eq!(ran.code, code, "{}", ran.err);
        assert!(ran.err.contains(message), "{}", ran.err);
    }
}

#[tokio::test]
async fn other_clusters_and_missing_features_are_explained() {
    let kafka = FakeBroker::start(|call| match call.key {
        ApiKey::ApiVersions => call.reply(&ApiVersionsResponse {
            supported_features: Vec::new(),
            ..api_versions()
        }),
        _ => golden::answer(call),
    })
    .await;
    let older = FakeBroker::start(golden::answer).await;
    for (broker, line, message) in [
        (&kafka, "describe", "not a Strom cluster"),
        (&older, "create old", "a version of Strom without mirrors"),
    ] {
        let ran = strom(&broker.address, &format!("mirror {line}"), "").await;
        assert_eq!(ran.code, ExitCode::Failed, "{line}");
        assert!(ran.err.contains(message), "{line}: {}", ran.err);
    }
}

/// A broker with one record in each partition of `orders`.
async fn broker_with(value: &'static str, epoch: i32) -> FakeBroker {
    FakeBroker::start(move |call| match call.key {
        ApiKey::ApiVersions => call.reply(&versions()),
        ApiKey::DescribeMirrors => described(call, mirror(COPYING, -1)),
        ApiKey::ListOffsets => call.reply(&ListOffsetsResponse::default()),
        ApiKey::DescribeConfigs => call.reply(&DescribeConfigsResponse::default()),
        ApiKey::ListGroups => call.reply(&ListGroupsResponse::default()),
        ApiKey::ListTransactions => call.reply(&ListTransactionsResponse::default()),
        ApiKey::DescribeProducers => call.reply(&DescribeProducersResponse::default()),
        ApiKey::DescribeTransactions => call.reply(&DescribeTransactionsResponse::default()),
        ApiKey::DescribeAcls => call.reply(&DescribeAclsResponse::default()),
        ApiKey::Fetch => {
            let request: FetchRequest = call.read();
            let wanted = &request.topics[0].partitions[0];
            let base = wanted.fetch_offset;
            let mut batch = BatchBuilder::new()
                .base_offset(base)
                .leader_epoch(LeaderEpoch(epoch));
            // Only partition 1 can differ.
            let value = if wanted.partition == 1 { value } else { "same" };
            let record = NewRecord {
                value: Some(value.as_bytes()),
                ..Default::default()
            };
            batch.push(&record).unwrap();
            let partition = PartitionData {
                partition_index: wanted.partition,
                records: Some(batch.build().unwrap()),
                ..Default::default()
            };
            call.reply(&FetchResponse {
                responses: vec![FetchableTopicResponse {
                    topic: request.topics[0].topic.clone(),
                    partitions: vec![partition],
                    ..Default::default()
                }],
                ..Default::default()
            })
        }
        _ => call.basics(&[("orders", 2)]),
    })
    .await
}

#[tokio::test]
async fn a_check_compares_both_clusters() {
    let here = broker_with("a", 5).await;
    for (value, code) in [("a", ExitCode::Ok), ("b", ExitCode::Failed)] {
        let source = broker_with(value, 9).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("bootstrap.servers={}", source.address)).unwrap();
        let line = format!(
            "mirror check old --topics orders --source-config {}",
            file.path().display()
        );
        let ran = strom(&here.address, &line, "").await;
        assert_eq!(ran.code, code, "{}{}", ran.out, ran.err);
        assert_eq!(
            ran.out.contains("orders-1 differs at offsets"),
            code != ExitCode::Ok,
            "{}",
            ran.out
        );
    }
}
