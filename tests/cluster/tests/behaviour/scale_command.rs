//! `strom cluster scale`: a completed removal of nodes, and one that is cancelled half-way.

use std::collections::BTreeSet;

use strom_cli::ExitCode;
use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_testkit::{Cluster, Member, Wiring};

use crate::command_line::{strom, succeeds};

/// The resource type for brokers in the protocol.
const BROKER: i8 = 4;
const CORDONED: &str = "cordoned.log.dirs";

/// Returns the ids of the voters.
async fn voters(cluster: &Cluster) -> BTreeSet<i64> {
    let status = succeeds(cluster, "quorum status -o json --quiet").await;
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let replicas = status["replicas"].as_array().unwrap().iter();
    let voting = replicas.filter(|replica| replica["role"] != "observer");
    voting.map(|replica| replica["id"].as_i64().unwrap()).collect()
}

/// Returns the brokers that have replicas of the topic.
async fn holders(raw: &mut RawClient, topic: &str) -> BTreeSet<i32> {
    let partitions = describe_topic(raw, topic, false).await.partitions;
    let replicas = partitions.iter().flat_map(|partition| &partition.replica_nodes);
    replicas.copied().collect()
}

async fn start(brokers: u16) -> Cluster {
    Cluster::builder()
        .wiring(Wiring::Grpc)
        .controllers(3)
        .brokers(brokers)
        .setting("default.replication.factor", "2")
        // Messages for a controller that is no longer a voter.
        .allow_log("a raft peer refuses this node")
        .allow_log("dropped a raft message")
        // Brokers and gateways disconnect from a removed controller.
        .allow_log("metadata watch broke; trying another controller")
        .start()
        .await
}

#[tokio::test]
async fn a_cancelled_removal_is_reverted() {
    let cluster = start(4).await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "before", 8, &[]).await;
    let own = alter_config(&mut raw, (BROKER, "1"), CORDONED, "*").await;
    assert_eq!(own, NONE);

    let fewer = "cluster scale --brokers 3 --controllers 1";
    let (code, output) = strom(&cluster, &format!("{fewer} --yes")).await;
    assert_eq!(code, ExitCode::Failed);
    assert!(output.contains("broker 3 has replicas of"), "{output}");
    assert_eq!(voters(&cluster).await.len(), 3, "nothing was started");
    let (code, output) = strom(&cluster, &format!("{fewer} --scale-in drain")).await;
    assert_eq!(
        code,
        ExitCode::Usage,
        "without a terminal --yes is required: {output}"
    );

    succeeds(
        &cluster,
        &format!("{fewer} --scale-in drain --throttle 100m --yes"),
    )
    .await;
    assert_eq!(voters(&cluster).await, BTreeSet::from([9000]));
    assert_eq!(holders(&mut raw, "before").await, BTreeSet::from([0, 1, 2]));
    create_topic(&mut raw, "meanwhile", 8, &[]).await;
    assert_eq!(holders(&mut raw, "meanwhile").await, BTreeSet::from([0, 2]));
    until("a removed controller reports its removal", || async {
        let reasons = cluster.unready(Member::Controller(1));
        let is_reported = reasons
            .iter()
            .any(|reason| reason.contains("not a member of the quorum"));
        is_reported.then_some(())
    })
    .await;

    // The nodes keep running, and the requested numbers are the original ones again.
    succeeds(&cluster, "cluster scale --brokers 4 --controllers 3 --wait").await;
    assert_eq!(voters(&cluster).await, BTreeSet::from([9000, 9001, 9002]));
    create_topic(&mut raw, "after", 8, &[]).await;
    let after = holders(&mut raw, "after").await;
    assert_eq!(
        after,
        BTreeSet::from([0, 2, 3]),
        "the operator's broker stays cordoned"
    );
    cluster.wait_ready().await;
    let again = succeeds(&cluster, "cluster scale --brokers 4 --controllers 3 --wait").await;
    assert!(again.contains("nothing had to be changed"), "{again}");
}

#[tokio::test]
async fn removed_nodes_are_unregistered_once_they_have_stopped() {
    let mut cluster = start(3).await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 6, &[]).await;
    let fewer = "cluster scale --brokers 2 --controllers 1";
    succeeds(&cluster, &format!("{fewer} --scale-in drain --yes")).await;
    for member in [Member::Broker(2), Member::Controller(2), Member::Controller(1)] {
        cluster.stop(member).await;
    }
    let output = succeeds(&cluster, &format!("{fewer} --wait")).await;
    assert!(output.contains("unregistered"), "{output}");
    let listed = succeeds(&cluster, "cluster health --quiet").await;
    assert!(!listed.contains("broker 2"), "{listed}");

    // The removed nodes return as new ones.
    for member in [Member::Broker(2), Member::Controller(1), Member::Controller(2)] {
        cluster.restart(member).await;
    }
    let more = "cluster scale --brokers 3 --controllers 3 --wait --rebalance";
    succeeds(&cluster, more).await;
    assert_eq!(voters(&cluster).await.len(), 3);
    assert_eq!(holders(&mut raw, "orders").await, BTreeSet::from([0, 1, 2]));
}
