//! Groups that wait in a standby cluster, move to it, and go back.

use strom_cluster::codes::{COORDINATOR_LOAD_IN_PROGRESS, NONE, UNKNOWN_MEMBER_ID};
use strom_cluster::group::{Member, wait_coordinator};
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{alter_config, create_topic, delete_topic, produce_values};
use strom_cluster::until;
use strom_kafka_codec::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use strom_kafka_codec::messages::describe_configs_request::DescribeConfigsResource;
use strom_kafka_codec::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use strom_kafka_codec::messages::read_share_group_state_request::{PartitionData, ReadStateData};
use strom_kafka_codec::messages::{
    AlterMirrorRequest, AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DescribeConfigsRequest,
    DescribeMirrorsRequest, DescribeShareGroupOffsetsRequest, LeaveGroupRequest, ReadShareGroupStateRequest,
    ShareGroupHeartbeatRequest,
};
use strom_testkit::Cluster;
use tempfile::TempDir;

use super::{
    FAIL_OVER, FAILED, GROUP, MIRROR, PROMOTE, PROMOTED, TOPIC, add_third_partition, committed,
    forwarding_target, source, switch, target, wait_copied, wait_state,
};

const SHARE_GROUP: &str = "workers";
const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;
const RESET_CONFIG: &str = "share.auto.offset.reset";
/// Actions of AlterMirror.
const CREATE_STANDBY: i8 = 7;
const CLEAR_STANDBY: i8 = 9;
const NON_EMPTY_GROUP: i16 = 68;

async fn connect(cluster: &Cluster) -> RawClient {
    RawClient::connect(&cluster.bootstrap()).await
}

async fn alter(cluster: &Cluster, action: i8) {
    let all = || Vec::from_iter((action == CREATE_STANDBY).then(|| ".*".into()));
    let request = AlterMirrorRequest {
        mirror: MIRROR.into(),
        action,
        topics: all(),
        groups: all(),
        timeout_ms: 10_000,
        ..Default::default()
    };
    assert_eq!(connect(cluster).await.call(0, &request).await.error_code, NONE);
}

async fn create_share_group(raw: &mut RawClient, start_offset: i64) {
    wait_coordinator(raw, SHARE_GROUP).await;
    let altered = alter_config(raw, (GROUP_RESOURCE, SHARE_GROUP), RESET_CONFIG, "earliest").await;
    assert_eq!(altered, NONE);
    let request = AlterShareGroupOffsetsRequest {
        group_id: SHARE_GROUP.into(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions: vec![AlterShareGroupOffsetsRequestPartition {
                partition_index: 0,
                start_offset,
            }],
        }],
    };
    assert_eq!(raw.call(0, &request).await.error_code, NONE);
}

async fn join_share_group(cluster: &Cluster) -> i16 {
    let request = ShareGroupHeartbeatRequest {
        group_id: SHARE_GROUP.into(),
        member_id: "member".into(),
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        ..Default::default()
    };
    connect(cluster).await.call(1, &request).await.error_code
}

async fn start_offset(raw: &mut RawClient) -> i64 {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: SHARE_GROUP.into(),
            topics: None,
        }],
    };
    let topic = raw.call(0, &request).await.groups.remove(0).topics.remove(0);
    let request = ReadShareGroupStateRequest {
        group_id: SHARE_GROUP.into(),
        topics: vec![ReadStateData {
            topic_id: topic.topic_id,
            partitions: vec![PartitionData::default()],
        }],
    };
    let stored = raw.call(0, &request).await.results.remove(0).partitions.remove(0);
    assert_eq!(
        (stored.error_code, stored.start_offset),
        (NONE, topic.partitions[0].start_offset)
    );
    stored.start_offset
}

async fn reset_config(cluster: &Cluster) -> Option<String> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: SHARE_GROUP.into(),
            configuration_keys: Some(vec![RESET_CONFIG.into()]),
        }],
        ..Default::default()
    };
    let reply = connect(cluster).await.call(4, &request).await;
    reply.results[0].configs[0].value.as_deref().map(str::to_owned)
}

async fn waits_for(cluster: &Cluster, group: &str, reason: &str) -> bool {
    let reply = connect(cluster)
        .await
        .call(0, &DescribeMirrorsRequest::default())
        .await;
    let mut groups = reply.mirrors.iter().flat_map(|mirror| &mirror.mirror_groups);
    groups.any(|one| one.group_id.as_str() == group && one.waits_for.contains(reason))
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_wait_in_a_standby_and_then_move_and_go_back() {
    let folder = TempDir::new().unwrap();
    let source = source().await;
    let mut old = connect(&source).await;
    produce_values(&mut old, TOPIC, 0, &["a", "b", "c"]).await;
    create_share_group(&mut old, 2).await;
    wait_coordinator(&mut old, GROUP).await;
    let mut target = target(&source, &folder).await;
    target.allow_log("mirror");
    alter(&target, CREATE_STANDBY).await;
    wait_copied(&source, &target).await;
    let mut new = connect(&target).await;
    wait_coordinator(&mut new, SHARE_GROUP).await;
    until("the share group waits", || async {
        assert_eq!(join_share_group(&target).await, COORDINATOR_LOAD_IN_PROGRESS);
        waits_for(&target, SHARE_GROUP, "failover").await.then_some(())
    })
    .await;

    alter(&target, CLEAR_STANDBY).await;
    let mut member = Member::new(GROUP);
    assert_eq!(member.join(&mut new).await.error_code, NONE);
    until("the share group begins", || async {
        (join_share_group(&target).await == NONE).then_some(())
    })
    .await;
    assert_eq!(start_offset(&mut new).await, 2);
    until("the gateway has the config", || async {
        reset_config(&target).await.filter(|value| value == "earliest")
    })
    .await;

    let leave = LeaveGroupRequest {
        group_id: GROUP.into(),
        member_id: member.id.into(),
        ..Default::default()
    };
    assert_eq!(new.call(1, &leave).await.error_code, NONE);
    let mut back = Member::new(GROUP);
    assert_eq!(back.join(&mut old).await.error_code, NONE);
    assert_eq!(back.sync(&mut old, &[]).await.error_code, NONE);
    assert_eq!(back.commit(&mut old, TOPIC, 3, "").await, NONE);
    until("the offset follows the source again", || async {
        assert_eq!(back.heartbeat(&mut connect(&source).await).await, NONE);
        (committed(&target).await == 3).then_some(())
    })
    .await;
    let reset = Member::new(GROUP).commit(&mut new, TOPIC, 0, "").await;
    assert_eq!(reset, UNKNOWN_MEMBER_ID);
    let mut second = Member::new(GROUP);
    second.send_join(&mut new).await;
    assert_eq!(
        second.joined(&mut new).await.error_code,
        COORDINATOR_LOAD_IN_PROGRESS
    );
}

/// Commits at the end of the first partition, and waits until the target has that offset.
async fn read_all(source: &Cluster, target: &Cluster) {
    let mut old = connect(source).await;
    produce_values(&mut old, TOPIC, 0, &["a", "b"]).await;
    wait_coordinator(&mut old, GROUP).await;
    wait_coordinator(&mut connect(target).await, GROUP).await;
    assert_eq!(Member::new(GROUP).commit(&mut old, TOPIC, 2, "mark").await, NONE);
    until("the offset is copied", || async {
        (committed(target).await == 2).then_some(())
    })
    .await;
}

async fn assert_begins_at_the_end(target: &Cluster) {
    let joined = Member::new(GROUP).join(&mut connect(target).await).await;
    assert_eq!(joined.error_code, NONE);
    assert_eq!(committed(target).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_is_added_after_the_promotion_does_not_block_a_group() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    read_all(&source, &target).await;
    switch(&target, PROMOTE, PROMOTED).await;
    let mut old = connect(&source).await;
    add_third_partition(&mut old).await;
    assert_eq!(
        Member::new(GROUP).commit_of(&mut old, (TOPIC, 2), 0, "").await,
        NONE
    );
    assert_begins_at_the_end(&target).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_in_a_recreated_topic_are_not_copied() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    read_all(&source, &target).await;
    let mut old = connect(&source).await;
    assert_eq!(delete_topic(&mut old, TOPIC).await, NONE);
    create_topic(&mut old, TOPIC, 2, &[]).await;
    wait_state(&target, FAILED).await;
    assert_eq!(Member::new(GROUP).commit(&mut old, TOPIC, 0, "mark").await, NONE);
    let (mut new, mut member) = (connect(&target).await, Member::new(GROUP));
    member.send_join(&mut new).await;
    assert_eq!(
        member.joined(&mut new).await.error_code,
        COORDINATOR_LOAD_IN_PROGRESS
    );
    until("the group waits", || async {
        waits_for(&target, GROUP, "failed topic").await.then_some(())
    })
    .await;
    switch(&target, FAIL_OVER, PROMOTED).await;
    assert_begins_at_the_end(&target).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_removed_while_their_group_runs_at_the_source() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    read_all(&source, &target).await;
    let (mut old, mut new) = (connect(&source).await, connect(&target).await);
    let (mut moved, mut back) = (Member::new(GROUP), Member::new(GROUP));
    for (member, raw) in [(&mut moved, &mut new), (&mut back, &mut old)] {
        member.session_timeout_ms = 600_000;
        assert_eq!(member.join(raw).await.error_code, NONE);
        assert_eq!(member.sync(raw, &[]).await.error_code, NONE);
    }
    until("the member is removed", || async {
        (moved.heartbeat(&mut connect(&target).await).await == UNKNOWN_MEMBER_ID).then_some(())
    })
    .await;
    moved.send_join(&mut new).await;
    assert_eq!(
        moved.joined(&mut new).await.error_code,
        COORDINATOR_LOAD_IN_PROGRESS
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_waits_for_a_compacted_topic_in_which_it_has_no_offsets() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let mut old = connect(&source).await;
    let (key, value) = ("cleanup.policy", "compact");
    assert_eq!(
        alter_config(&mut old, (TOPIC_RESOURCE, TOPIC), key, value).await,
        NONE
    );
    wait_coordinator(&mut old, GROUP).await;
    let mut member = Member::new(GROUP);
    assert_eq!(member.join(&mut old).await.error_code, NONE);
    assert_eq!(member.sync(&mut old, &[]).await.error_code, NONE);
    let leave = LeaveGroupRequest {
        group_id: GROUP.into(),
        member_id: member.id.into(),
        ..Default::default()
    };
    assert_eq!(old.call(1, &leave).await.error_code, NONE);
    let target = forwarding_target(&source, &folder).await;
    assert_eq!(delete_topic(&mut old, TOPIC).await, NONE);
    create_topic(&mut old, TOPIC, 2, &[(key, value)]).await;
    wait_state(&target, FAILED).await;
    wait_coordinator(&mut connect(&target).await, GROUP).await;
    until("the group waits", || async {
        let (mut new, mut member) = (connect(&target).await, Member::new(GROUP));
        member.send_join(&mut new).await;
        assert_eq!(
            member.joined(&mut new).await.error_code,
            COORDINATOR_LOAD_IN_PROGRESS
        );
        waits_for(&target, GROUP, "its state").await.then_some(())
    })
    .await;
    switch(&target, FAIL_OVER, PROMOTED).await;
    let joined = Member::new(GROUP).join(&mut connect(&target).await).await;
    assert_eq!(joined.error_code, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_holds_when_the_group_moves() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    read_all(&source, &target).await;
    let mut new = connect(&target).await;
    assert_eq!(Member::new(GROUP).commit(&mut new, TOPIC, 1, "").await, NONE);
    assert_eq!(Member::new(GROUP).join(&mut new).await.error_code, NONE);
    assert_eq!(committed(&target).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_deleted_at_the_source_first() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    read_all(&source, &target).await;
    let request = DeleteGroupsRequest {
        groups_names: vec![GROUP.into()],
    };
    for (cluster, code) in [(&target, NON_EMPTY_GROUP), (&source, NONE), (&target, NONE)] {
        let reply = connect(cluster).await.call(2, &request).await;
        assert_eq!(reply.results[0].error_code, code);
    }
    assert_eq!(committed(&target).await, -1);
}
