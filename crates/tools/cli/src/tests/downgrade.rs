//! `strom features downgrade` names what the lower level cannot use.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_quorum_response::{PartitionData, ReplicaState, TopicData};
use strom_kafka_codec::messages::list_config_resources_response::ConfigResource;
use strom_kafka_codec::messages::streams_group_describe_response::{DescribedGroup, Member};
use strom_kafka_codec::messages::{
    DescribeQuorumResponse, ListConfigResourcesResponse, StreamsGroupDescribeResponse, UpdateFeaturesResponse,
};

use super::fake_broker::FakeBroker;
use super::mirror_clusters::{MirrorCluster, OF_GROUP, OF_TOPIC};
use super::strom;
use crate::ExitCode;

const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;

/// Controller 1 leads. Controller 2 has this log end and time of its last fetch.
fn quorum(log_end_offset: i64, last_fetch_timestamp: i64) -> DescribeQuorumResponse {
    let voters = [(1, 100, 60_000), (2, log_end_offset, last_fetch_timestamp)];
    let voters = voters.map(
        |(replica_id, log_end_offset, last_fetch_timestamp)| ReplicaState {
            replica_id,
            log_end_offset,
            last_fetch_timestamp,
            ..Default::default()
        },
    );
    DescribeQuorumResponse {
        topics: vec![TopicData {
            partitions: vec![PartitionData {
                leader_id: 1,
                high_watermark: 100,
                current_voters: voters.into(),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Returns the warnings of a downgrade, which must succeed.
async fn downgrade(old: i16, new: i16, quorum: DescribeQuorumResponse) -> String {
    let cluster = MirrorCluster {
        levels: (10, old),
        groups: vec![
            ("app", "streams", "streams"),
            ("billing", "classic", "consumer"),
            ("jobs", "share", "share"),
        ],
        has_members: true,
        topics: vec![("orders", 1)],
        configs: vec![
            ("consumer.session.timeout.ms", "50000", OF_GROUP),
            ("share.isolation.level", "read_committed", OF_GROUP),
            ("retention.ms", "1000", OF_TOPIC),
            ("strom.backup.disable", "true", OF_TOPIC),
        ],
        ..MirrorCluster::new("own")
    };
    let broker = FakeBroker::start(move |call| match call.key {
        ApiKey::UpdateFeatures => call.reply(&UpdateFeaturesResponse::default()),
        ApiKey::DescribeQuorum => call.reply(&quorum),
        ApiKey::ListConfigResources => call.reply(&ListConfigResourcesResponse {
            config_resources: vec![ConfigResource {
                resource_name: "idle".into(),
                resource_type: 32,
            }],
            ..Default::default()
        }),
        ApiKey::StreamsGroupDescribe => call.reply(&StreamsGroupDescribeResponse {
            groups: vec![DescribedGroup {
                members: vec![Member {
                    instance_id: Some("first".into()),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => cluster.answer(call),
    })
    .await;
    let line = format!("features downgrade --feature strom.version={new}");
    let ran = strom(&broker.address, &line, "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    ran.err
}

#[tokio::test]
async fn a_downgrade_warns_only_of_the_levels_that_it_ends() {
    assert_eq!(downgrade(9, 8, quorum(100, 60_000)).await, "");
    let warnings = downgrade(10, 8, quorum(100, 60_000)).await;
    assert!(
        warnings.contains("strom trash purge --all") && !warnings.contains("level 8"),
        "{warnings}"
    );
    assert!(warnings.contains("from their applications: app\n"), "{warnings}");
    let warnings = downgrade(9, 7, quorum(100, 60_000)).await;
    for text in [
        "Stop their members: app, jobs\n",
        "Remove them: share.isolation.level of group idle, strom.backup.disable of topic orders\n",
    ] {
        assert!(warnings.contains(text), "{warnings}");
    }
}

#[tokio::test]
async fn a_downgrade_names_controllers_that_are_down_or_lack_the_level() {
    let warnings = downgrade(9, 8, quorum(99, 1)).await;
    for text in ["are down: controller 2\n", "no lag: controller 2\n"] {
        assert!(warnings.contains(text), "{warnings}");
    }
}

#[tokio::test]
async fn a_failed_check_does_not_prevent_a_downgrade() {
    let refusal = DescribeQuorumResponse {
        error_code: CLUSTER_AUTHORIZATION_FAILED,
        ..Default::default()
    };
    let warnings = downgrade(9, 8, refusal).await;
    assert!(warnings.contains("cannot be listed"), "{warnings}");
}
