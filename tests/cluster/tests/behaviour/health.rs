//! DescribeHealth: what nodes report, and that clients see only the nodes, groups and topics that their ACLs allow.

use prost::Message;
use strom_cluster::codes::NONE;
use strom_cluster::group::{self, wait_coordinator};
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{create_topic, delete_records, describe_topic, fill, produce, produce_values};
use strom_cluster::until;
use strom_kafka_codec::messages::create_acls_request::AclCreation;
use strom_kafka_codec::messages::{CreateAclsRequest, DescribeHealthRequest};
use strom_proto::v1::client_problem::Kind;
use strom_proto::v1::{HealthReport, cluster_event, node_problem};
use strom_records::{BatchBuilder, Codec, Compression, MAX_DECOMPRESSED_BYTES};
use strom_testkit::{Cluster, ClusterBuilder, Member, Wiring};

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;

pub(super) async fn report(cluster: &Cluster) -> HealthReport {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let reply = raw.call(0, &DescribeHealthRequest::default()).await;
    HealthReport::decode(reply.report).unwrap()
}

/// Each group with each of its topics.
fn pairs(report: &HealthReport) -> Vec<(&str, &str)> {
    let pairs = report.groups.iter().flat_map(|group| {
        let topics = group.partitions.iter();
        topics.map(|partition| (group.group_id.as_str(), partition.topic.as_str()))
    });
    let mut pairs = Vec::from_iter(pairs);
    pairs.sort_unstable();
    pairs
}

fn names_in_problems(report: &HealthReport) -> Vec<&str> {
    let nodes = report.nodes.iter().flat_map(|reply| &reply.nodes);
    let problems = nodes
        .flat_map(|node| &node.status)
        .chain(report.gateway.iter().flat_map(|own| &own.status))
        .flat_map(|status| &status.client_problems);
    // The setup also causes transient errors.
    let unknown = problems.filter(|problem| problem.kind() == Kind::UnknownTopic);
    unknown.map(|problem| problem.resource.as_str()).collect()
}

/// The topics whose creation the report shows.
fn created_topics(report: &HealthReport) -> Vec<&str> {
    let events = report.nodes.iter().flat_map(|reply| &reply.events);
    let created = events.filter(|event| event.kind() == cluster_event::Kind::Topic);
    created.map(|event| event.topic.as_str()).collect()
}

fn with_authorizer() -> ClusterBuilder {
    Cluster::builder()
        .setting(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .setting("allow.everyone.if.no.acl.found", "true")
        .allow_log("the cluster has no ACLs")
}

/// Reserves a resource for another user.
async fn reserve(raw: &mut RawClient, resource_type: i8, name: &'static str) {
    let creations = vec![AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type: 3,
        principal: "User:owner".into(),
        host: "*".into(),
        operation: 2,
        permission_type: 3,
    }];
    let created = raw.call(2, &CreateAclsRequest { creations }).await;
    assert_eq!(created.results[0].error_code, NONE);
}

#[tokio::test]
async fn the_report_leaves_out_what_the_client_may_not_describe() {
    let cluster = with_authorizer().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    for topic in ["orders", "salaries"] {
        create_topic(&mut raw, topic, 1, &[]).await;
        produce_values(&mut raw, topic, 0, &["a", "b", "c", "d"]).await;
        for name in ["payroll", "shop"] {
            wait_coordinator(&mut raw, name).await;
            let reader = group::Member::new(name);
            assert_eq!(reader.commit_of(&mut raw, (topic, 0), 1, "").await, NONE);
        }
    }
    until("the report has everything", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        describe_topic(&mut raw, "merger", false).await;
        let all = report(&cluster).await;
        (names_in_problems(&all) == ["merger"] && pairs(&all).len() == 4).then_some(())
    })
    .await;

    reserve(&mut raw, TOPIC, "merger").await;
    let partial = report(&cluster).await;
    assert!(partial.nodes.is_some() && names_in_problems(&partial).is_empty());

    assert_eq!(created_topics(&partial), ["orders", "salaries"]);

    reserve(&mut raw, TOPIC, "salaries").await;
    assert_eq!(created_topics(&report(&cluster).await), ["orders"]);
    reserve(&mut raw, GROUP, "payroll").await;
    reserve(&mut raw, CLUSTER, "kafka-cluster").await;
    let visible = until("the nodes are hidden", || async {
        Some(report(&cluster).await).filter(|report| report.nodes.is_none())
    })
    .await;
    assert_eq!(visible.groups.len(), 1);
    assert_eq!(pairs(&visible), [("shop", "orders")]);
    assert_eq!(visible.gateway, None);
}

#[tokio::test]
async fn without_a_controller_the_gateway_reports_its_own_clients() {
    let builder = with_authorizer().wiring(Wiring::Grpc);
    // The gateway would step aside if the broker's session ended.
    let mut cluster = builder
        .setting("strom.broker.session.timeout.ms", "600000")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    reserve(&mut raw, TOPIC, "merger").await;
    assert_eq!(report(&cluster).await.gateway, None);
    cluster.kill(Member::Controller(0)).await;
    let own = until("the gateway has missed the quorum", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        for topic in ["merger", "orders"] {
            describe_topic(&mut raw, topic, false).await;
        }
        let own = report(&cluster).await;
        own.gateway.as_ref()?.without_quorum_ms?;
        (!names_in_problems(&own).is_empty()).then_some(own)
    })
    .await;
    assert_eq!(names_in_problems(&own), ["orders"]);
    assert!(!format!("{own:?}").contains("merger"), "{own:?}");
}

#[tokio::test]
async fn the_report_names_the_listener_of_the_client_and_of_each_address() {
    let cluster = Cluster::builder().start().await;
    until(
        "a gateway has reported an address for the client's listener",
        || async {
            let report = report(&cluster).await;
            let mut statuses = report.nodes?.nodes.into_iter().filter_map(|node| node.status);
            statuses.find(|status| {
                status.listeners.contains(&report.listener)
                    && status.listeners.len() == status.addresses.len()
            })
        },
    )
    .await;
}

#[tokio::test]
async fn a_batch_that_is_too_large_for_compaction_is_reported_until_it_is_deleted() {
    let cluster = Cluster::builder()
        .setting("log.cleaner.backoff.ms", "50")
        .setting("strom.log.wal.bytes", "0")
        .allow_log("cannot compact a batch");
    let cluster = cluster.start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let configs = [
        ("cleanup.policy", "compact,delete"),
        ("max.message.bytes", "60000000"),
        ("segment.bytes", "1048576"),
    ];
    create_topic(&mut raw, "images", 1, &configs).await;
    let compressed = BatchBuilder::new().compression(Compression::of(Codec::Zstd));
    let large = fill(compressed, &[&" ".repeat(MAX_DECOMPRESSED_BYTES)]);
    assert_eq!(produce(&mut raw, "images", 0, large).await.error_code, NONE);
    // Compaction leaves out the newest segment.
    for _ in 0..3 {
        produce_values(&mut raw, "images", 0, &[&" ".repeat(600_000)]).await;
    }
    let reported = || async {
        let nodes = report(&cluster).await.nodes?.nodes.into_iter();
        let problems = nodes
            .flat_map(|node| node.status)
            .flat_map(|status| status.problems);
        let problems = problems.filter(|problem| problem.kind() == node_problem::Kind::UncompactableBatch);
        Some(Vec::from_iter(problems.map(|problem| problem.detail)))
    };
    until("the broker reports the batch", || async {
        reported()
            .await
            .filter(|details| details == &["images-0 has such a batch at offset 0"])
    })
    .await;
    assert_eq!(delete_records(&mut raw, "images", 0, 1).await, (1, NONE));
    until("the report ends", || async {
        reported().await.filter(Vec::is_empty)
    })
    .await;
}
