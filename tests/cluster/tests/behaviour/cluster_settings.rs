//! An edit of the files applies when all nodes that vote on it have restarted. Until then, the health report names them.

use prost::Message;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{BROKER_RESOURCE, TOPIC_RESOURCE, create_topic};
use strom_cluster::until;
use strom_kafka_codec::messages::describe_configs_request::DescribeConfigsResource;
use strom_kafka_codec::messages::{DescribeConfigsRequest, DescribeHealthRequest};
use strom_proto::v1::{HealthReport, SettingDispute};
use strom_testkit::{Cluster, Member, Wiring};

async fn disputes(cluster: &Cluster) -> Option<Vec<SettingDispute>> {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let reply = raw.call(0, &DescribeHealthRequest::default()).await;
    Some(
        HealthReport::decode(reply.report)
            .unwrap()
            .nodes?
            .setting_disputes,
    )
}

async fn described(cluster: &Cluster, key: &'static str) -> String {
    described_for(cluster, TOPIC_RESOURCE, "orders", key).await
}

async fn described_for(
    cluster: &Cluster,
    resource_type: i8,
    name: &'static str,
    key: &'static str,
) -> String {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type,
            resource_name: name.into(),
            configuration_keys: Some(vec![key.into()]),
        }],
        ..Default::default()
    };
    let reply = RawClient::connect(&cluster.bootstrap())
        .await
        .call(4, &request)
        .await;
    reply.results[0].configs[0].value.as_deref().unwrap().to_owned()
}

/// Sets a broker key, and restarts these members, but not the gateway. `key` is the topic's name for it.
async fn roll(cluster: &mut Cluster, members: &[Member], [edited, key]: [&'static str; 2], value: &str) {
    let before = described(cluster, key).await;
    cluster.set(edited, value);
    for (index, member) in members.iter().enumerate() {
        if index > 0 {
            let is_disputed = || async { disputes(cluster).await?.pop() };
            let dispute = until("the report names the setting", is_disputed).await;
            assert_eq!((dispute.name.as_str(), &dispute.in_force), (edited, &before));
            assert_eq!(described(cluster, key).await, before);
        }
        cluster.stop(*member).await;
        cluster.restart(*member).await;
        cluster.wait_ready().await;
    }
    until("the edit is in force", || async {
        (described(cluster, key).await == value && disputes(cluster).await?.is_empty()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_edit_applies_when_the_rolling_restart_ends() {
    let builder = Cluster::builder().wiring(Wiring::Grpc);
    let mut cluster = builder.controllers(3).brokers(2).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    let brokers = [0, 1].map(Member::Broker);
    roll(
        &mut cluster,
        &brokers,
        ["log.retention.ms", "retention.ms"],
        "60000",
    )
    .await;
    let controllers = [0, 1, 2].map(Member::Controller);
    roll(
        &mut cluster,
        &controllers,
        ["unclean.leader.election.enable"; 2],
        "true",
    )
    .await;
}

#[tokio::test]
async fn a_broker_is_described_with_the_values_that_the_controller_applies() {
    let builder = Cluster::builder().wiring(Wiring::Grpc);
    let mut cluster = builder.controllers(1).brokers(2).start().await;
    let key = "default.replication.factor";
    cluster.set(key, "7");
    cluster.stop(Member::Controller(0)).await;
    cluster.restart(Member::Controller(0)).await;
    cluster.wait_ready().await;
    until("the controller's value is reported", || async {
        (described_for(&cluster, BROKER_RESOURCE, "1", key).await == "7").then_some(())
    })
    .await;
}
