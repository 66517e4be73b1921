//! What coordinators remember about the progress of groups, and what `strom group describe` makes of it.

use bytes::Bytes;
use prost::Message;
use rdkafka::producer::{FutureRecord, Producer};
use strom_cluster::codes::NONE;
use strom_cluster::group::{Member, wait_coordinator};
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{create_topic, delete_records, produce_values};
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_kafka_codec::messages::leave_group_request::MemberIdentity;
use strom_kafka_codec::messages::{DescribeHealthRequest, LeaveGroupRequest};
use strom_proto::v1::cluster_event::Kind;
use strom_proto::v1::{ClusterEvent, GroupProgress, HealthReport};
use strom_testkit::Cluster;

use crate::command_line::succeeds;

const SUBSCRIPTION: &[u8] = b"\0\0\0\0\0\x01\0\x06orders\xff\xff\xff\xff";
const FIRST_PARTITION: &[u8] = b"\0\0\0\0\0\x01\0\x06orders\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";

async fn wait_for(cluster: &Cluster, what: &str, is_met: impl Fn(&GroupProgress) -> bool) -> GroupProgress {
    until(what, || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let reply = raw.call(0, &DescribeHealthRequest::default()).await;
        let mut groups = HealthReport::decode(reply.report).unwrap().groups;
        groups.pop().filter(&is_met)
    })
    .await
}

async fn skip_event(cluster: &Cluster) -> ClusterEvent {
    until("the controller knows the skip", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let reply = raw.call(0, &DescribeHealthRequest::default()).await;
        let events = HealthReport::decode(reply.report).unwrap().nodes?.events;
        events
            .into_iter()
            .find(|event| event.kind() == Kind::SkippedRecords)
    })
    .await
}

/// The only member of `shop` subscribes to `orders`, and takes only its first partition.
async fn join(raw: &mut RawClient) -> Member {
    let mut member = Member::new("shop");
    let mut request = member.join_request();
    request.session_timeout_ms = 60_000;
    request.protocols[0].metadata = Bytes::from_static(SUBSCRIPTION);
    request.member_id = raw.call(7, &request).await.member_id;
    let joined = raw.call(7, &request).await;
    (member.id, member.generation) = (joined.member_id.to_string(), joined.generation_id);
    assert_eq!(
        member
            .sync(raw, &[(member.id.as_str(), FIRST_PARTITION)])
            .await
            .error_code,
        NONE
    );
    member
}

#[tokio::test]
async fn a_coordinator_reports_ended_runs_unassigned_partitions_and_skipped_records() {
    let mut cluster = Cluster::builder().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 2, &[]).await;
    for partition in 0..2 {
        produce_values(&mut raw, "orders", partition, &["a", "b", "c", "d", "e"]).await;
    }
    wait_coordinator(&mut raw, "shop").await;
    let member = join(&mut raw).await;
    assert_eq!(member.commit(&mut raw, "orders", 1, "").await, NONE);
    wait_for(&cluster, "only the second partition is unassigned", |group| {
        let partitions = group.partitions.iter();
        partitions
            .map(|one| one.unassigned_ms.is_some())
            .eq([false, true])
    })
    .await;

    let leave = LeaveGroupRequest {
        group_id: "shop".into(),
        members: vec![MemberIdentity {
            member_id: member.id.into(),
            reason: Some("cannot parse".into()),
            ..Default::default()
        }],
        ..Default::default()
    };
    assert_eq!(raw.call(5, &leave).await.error_code, NONE);
    assert_eq!(delete_records(&mut raw, "orders", 0, 4).await, (4, NONE));
    let group = wait_for(&cluster, "the records have expired", |group| {
        group.partitions.iter().any(|one| one.expired_ms.is_some())
    })
    .await;
    let runs = group
        .partitions
        .iter()
        .map(|one| one.ended_runs.map(|runs| runs.count));
    assert_eq!(Vec::from_iter(runs), [Some(1), None]);
    assert_eq!(group.departures[0].reason, "cannot parse");

    let member = join(&mut raw).await;
    assert_eq!(member.commit(&mut raw, "orders", 5, "").await, NONE);
    let group = wait_for(&cluster, "the skip is reported", |group| !group.skips.is_empty()).await;
    assert_eq!((group.skips[0].partition, group.skips[0].records), (0, 3));

    skip_event(&cluster).await;
    // The controller commits its changes in order.
    create_topic(&mut raw, "later", 1, &[]).await;
    cluster.stop_all().await;
    cluster.restart_all().await;
    let event = skip_event(&cluster).await;
    assert_eq!((event.group.as_str(), event.partitions[&0]), ("shop", 3));
    wait_for(
        &cluster,
        "the last commit is older than the coordinator",
        |group| group.last_commit_ms_ago > Some(group.observed_ms),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_describe_names_a_transaction_as_soon_as_the_group_waits_for_it() {
    let cluster = Cluster::builder().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    produce_values(&mut raw, "orders", 0, &["a", "b", "c"]).await;
    let producer = librdkafka::producer_with(&cluster.bootstrap(), &[("transactional.id", "refunds")]);
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    let record = FutureRecord::<str, str>::to("orders").payload("d");
    producer.send(record, PATIENCE).await.unwrap();
    for (group, offset, waits) in [("early", 0, false), ("waiting", 3, true)] {
        wait_coordinator(&mut raw, group).await;
        assert_eq!(
            Member::new(group).commit(&mut raw, "orders", offset, "").await,
            NONE
        );
        let text = succeeds(&cluster, &format!("group describe {group} -o json")).await;
        assert_eq!(
            text.contains("The transaction refunds is still open"),
            waits,
            "{text}"
        );
    }
}
