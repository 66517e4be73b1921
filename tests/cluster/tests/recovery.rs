//! Clusters whose controllers have lost their disks are recovered through `strom.v1.Recovery`.

use std::ops::Range;

use rdkafka::producer::FutureRecord;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::wait_in_sync;
use strom_cluster::requests::{METADATA, create_topic, describe_topic};
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_grpc_client::Peers;
use strom_kafka_codec::messages::MetadataRequest;
use strom_node::recovery_client;
use strom_proto::v1;
use strom_testkit::{Cluster, Member, Wiring};
use strom_types::{BrokerId, ErrorCode, Identity};
use tonic::{Code, Status};

use crate::command_line::{strom, succeeds};

const CLUSTER_ID: &str = "c3Ryb20tdGVzdC1jbHVzdA";
const TOPIC: &str = "orders";
const BROKERS: u16 = 2;

async fn start() -> Cluster {
    Cluster::builder()
        .wiring(Wiring::Grpc)
        .controllers(3)
        .brokers(BROKERS)
        .setting("strom.cluster.id", CLUSTER_ID)
        .setting("default.replication.factor", "2")
        .setting("min.insync.replicas", "2")
        .setting("auto.create.topics.enable", "false")
        // Every role warns of such a disaster. `assert_recovered` still looks for panics.
        .allow_log("")
        .start()
        .await
}

async fn send(cluster: &Cluster, value: &str) {
    let settings = [("message.timeout.ms", "60000")];
    let producer = librdkafka::producer_with(&cluster.bootstrap(), &settings);
    let sent = producer
        .send(FutureRecord::to(TOPIC).key("k").payload(value), PATIENCE)
        .await;
    assert!(sent.is_ok(), "{sent:?}; logs: {:#?}", cluster.logs());
}

async fn fill(cluster: &Cluster) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, TOPIC, 1, &[("retention.ms", "987654321")]).await;
    wait_in_sync(cluster, TOPIC, BROKERS.into()).await;
    send(cluster, "before").await;
}

async fn kill_controllers(cluster: &mut Cluster, controllers: Range<u16>) {
    for n in controllers {
        cluster.kill(Member::Controller(n)).await;
    }
}

async fn start_empty_controllers(cluster: &mut Cluster) {
    for controller in (0..3).map(Member::Controller) {
        cluster.wipe(controller);
        cluster.restart(controller).await;
    }
}

async fn call(
    cluster: &Cluster,
    peers: &Peers,
    confirmed: Option<v1::RecoveryPlan>,
) -> Result<Option<v1::RecoveryPlan>, Status> {
    let mut client = recovery_client(peers, &cluster.internal_address(Member::Controller(0)))?;
    let request = v1::RecoverRequest {
        confirmed,
        ..Default::default()
    };
    Ok(client.recover(request).await?.into_inner().plan)
}

/// Waits for a plan with so many controllers, and confirms it.
async fn confirm_plan(cluster: &Cluster, controllers: usize) -> v1::RecoveryPlan {
    let peers = Peers::new();
    let proposed = until("a plan with all running nodes", || async {
        let plan = call(cluster, &peers, None).await.ok().flatten();
        plan.filter(|plan| plan.controllers.len() == controllers)
    })
    .await;
    call(cluster, &peers, Some(proposed)).await.unwrap().unwrap()
}

/// The same if no broker is lost.
async fn recover(cluster: &Cluster, controllers: usize) -> v1::RecoveryPlan {
    let plan = confirm_plan(cluster, controllers).await;
    assert!(
        plan.risks.is_empty() && plan.lost_brokers.is_empty() && !plan.lacks_metadata,
        "{plan:?}"
    );
    plan
}

async fn wait_for_quorum(cluster: &Cluster, voters: usize) {
    until("the controllers have joined the new quorum", || async {
        let (_, text) = strom(cluster, "quorum status -q -o json").await;
        let status: serde_json::Value = text.parse().ok()?;
        let members = status["replicas"].as_array()?.iter();
        (members.filter(|member| member["role"] != "observer").count() == voters).then_some(())
    })
    .await;
}

async fn assert_recovered(cluster: &Cluster, voters: usize) {
    wait_for_quorum(cluster, voters).await;
    cluster.wait_ready().await;
    send(cluster, "after").await;
    let records = librdkafka::read_partition(&cluster.bootstrap(), TOPIC, 0);
    let records = Vec::from_iter(
        records
            .iter()
            .map(|record| (record.offset, record.value.as_str())),
    );
    assert_eq!(records, [(0, "before"), (1, "after")]);
    let topic = succeeds(cluster, &format!("topic describe {TOPIC} -o json")).await;
    assert!(topic.contains("987654321"), "{topic}");
    assert_eq!(call(cluster, &Peers::new(), None).await.unwrap(), None);
    let logs = cluster.logs();
    assert!(logs.iter().all(|line| line.level != "PANIC"), "{logs:#?}");
}

#[tokio::test]
async fn empty_controllers_get_the_metadata_of_running_brokers() {
    let mut cluster = start().await;
    fill(&cluster).await;
    kill_controllers(&mut cluster, 0..3).await;
    start_empty_controllers(&mut cluster).await;
    recover(&cluster, 3).await;
    assert_recovered(&cluster, 3).await;
}

#[tokio::test]
async fn empty_controllers_get_the_metadata_of_restarted_brokers() {
    let mut cluster = start().await;
    fill(&cluster).await;
    kill_controllers(&mut cluster, 0..3).await;
    for id in 0..BROKERS {
        cluster.kill_broker(id).await;
        cluster.restart_broker(id).await;
    }
    start_empty_controllers(&mut cluster).await;
    recover(&cluster, 3).await;
    assert_recovered(&cluster, 3).await;
}

#[tokio::test]
async fn an_empty_broker_that_reaches_empty_controllers_first_misleads_no_client() {
    let mut cluster = start().await;
    fill(&cluster).await;
    cluster.kill_all().await;
    cluster.wipe(Member::Broker(1));
    start_empty_controllers(&mut cluster).await;
    cluster.restart_broker(1).await;
    cluster.restart(Member::Gateway(0)).await;
    until("the empty cluster serves", || async {
        let members = [Member::Broker(1), Member::Gateway(0)];
        members
            .iter()
            .all(|member| cluster.unready(*member).is_empty())
            .then_some(())
    })
    .await;
    cluster.restart_broker(0).await;
    until("the gateway no longer denies that the topic exists", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let code = describe_topic(&mut raw, TOPIC, false).await.error_code;
        (Some(code) == ErrorCode::LeaderNotAvailable.kafka_code()).then_some(())
    })
    .await;
    assert_eq!(confirm_plan(&cluster, 3).await.lost_brokers, [1]);
    until("the empty broker ends in order to start again", || async {
        let logs = format!("{:?}", cluster.logs());
        logs.contains("so its process starts again").then_some(())
    })
    .await;
    cluster.kill_broker(1).await;
    cluster.restart_broker(1).await;
    cluster.wait_ready().await;
    // No broker has answered for a while, so the gateway may still step aside.
    until("the gateway serves, and the replicas are in sync", || async {
        let mut raw = RawClient::try_connect(&cluster.bootstrap()).await.ok()?;
        let all = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let topics = raw.try_call(METADATA, &all).await?.topics;
        let topic = topics.iter().find(|topic| topic.name.as_deref() == Some(TOPIC))?;
        let first = topic.partitions.first()?;
        (first.leader_id >= 0 && first.isr_nodes.len() == usize::from(BROKERS)).then_some(())
    })
    .await;
    assert_recovered(&cluster, 3).await;
}

#[tokio::test]
async fn a_topic_that_the_surviving_controller_lacks_is_kept() {
    let mut cluster = start().await;
    cluster.stop(Member::Controller(0)).await;
    fill(&cluster).await;
    kill_controllers(&mut cluster, 1..3).await;
    cluster.restart(Member::Controller(0)).await;
    let plan = recover(&cluster, 1).await;
    assert!(plan.source.starts_with("broker"), "{plan:?}");
    assert_recovered(&cluster, 1).await;
}

#[tokio::test]
async fn a_majority_of_the_old_quorum_returns_and_joins_the_new_one() {
    let mut cluster = start().await;
    fill(&cluster).await;
    kill_controllers(&mut cluster, 1..3).await;
    recover(&cluster, 1).await;
    cluster.set("controller.quorum.auto.join.enable", "true");
    cluster.restart_all().await;
    assert_recovered(&cluster, 3).await;
}

#[tokio::test]
async fn an_interrupted_recovery_can_be_run_again() {
    let mut cluster = start().await;
    fill(&cluster).await;
    kill_controllers(&mut cluster, 1..3).await;
    let promise = v1::PromiseRequest {
        cluster_id: CLUSTER_ID.to_owned(),
        timeline: 1,
        endpoint: cluster.internal_address(Member::Controller(0)),
    };
    let peers = Peers::new();
    let mut broker = recovery_client(&peers, &cluster.internal_address(Member::Broker(0))).unwrap();
    broker.promise(promise).await.unwrap();
    cluster.kill_broker(0).await;
    cluster.restart_broker(0).await;
    recover(&cluster, 1).await;
    let mut controller = recovery_client(&peers, &cluster.internal_address(Member::Controller(0))).unwrap();
    let survey = v1::SurveyRequest {
        cluster_id: CLUSTER_ID.to_owned(),
        with_logs: false,
    };
    let reply = controller.survey(survey).await.unwrap().into_inner();
    assert_eq!(
        reply.controller.unwrap().timeline,
        2,
        "a promised timeline is not used again"
    );
    assert_recovered(&cluster, 1).await;
}

#[tokio::test]
async fn only_the_certificate_of_a_controller_may_recover() {
    let cluster = Cluster::builder()
        .wiring(Wiring::Mtls)
        .allow_log("refused a caller of internal services")
        .start()
        .await;
    for (identity, expected) in [
        (Identity::Gateway, Err(Code::PermissionDenied)),
        (Identity::Broker(BrokerId(0)), Err(Code::PermissionDenied)),
        (Identity::Controller, Ok(None)),
    ] {
        let tls = cluster.authority().issue("operator", &[identity]).tls();
        let outcome = call(&cluster, &Peers::secured(Some(tls)), None).await;
        assert_eq!(outcome.map_err(|status| status.code()), expected);
    }
}
