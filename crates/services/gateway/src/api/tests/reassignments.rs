//! AlterPartitionReassignments and ListPartitionReassignments, and the metadata of partitions during a reassignment.

use strom_kafka_codec::messages::*;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;

use super::cluster::{Cluster, broker_record};

fn alter(partitions: &[(i32, Option<&[i32]>)]) -> AlterPartitionReassignmentsRequest {
    let partitions = partitions.iter().map(|(partition_index, replicas)| {
        alter_partition_reassignments_request::ReassignablePartition {
            partition_index: *partition_index,
            replicas: replicas.map(<[i32]>::to_vec),
        }
    });
    AlterPartitionReassignmentsRequest {
        timeout_ms: 5000,
        allow_replication_factor_change: true,
        topics: vec![alter_partition_reassignments_request::ReassignableTopic {
            name: "orders".into(),
            partitions: partitions.collect(),
        }],
    }
}

fn codes(response: &AlterPartitionReassignmentsResponse) -> Vec<(i32, i16)> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|partition| (partition.partition_index, partition.error_code))
        .collect()
}

/// Broker 3 is live, and the feature level supports reassignments.
async fn cluster() -> Cluster {
    let cluster = Cluster::with_topics().await;
    let level = v1::MetadataRecord {
        record: Some(Record::Feature(v1::FeatureRecord {
            name: "strom.version".into(),
            level: 4,
            level_in_use: 0,
        })),
    };
    let at = cluster.controller.commit(vec![broker_record(3, false), level]);
    cluster.wait_for(at).await;
    cluster
}

#[tokio::test]
async fn partitions_are_listed_while_they_are_reassigned() {
    let cluster = cluster().await;
    let moved = alter(&[(0, Some(&[3, 1])), (1, Some(&[9])), (2, None)]);
    let response = cluster.send(1, &moved).await;
    assert_eq!(
        (response.error_code, codes(&response)),
        (0, vec![(0, 0), (1, 39), (2, 85)])
    );
    let message = response.responses[0].partitions[1].error_message.as_deref();
    assert!(message.unwrap().contains("no such broker is registered"));

    let everything = ListPartitionReassignmentsRequest {
        timeout_ms: 5000,
        topics: None,
    };
    let listed = cluster.send(0, &everything).await;
    let [topic] = &listed.topics[..] else {
        panic!("{listed:?}");
    };
    let [partition] = &topic.partitions[..] else {
        panic!("{listed:?}");
    };
    assert_eq!((topic.name.as_str(), partition.partition_index), ("orders", 0));
    assert_eq!(partition.replicas, [3, 1, 2]);
    assert_eq!(
        (&partition.adding_replicas, &partition.removing_replicas),
        (&vec![3], &vec![2])
    );
    let named = |name: &'static str, partition_indexes| ListPartitionReassignmentsRequest {
        timeout_ms: 5000,
        topics: Some(vec![
            list_partition_reassignments_request::ListPartitionReassignmentsTopics {
                name: name.into(),
                partition_indexes,
            },
        ]),
    };
    assert_eq!(
        cluster.send(0, &named("orders", vec![0, 1])).await.topics,
        listed.topics
    );
    for (name, partitions) in [("orders", vec![1]), ("missing", vec![0])] {
        assert_eq!(cluster.send(0, &named(name, partitions)).await.topics, []);
    }

    // As in Kafka, the metadata has all replicas and the in-sync ones.
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let shown = cluster.send(12, &all).await;
    let orders = shown
        .topics
        .iter()
        .find(|topic| topic.name.as_deref() == Some("orders"));
    let partition = &orders.unwrap().partitions[0];
    assert_eq!(
        (&partition.replica_nodes, &partition.isr_nodes),
        (&vec![3, 1, 2], &vec![1, 2])
    );

    assert_eq!(codes(&cluster.send(0, &alter(&[(0, None)])).await), [(0, 0)]);
    assert_eq!(cluster.send(0, &everything).await.topics, []);
}

#[tokio::test]
async fn an_old_feature_level_is_explained() {
    let cluster = Cluster::with_topics().await;
    let response = cluster.send(1, &alter(&[(0, Some(&[2]))])).await;
    assert_eq!((response.error_code, codes(&response)), (35, vec![(0, 35)]));
    let message = response.error_message.unwrap();
    assert!(message.contains("strom features upgrade"), "{message}");
}
