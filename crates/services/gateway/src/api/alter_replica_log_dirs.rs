//! AlterReplicaLogDirs (key 34): moves replicas between the log directories of the addressed broker.

use std::time::Duration;

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use strom_kafka_codec::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use strom_metadata::Image;
use strom_proto::convert::{error_code, partition_key};
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_types::{ErrorCode, TopicIdPartition};

use super::call::unary;
use super::fan_out::fan_out;
use super::nodes::addressed_brokers;
use super::{Call, Start};
use crate::brokers::Broker;
use crate::error_codes::{client_code, kafka};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    let image = call.gateway.metadata().image();
    let brokers = addressed_brokers(&call, &image);
    let allowed = call.check_cluster(Operation::Alter);
    let mut requested = Vec::new();
    for dir in &request.dirs {
        let (broker, path) = addressee(&brokers, &dir.path);
        for topic in &dir.topics {
            for partition in &topic.partitions {
                let replica = allowed.and_then(|()| replica(&image, &topic.name, *partition, path));
                requested.push(replica.and_then(|replica| {
                    let broker = broker.ok_or(ErrorCode::LogDirNotFound)?;
                    Ok((broker.clone(), replica))
                }));
            }
        }
    }
    let send = |broker: Broker, replicas: Vec<v1::LogDirReplica>| async move {
        let request = v1::AlterReplicaLogDirsRequest { replicas };
        let reply = broker.control(TIMEOUT, |mut stub| async move {
            stub.alter_replica_log_dirs(request).await
        });
        Ok(reply.await?.errors)
    };
    let answers = fan_out(requested, |error| client_code(error.code()), send).await;
    let mut codes = answers.into_iter().map(|answer| match answer {
        Ok(code) => client_code(error_code(code)),
        Err(code) => code,
    });
    let mut results = Vec::new();
    for topic in request.dirs.into_iter().flat_map(|dir| dir.topics) {
        let partitions = topic.partitions.iter().zip(codes.by_ref());
        results.push(AlterReplicaLogDirTopicResult {
            partitions: partitions
                .map(|(partition_index, code)| AlterReplicaLogDirPartitionResult {
                    partition_index: *partition_index,
                    error_code: kafka(code),
                })
                .collect(),
            topic_name: topic.name,
        });
    }
    AlterReplicaLogDirsResponse {
        results,
        ..Default::default()
    }
}

/// Splits a path into broker and directory. On a bootstrap address, paths start with the broker, as DescribeLogDirs
/// returns them.
fn addressee<'a>(brokers: &'a [Broker], path: &'a str) -> (Option<&'a Broker>, &'a str) {
    if let [broker] = brokers {
        return (Some(broker), path);
    }
    let named = brokers.iter().find_map(|broker| {
        let path = path.strip_prefix(&format!("broker-{}:", broker.id))?;
        Some((Some(broker), path))
    });
    named.unwrap_or((None, path))
}

fn replica(image: &Image, topic: &str, partition: i32, path: &str) -> Result<v1::LogDirReplica, ErrorCode> {
    let topic = image
        .topic_by_name(topic)
        .filter(|topic| topic.partitions.contains_key(&partition))
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(v1::LogDirReplica {
        key: Some(partition_key(TopicIdPartition::new(topic.id, partition))),
        path: path.to_owned(),
    })
}
