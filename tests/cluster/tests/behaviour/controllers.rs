//! Controllers are added and removed under load while the other nodes keep their original bootstrap list.

use std::time::Duration;

use strom_cluster::codes::*;
use strom_cluster::librdkafka;
use strom_cluster::load::Load;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, until};
use strom_kafka_codec::messages::describe_quorum_request::{PartitionData, TopicData};
use strom_kafka_codec::messages::describe_quorum_response::PartitionData as Quorum;
use strom_kafka_codec::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, UnregisterControllerRequest,
};
use strom_testkit::{Cluster, Member, Wiring};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

const ID_BASE: i32 = 9000;
const PER_STEP: u64 = 200;

async fn quorum(raw: &mut RawClient) -> Quorum {
    let request = DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![PartitionData { partition_index: 0 }],
        }],
    };
    let mut reply = raw.call(2, &request).await;
    let mut partitions = reply
        .topics
        .pop()
        .map(|topic| topic.partitions)
        .unwrap_or_default();
    partitions.pop().unwrap_or_default()
}

fn ids(of: &[strom_kafka_codec::messages::describe_quorum_response::ReplicaState]) -> Vec<i32> {
    let mut ids: Vec<i32> = of.iter().map(|replica| replica.replica_id - ID_BASE).collect();
    ids.sort_unstable();
    ids
}

/// Waits until the controller has joined, then adds it as a voter.
async fn add(raw: &mut RawClient, n: i32) {
    let request = AddRaftVoterRequest {
        timeout_ms: 10_000,
        voter_id: ID_BASE + n,
        ..Default::default()
    };
    let deadline = Instant::now() + 2 * PATIENCE;
    while Instant::now() < deadline {
        let reply = raw.call(0, &request).await;
        match reply.error_code {
            NONE => return,
            VOTER_NOT_FOUND | REQUEST_TIMED_OUT | NOT_CONTROLLER => {
                sleep(Duration::from_millis(250)).await;
            }
            code => panic!("controller {n}: error {code}: {:?}", reply.error_message),
        }
    }
    panic!("controller {n} did not become a voter: {:?}", quorum(raw).await);
}

async fn remove(raw: &mut RawClient, n: i32) -> i16 {
    remove_disk(raw, n, Uuid::nil()).await
}

async fn remove_disk(raw: &mut RawClient, n: i32, directory: Uuid) -> i16 {
    let request = RemoveRaftVoterRequest {
        voter_id: ID_BASE + n,
        voter_directory_id: directory,
        ..Default::default()
    };
    loop {
        // Each request ends by the gateway's own deadline.
        let reply = raw.call(0, &request).await;
        if ![REQUEST_TIMED_OUT, NOT_CONTROLLER].contains(&reply.error_code) {
            return reply.error_code;
        }
    }
}

async fn unregister(raw: &mut RawClient, n: i32) -> i16 {
    let request = UnregisterControllerRequest {
        controller_id: ID_BASE + n,
    };
    loop {
        let reply = raw.call(0, &request).await;
        if ![REQUEST_TIMED_OUT, NOT_CONTROLLER].contains(&reply.error_code) {
            return reply.error_code;
        }
    }
}

#[tokio::test]
async fn only_controllers_without_a_vote_are_unregistered() {
    let mut cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .controllers(3)
        .allow_log("a raft peer refuses this node")
        .allow_log("dropped a raft message")
        // The observer may stop before it has its first snapshot.
        .allow_log("cannot send a snapshot")
        .start()
        .await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    assert_eq!(unregister(&mut raw, 7).await, CONTROLLER_ID_NOT_REGISTERED);
    assert_eq!(unregister(&mut raw, 2).await, INVALID_REQUEST);

    cluster.add_controller();
    until("the new controller is an observer", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        (ids(&quorum(&mut raw).await.observers) == [3]).then_some(())
    })
    .await;
    cluster.stop(Member::Controller(3)).await;
    assert_eq!(unregister(&mut raw, 3).await, NONE);
    let members = quorum(&mut raw).await;
    assert_eq!(ids(&members.current_voters), [0, 1, 2]);
    assert!(members.observers.is_empty());

    // The requests of `remove-controller --unregister`.
    assert_eq!(remove(&mut raw, 2).await, NONE);
    cluster.stop(Member::Controller(2)).await;
    assert_eq!(unregister(&mut raw, 2).await, NONE);
}

#[tokio::test]
async fn controllers_are_added_and_removed_under_load() {
    let mut cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .controllers(3)
        .brokers(2)
        .allow_log("a voter has pinned another storage")
        // Messages for the former voter with the lost disk.
        .allow_log("a raft peer refuses this node")
        .allow_log("dropped a raft message")
        .start()
        .await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, "load", 2, &[]).await;
    let load = Load::start(&bootstrap, "load", 2, 0);
    load.wait_for(PER_STEP).await;
    for n in 3..5 {
        cluster.add_controller();
        add(&mut raw, n).await;
        load.wait_for(PER_STEP).await;
    }
    assert_eq!(ids(&quorum(&mut raw).await.current_voters), [0, 1, 2, 3, 4]);
    // Remove all controllers of the bootstrap list, including the leader.
    for n in 0..3 {
        assert_eq!(remove(&mut raw, n).await, NONE, "controller {n}");
        cluster.stop(Member::Controller(u16::try_from(n).unwrap())).await;
        load.wait_for(PER_STEP).await;
    }
    assert_eq!(remove(&mut raw, 3).await, NONE);
    cluster.stop(Member::Controller(3)).await;
    load.wait_for(PER_STEP).await;
    let alone = quorum(&mut raw).await;
    assert_eq!(
        (ids(&alone.current_voters), alone.leader_id),
        (vec![4], ID_BASE + 4)
    );
    assert_eq!(
        remove(&mut raw, 4).await,
        POLICY_VIOLATION,
        "the last voter cannot be removed"
    );
    // A restarted broker finds the remaining controller. Former voters do too, and rejoin as observers.
    cluster.restart(Member::Broker(1)).await;
    cluster.wait_ready().await;
    for n in 0..2 {
        cluster
            .restart(Member::Controller(u16::try_from(n).unwrap()))
            .await;
        add(&mut raw, n).await;
        load.wait_for(PER_STEP).await;
    }
    assert_eq!(ids(&quorum(&mut raw).await.current_voters), [0, 1, 4]);
    // A controller with a lost disk replaces its former self.
    cluster.kill(Member::Controller(1)).await;
    cluster.wipe(Member::Controller(1));
    cluster.restart(Member::Controller(1)).await;
    let joined = loop {
        let quorum = quorum(&mut raw).await;
        if ids(&quorum.observers) == [1] {
            break quorum;
        }
        sleep(Duration::from_millis(100)).await;
    };
    let voted = joined
        .current_voters
        .iter()
        .find(|voter| voter.replica_id == ID_BASE + 1);
    let lost = voted.unwrap().replica_directory_id;
    assert_ne!(lost, joined.observers[0].replica_directory_id);
    assert_eq!(remove_disk(&mut raw, 1, lost).await, NONE);
    add(&mut raw, 1).await;
    load.wait_for(PER_STEP).await;
    cluster.wait_ready().await;
    let history = load.stop().await;
    assert_eq!(history.failed, Vec::<String>::new(), "errors at the client");
    for partition in 0..2 {
        history.check(
            partition,
            &librdkafka::read_partition(&bootstrap, "load", partition),
        );
    }
}
