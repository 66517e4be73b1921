//! The balancer under load: a lost broker, a new broker, and the rate of reassignments.

use std::time::Duration;

use strom_cluster::codes::*;
use strom_cluster::load::Load;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::{broker, reassign, reassigning};
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_kafka_codec::messages::{
    AlterMovesRequest, DescribeBalancerRequest, DescribeBalancerResponse, DescribeMovesRequest,
};
use strom_testkit::{Cluster, ClusterBuilder, Member, Wiring};
use tokio::time::{sleep, timeout};

const PARTITIONS: i32 = 12;
const RECORD_BYTES: usize = 60_000;
const MODE: &str = "strom.balancer.mode";
const RATE: &str = "strom.reassignment.rate";

fn four_brokers() -> ClusterBuilder {
    Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(4)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        .setting("strom.internal.balancer.interval.ms", "200")
        // The brokers share the disk of the test.
        .setting("strom.balancer.disk.percent", "100")
        .allow_log("moved a stray log aside")
}

async fn configure(cluster: &Cluster, key: &str, value: &str) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(
        alter_config(&mut raw, (BROKER_RESOURCE, ""), key, value).await,
        NONE
    );
}

async fn status(cluster: &Cluster) -> DescribeBalancerResponse {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    raw.call(0, &DescribeBalancerRequest::default()).await
}

/// Waits until all replicas are in sync, and each broker has this many.
async fn wait_for_replicas(cluster: &Cluster, counts: [usize; 4]) {
    until("the replicas have moved", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let partitions = describe_topic(&mut raw, "t", false).await.partitions;
        let on = |id| {
            partitions
                .iter()
                .filter(|one| one.replica_nodes.contains(&id))
                .count()
        };
        let is_whole = partitions.iter().all(|one| one.isr_nodes.len() == 3);
        (is_whole && [0, 1, 2, 3].map(on) == counts).then_some(())
    })
    .await;
}

async fn check(cluster: &Cluster, load: Load, partitions: i32) {
    load.wait_for(200).await;
    let history = load.stop().await;
    assert!(history.failed.is_empty(), "{:?}", history.failed);
    for partition in 0..partitions {
        history.check(
            partition,
            &librdkafka::read_partition(&cluster.bootstrap(), "t", partition),
        );
    }
}

#[tokio::test]
async fn a_lost_broker_is_replaced_and_gets_replicas_when_it_returns() {
    let mut cluster = four_brokers().setting(MODE, "full").start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", PARTITIONS, &[]).await;
    let load = Load::start(&cluster.bootstrap(), "t", PARTITIONS, 100);
    load.wait_for(200).await;
    cluster.kill(broker(3)).await;
    let obstacle = until("the balancer waits for the broker", || async {
        status(&cluster)
            .await
            .obstacles
            .into_iter()
            .find(|one| one.reason == "broker_down")
    })
    .await;
    assert_eq!(obstacle.message, "broker 3 is down, and counts as lost in 15 min");
    let labels = [("reason", "broker_down"), ("broker", "3")];
    assert_eq!(
        cluster.metric(Member::Controller(0), "strom_balancer_obstacle", &labels),
        1.0
    );
    configure(&cluster, "strom.balancer.broker.timeout.ms", "1000").await;
    wait_for_replicas(&cluster, [12, 12, 12, 0]).await;
    cluster.restart(broker(3)).await;
    wait_for_replicas(&cluster, [9; 4]).await;
    check(&cluster, load, PARTITIONS).await;
}

#[tokio::test]
async fn a_new_broker_gets_replicas_once_the_balancer_is_on() {
    let mut cluster = four_brokers().late_brokers(1).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", PARTITIONS, &[]).await;
    let load = Load::start(&cluster.bootstrap(), "t", PARTITIONS, 100);
    cluster.restart(broker(3)).await;
    cluster.wait_ready().await;
    assert_eq!(status(&cluster).await.mode, "off");
    let for_one_broker = alter_config(&mut raw, (BROKER_RESOURCE, "1"), MODE, "full").await;
    assert_ne!(for_one_broker, NONE);
    configure(&cluster, MODE, "full").await;
    wait_for_replicas(&cluster, [9; 4]).await;
    check(&cluster, load, PARTITIONS).await;
}

#[tokio::test]
async fn the_controller_drains_a_broker_without_waiting_for_the_balancer() {
    let cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(4)
        .setting("default.replication.factor", "3")
        .setting("strom.internal.balancer.interval.ms", "3600000")
        .setting("strom.balancer.disk.percent", "100")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", PARTITIONS, &[]).await;
    let drain = AlterMovesRequest {
        brokers: vec![0],
        bytes_per_second: 1 << 20,
        ..Default::default()
    };
    assert_eq!(raw.call(0, &drain).await.error_code, NONE);
    wait_for_replicas(&cluster, [0, 12, 12, 12]).await;
    until("the drain and its throttle have ended", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let moves = raw.call(0, &DescribeMovesRequest::default()).await;
        (moves.error_code == NONE && moves.draining.is_empty() && moves.bytes_per_second == 0).then_some(())
    })
    .await;
}

/// Returns a cluster with a large partition, its replicas, and the broker without one.
async fn with_a_large_partition(builder: ClusterBuilder) -> (Cluster, Vec<i32>, i32) {
    let cluster = builder.setting(MODE, "repair").start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", 1, &[]).await;
    // More data than can be copied before the limit takes effect.
    for n in 0..170 {
        produce_values(&mut raw, "t", 0, &[&format!("{n:0RECORD_BYTES$}")]).await;
    }
    let replicas = describe_topic(&mut raw, "t", false)
        .await
        .partitions
        .remove(0)
        .replica_nodes;
    let other = (0..4).find(|id| !replicas.contains(id)).unwrap();
    (cluster, replicas, other)
}

#[tokio::test]
async fn the_rate_limits_a_reassignment_until_the_partition_is_below_its_minimum() {
    let (mut cluster, replicas, other) = with_a_large_partition(four_brokers().setting(RATE, "1")).await;
    let load = Load::start(&cluster.bootstrap(), "t", 1, 1000);
    assert_eq!(
        reassign(&cluster, "t", 0, Some(&[replicas[0], replicas[1], other])).await,
        NONE
    );
    until("the balancer knows that the copy will take days", || async {
        (status(&cluster).await.time_left_ms > 86_400_000).then_some(())
    })
    .await;
    load.wait_for(1000).await;
    assert_eq!(reassigning(&cluster).await, [0]);
    cluster.kill(broker(replicas[1])).await;
    cluster.kill(broker(replicas[2])).await;
    until("the copy is complete", || async {
        reassigning(&cluster).await.is_empty().then_some(())
    })
    .await;
    check(&cluster, load, 1).await;
}

#[tokio::test]
async fn a_partition_moves_although_it_is_busier_than_the_rate() {
    let (cluster, replicas, other) = with_a_large_partition(four_brokers().setting(RATE, "2000000")).await;
    assert_eq!(
        reassign(&cluster, "t", 0, Some(&[replicas[0], replicas[1], other])).await,
        NONE
    );
    // The lag is counted in records. Larger ones than those of the backlog would multiply the time that the copy takes.
    let value = "x".repeat(RECORD_BYTES);
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    // The pauses of `until` would keep the writes below the rate.
    let write_while_moving = async {
        while !reassigning(&cluster).await.is_empty() {
            produce(&mut raw, "t", 0, batch(&[value.as_str(); 5])).await;
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, write_while_moving)
        .await
        .expect("the copy ends");
}
