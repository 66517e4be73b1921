//! Requests for leaders, in-sync replicas, elections and reassignments.

use strom_kafka_codec::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use strom_kafka_codec::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};
use strom_testkit::{Cluster, Member};

use crate::raw::RawClient;
use crate::requests::describe_topic;
use crate::until;

const ELECT_LEADERS: i16 = 2;
const ALTER_PARTITION_REASSIGNMENTS: i16 = 1;
const LIST_PARTITION_REASSIGNMENTS: i16 = 0;

/// Kafka's election types.
pub const PREFERRED: i8 = 0;
pub const UNCLEAN: i8 = 1;

/// Converts a broker id of the protocol to a cluster member.
pub fn broker(id: i32) -> Member {
    Member::Broker(u16::try_from(id).expect("a broker's id"))
}

/// Returns the leader of partition 0 (-1 without one) and the ISR.
pub async fn leader_and_isr(cluster: &Cluster, topic: &str) -> (i32, Vec<i32>) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let partitions = describe_topic(&mut raw, topic, false).await.partitions;
    let partition = partitions.into_iter().next();
    partition.map_or((-1, Vec::new()), |first| (first.leader_id, first.isr_nodes))
}

/// Waits until partition 0 has a leader and `replicas` in-sync replicas, and returns the leader.
pub async fn wait_in_sync(cluster: &Cluster, topic: &str, replicas: usize) -> i32 {
    until("the replicas are in sync", || async {
        let (leader, isr) = leader_and_isr(cluster, topic).await;
        (leader >= 0 && isr.len() == replicas).then_some(leader)
    })
    .await
}

/// Requests an election in every partition.
pub async fn elect_leaders(cluster: &Cluster, election_type: i8) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let request = ElectLeadersRequest {
        election_type,
        topic_partitions: None,
        timeout_ms: 5_000,
    };
    raw.call(ELECT_LEADERS, &request).await;
}

/// Reassigns a partition, or cancels its reassignment with `None`. Returns the error code.
pub async fn reassign(cluster: &Cluster, topic: &str, partition: i32, replicas: Option<&[i32]>) -> i16 {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 10_000,
        topics: vec![ReassignableTopic {
            name: topic.to_owned().into(),
            partitions: vec![ReassignablePartition {
                partition_index: partition,
                replicas: replicas.map(<[i32]>::to_vec),
            }],
        }],
        ..Default::default()
    };
    let reply = raw.call(ALTER_PARTITION_REASSIGNMENTS, &request).await;
    assert_eq!(reply.error_code, 0, "{reply:?}");
    let topic = reply.responses.first().expect("the topic's reply");
    topic
        .partitions
        .first()
        .expect("the partition's reply")
        .error_code
}

/// Lists the partitions of all topics that are being reassigned.
pub async fn reassigning(cluster: &Cluster) -> Vec<i32> {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let request = ListPartitionReassignmentsRequest::default();
    let reply = raw.call(LIST_PARTITION_REASSIGNMENTS, &request).await;
    let partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.partition_index).collect()
}
