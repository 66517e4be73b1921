//! Share groups (KIP-932): the required feature level, and the replies to members and administrators.

use strom_kafka_codec::messages::*;
use strom_metadata::SHARE_GROUPS_LEVEL;
use strom_types::ErrorCode;
use tonic::Status;

use super::cluster::{Cluster, topic_id};

async fn cluster() -> Cluster {
    Cluster::with_topics().await.at_level(SHARE_GROUPS_LEVEL).await
}

pub(super) fn heartbeat() -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "mine".into(),
        member_epoch: 4,
        rack_id: Some("rack-1".into()),
        subscribed_topic_names: Some(vec!["orders".into()]),
    }
}

pub(super) fn describe_offsets(topics: Option<&[(&str, &[i32])]>) -> DescribeShareGroupOffsetsRequest {
    use describe_share_group_offsets_request::{
        DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
    };
    let topic = |(name, partitions): &(&str, &[i32])| DescribeShareGroupOffsetsRequestTopic {
        topic_name: (*name).to_owned().into(),
        partitions: partitions.to_vec(),
    };
    let group = |group_id: &'static str| DescribeShareGroupOffsetsRequestGroup {
        group_id: group_id.into(),
        topics: topics.map(|topics| topics.iter().map(topic).collect()),
    };
    DescribeShareGroupOffsetsRequest {
        groups: vec![group("g"), group("unknown-1")],
    }
}

pub(super) fn alter_offsets(topic: &'static str) -> AlterShareGroupOffsetsRequest {
    use alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    };
    let partitions = [0, 9].map(|partition_index| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset: 5,
    });
    AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: topic.into(),
            partitions: partitions.into(),
        }],
    }
}

pub(super) fn delete_offsets(topics: &[&'static str]) -> DeleteShareGroupOffsetsRequest {
    use delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
    let topics = topics.iter().map(|topic| DeleteShareGroupOffsetsRequestTopic {
        topic_name: (*topic).into(),
    });
    DeleteShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: topics.collect(),
    }
}

#[tokio::test]
async fn share_groups_are_served_from_their_feature_level_on() {
    let cluster = Cluster::with_topics()
        .await
        .at_level(SHARE_GROUPS_LEVEL - 1)
        .await;
    let describe = ShareGroupDescribeRequest {
        group_ids: vec!["g".into()],
        ..Default::default()
    };
    let unsupported = ErrorCode::UnsupportedVersion as i16;
    assert_eq!(cluster.send(1, &heartbeat()).await.error_code, unsupported);
    assert_eq!(cluster.send(1, &describe).await.groups[0].error_code, unsupported);
    let offsets = cluster.send(1, &describe_offsets(None)).await;
    assert_eq!(offsets.groups[0].error_code, unsupported);
    assert_eq!(
        cluster.send(0, &alter_offsets("orders")).await.error_code,
        unsupported
    );
    assert_eq!(
        cluster.send(0, &delete_offsets(&["orders"])).await.error_code,
        unsupported
    );
    let mut brokers = cluster.brokers.iter();
    assert!(brokers.all(|broker| broker.take_calls().is_empty()));
    cluster.finalize_level(SHARE_GROUPS_LEVEL).await;
    assert_eq!(cluster.send(1, &heartbeat()).await.error_code, 0);
}

#[tokio::test]
async fn members_get_their_epoch_and_assignment() {
    let cluster = cluster().await;
    let answer = cluster.send(1, &heartbeat()).await;
    assert_eq!(
        (
            answer.error_code,
            answer.member_id.as_deref(),
            answer.member_epoch
        ),
        (0, Some("mine"), 5)
    );
    assert_eq!(
        answer.error_message.as_deref(),
        Some(r#"test-client /127.0.0.1 Some("rack-1") Some(["orders"])"#)
    );
    let assigned = &answer.assignment.unwrap().topic_partitions;
    assert_eq!(
        (assigned[0].topic_id, &*assigned[0].partitions),
        (topic_id(1).0, [0, 2].as_slice())
    );
}

#[tokio::test]
async fn members_look_up_a_lost_coordinator() {
    let cluster = cluster().await;
    for (status, error, expected) in [
        (Some(Status::unavailable("gone")), ErrorCode::None, 15),
        (None, ErrorCode::NotLeaderOrFollower, 16),
        (None, ErrorCode::CoordinatorLoadInProgress, 14),
        (None, ErrorCode::FencedMemberEpoch, 110),
        (None, ErrorCode::UnknownMemberId, 25),
        (None, ErrorCode::GroupMaxSizeReached, 81),
        // Kafka has this code only for other requests about groups.
        (None, ErrorCode::InvalidGroupId, 42),
    ] {
        cluster.script_brokers(|script| {
            script.status = status.clone();
            script.error = error as i32;
        });
        assert_eq!(
            cluster.send(1, &heartbeat()).await.error_code,
            expected,
            "{error}"
        );
    }
}

#[tokio::test]
async fn share_groups_are_described_with_their_members() {
    let cluster = cluster().await;
    let request = ShareGroupDescribeRequest {
        group_ids: vec!["g".into(), "unknown-1".into(), "g".into()],
        include_authorized_operations: true,
    };
    let response = cluster.send(1, &request).await;
    assert_eq!(response.groups.len(), 2, "each once");
    let group = &response.groups[0];
    assert_eq!(
        (&*group.group_state, &*group.assignor_name, group.group_epoch),
        ("Stable", "simple", 7)
    );
    assert_eq!(group.authorized_operations, 3400);
    let topic = &group.members[0].assignment.topic_partitions[0];
    assert_eq!(
        (&*topic.topic_name, &*topic.partitions),
        ("orders", [0, 2].as_slice())
    );
    let unknown = &response.groups[1];
    assert_eq!(
        (unknown.error_code, unknown.error_message.as_deref()),
        (69, Some("not here"))
    );
}

#[tokio::test]
async fn offsets_come_with_the_lag() {
    let cluster = cluster().await;
    let progress =
        |partition: &describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition| {
            (partition.partition_index, partition.start_offset, partition.lag)
        };
    let all = cluster.send(1, &describe_offsets(None)).await;
    let topic = &all.groups[0].topics[0];
    assert_eq!((&*topic.topic_name, topic.topic_id), ("orders", topic_id(1).0));
    let found: Vec<_> = topic.partitions.iter().map(progress).collect();
    // The end offset of partition 0 is 100 or 200, depending on its leader, and two records are finished.
    assert_eq!((found[0].1, found[0].2 % 100), (50, 48));
    assert_eq!(found[2], (2, -1, -1));
    assert_eq!(all.groups[1].error_code, 69);

    let named = cluster
        .send(1, &describe_offsets(Some(&[("orders", &[1, 7]), ("none", &[0])])))
        .await;
    let topics = &named.groups[0].topics;
    assert_eq!(progress(&topics[0].partitions[0]).1, 60);
    assert_eq!(progress(&topics[0].partitions[1]), (7, -1, -1));
    assert_eq!(progress(&topics[1].partitions[0]), (0, -1, -1));
    let unknown = &named.groups[1];
    assert_eq!(
        (unknown.error_code, unknown.topics[0].partitions[0].start_offset),
        (0, -1)
    );

    let without_lag = cluster.send(0, &describe_offsets(None)).await;
    assert_eq!(without_lag.groups[0].topics[0].partitions[0].lag, -1);
}

#[tokio::test]
async fn offsets_of_empty_groups_are_changed_and_deleted() {
    let cluster = cluster().await;
    let altered = cluster.send(0, &alter_offsets("orders")).await;
    let codes = |response: &AlterShareGroupOffsetsResponse| -> Vec<i16> {
        let partitions = response.responses[0].partitions.iter();
        partitions.map(|partition| partition.error_code).collect()
    };
    assert_eq!((altered.error_code, codes(&altered)), (0, vec![0, 3]));
    assert_eq!(codes(&cluster.send(0, &alter_offsets("none")).await), [3, 3]);

    let deleted = cluster.send(0, &delete_offsets(&["none", "orders"])).await;
    let codes: Vec<i16> = deleted.responses.iter().map(|topic| topic.error_code).collect();
    assert_eq!((deleted.error_code, codes), (0, vec![3, 0]));

    cluster.script_brokers(|script| script.error = ErrorCode::NonEmptyGroup as i32);
    assert_eq!(cluster.send(0, &alter_offsets("orders")).await.error_code, 68);
    assert_eq!(cluster.send(0, &delete_offsets(&["orders"])).await.error_code, 68);
}
