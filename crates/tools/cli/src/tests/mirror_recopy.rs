//! `strom mirror recopy` deletes a failed topic only if the source has its records.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition, MirrorTopic};
use strom_kafka_codec::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use strom_kafka_codec::messages::*;
use strom_records::{BatchBuilder, NewRecord};

use super::fake_broker::{Answer, Call, FakeBroker};
use super::mirror_create::versions;
use super::strom;
use crate::ExitCode;
use crate::kafka::consume::offsets::EARLIEST;

const COPYING: i8 = 0;
const FAILED: i8 = 4;

/// A cluster whose `orders-0` has one record with this value, and whose group `billing` has an offset in it.
fn answer(call: &Call, state: i8, value: &str) -> Answer {
    match call.key {
        ApiKey::ApiVersions => call.reply(&versions()),
        ApiKey::DescribeMirrors => call.reply(&described(state)),
        ApiKey::ListOffsets => call.reply(&offsets(&call.read())),
        ApiKey::Fetch => call.reply(&fetched(value)),
        ApiKey::ListGroups => call.reply(&ListGroupsResponse {
            groups: vec![list_groups_response::ListedGroup {
                group_id: "billing".into(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::OffsetFetch => call.reply(&OffsetFetchResponse {
            topics: vec![OffsetFetchResponseTopic {
                name: "orders".into(),
                partitions: vec![OffsetFetchResponsePartition {
                    committed_offset: 1,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        }),
        ApiKey::DeleteTopics => call.reply(&DeleteTopicsResponse::default()),
        _ => call.basics(&[("orders", 1)]),
    }
}

fn described(state: i8) -> DescribeMirrorsResponse {
    let topic = MirrorTopic {
        topic: "orders".into(),
        partitions: vec![MirrorPartition {
            state,
            ..Default::default()
        }],
    };
    DescribeMirrorsResponse {
        mirrors: vec![DescribedMirror {
            mirror_topics: vec![topic],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn offsets(request: &ListOffsetsRequest) -> ListOffsetsResponse {
    ListOffsetsResponse {
        topics: vec![ListOffsetsTopicResponse {
            name: "orders".into(),
            partitions: vec![ListOffsetsPartitionResponse {
                offset: i64::from(request.topics[0].partitions[0].timestamp != EARLIEST),
                ..Default::default()
            }],
        }],
        ..Default::default()
    }
}

fn fetched(value: &str) -> FetchResponse {
    let mut batch = BatchBuilder::new();
    let record = NewRecord {
        value: Some(value.as_bytes()),
        ..Default::default()
    };
    batch.push(&record).unwrap();
    FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic: "orders".into(),
            partitions: vec![PartitionData {
                records: Some(batch.build().unwrap()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

#[tokio::test]
async fn records_that_only_this_cluster_has_are_deleted_only_by_force() {
    for (state, at_source, options, deletions, message) in [
        (FAILED, "copied", "--yes", 1, "billing"),
        (FAILED, "other", "--yes", 0, "failover"),
        (FAILED, "other", "--yes --force", 1, "billing"),
        (FAILED, "copied", "", 0, "--yes"),
        (COPYING, "copied", "--yes --force", 0, "no failed topic"),
    ] {
        let source = FakeBroker::start(move |call| answer(call, state, at_source)).await;
        let here = FakeBroker::start(move |call| answer(call, state, "copied")).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("bootstrap.servers={}", source.address)).unwrap();
        let line = format!(
            "mirror recopy old --topics orders --source-config {} {options}",
            file.path().display()
        );
        let ran = strom(&here.address, line.trim_end(), "").await;
        assert_eq!(here.count(ApiKey::DeleteTopics), deletions, "{line}: {}", ran.err);
        assert_eq!(ran.code == ExitCode::Ok, deletions == 1, "{line}: {}", ran.err);
        assert!(ran.err.contains(message), "{line}: {}", ran.err);
    }
}
