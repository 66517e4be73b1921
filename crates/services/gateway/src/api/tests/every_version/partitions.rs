//! Requests about records and replicas.

use strom_kafka_codec::messages::*;

use super::{Round, orders};

pub(super) async fn partitions(round: &mut Round) {
    round
        .api(|version| ListOffsetsRequest {
            isolation_level: i8::from(version >= 2),
            topics: vec![list_offsets_request::ListOffsetsTopic {
                name: orders(),
                partitions: (-7..=4)
                    .map(|n: i32| list_offsets_request::ListOffsetsPartition {
                        partition_index: n.max(0),
                        timestamp: i64::from(n),
                        ..Default::default()
                    })
                    .collect(),
            }],
            ..Default::default()
        })
        .await;
    round
        .api(|_| OffsetForLeaderEpochRequest {
            topics: vec![offset_for_leader_epoch_request::OffsetForLeaderTopic {
                topic: orders(),
                partitions: [0, 9]
                    .map(
                        |partition| offset_for_leader_epoch_request::OffsetForLeaderPartition {
                            partition,
                            leader_epoch: 5,
                            ..Default::default()
                        },
                    )
                    .into(),
            }],
            ..Default::default()
        })
        .await;
    round
        .api(|_| DeleteRecordsRequest {
            topics: vec![delete_records_request::DeleteRecordsTopic {
                name: orders(),
                partitions: [0, 9]
                    .map(|partition_index| delete_records_request::DeleteRecordsPartition {
                        partition_index,
                        offset: 10,
                    })
                    .into(),
            }],
            timeout_ms: 1000,
        })
        .await;
    round
        .api(|_| DescribeProducersRequest {
            topics: vec![describe_producers_request::TopicRequest {
                name: orders(),
                partition_indexes: vec![0, 9],
            }],
        })
        .await;
    round
        .api(|_| DescribeLogDirsRequest {
            topics: Some(vec![describe_log_dirs_request::DescribableLogDirTopic {
                topic: orders(),
                partitions: vec![0, 1],
            }]),
        })
        .await;
    round
        .api(|_| AlterReplicaLogDirsRequest {
            dirs: vec![alter_replica_log_dirs_request::AlterReplicaLogDir {
                path: "/data".into(),
                topics: vec![alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
                    name: orders(),
                    partitions: vec![0, 9],
                }],
            }],
        })
        .await;
    round
        .api(|version| InitProducerIdRequest {
            transactional_id: (version % 2 == 1).then(|| "t".into()),
            ..Default::default()
        })
        .await;
}
