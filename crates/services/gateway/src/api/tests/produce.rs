//! Produce requests for topics that the gateway does not know yet.

use bytes::Bytes;
use strom_grpc_client::StreamName;
use strom_kafka_codec::messages::ProduceRequest;
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_records::{BatchBuilder, BatchHeader, NewRecord};
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};
use uuid::Uuid;

use super::cluster::{Cluster, topic_id, topic_records};
use super::security::{guarded, user};

/// A batch with one record of idempotent producer 7.
pub(super) fn batch(sequence: i32) -> Bytes {
    let mut batch = BatchBuilder::new().producer(ProducerId(7), ProducerEpoch(0), sequence);
    batch.push(&NewRecord::default()).unwrap();
    batch.build().unwrap()
}

pub(super) fn produce(topic: &str, records: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData {
        index: 0,
        records: Some(records),
    };
    ProduceRequest {
        acks: -1,
        timeout_ms: 1000,
        topic_data: vec![TopicProduceData {
            name: topic.to_owned().into(),
            partition_data: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The log of a new topic accepts any first sequence number, and the client would assume that the first batch was
/// written.
#[tokio::test]
async fn pipelined_batches_do_not_overtake_one_for_an_unknown_topic() {
    let cluster = Cluster::with_topics().await;
    let refused = cluster.send(12, &produce("new", batch(0))).await;
    let code = refused.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::UnknownTopicOrPartition as i16);
    let at = cluster
        .controller
        .commit(topic_records(topic_id(3), "new", 1, &[1, 2]));
    cluster.wait_for(at).await;
    let order = cluster.gateway.produce_order();
    let admit = |sequence| {
        let batch = BatchHeader::producer_batch_in(&batch(sequence)).unwrap();
        let partition = order.partition(("new", Uuid::nil()), 0, batch);
        order.admit(partition, batch, StreamName::new(Uuid::nil(), 1))
    };
    assert!(admit(1).is_none());
    assert!(admit(0).is_some());
}

/// Producer ids are easy to guess.
#[tokio::test]
async fn clients_without_permission_do_not_block_producers() {
    let cluster = guarded().await;
    let eve = user("eve");
    let refused = cluster.send_on(&eve, 12, &produce("orders", batch(0))).await;
    let code = refused.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::TopicAuthorizationFailed as i16);
    let order = cluster.gateway.produce_order();
    let next = BatchHeader::producer_batch_in(&batch(1)).unwrap();
    let partition = order.partition(("orders", Uuid::nil()), 0, next);
    let admitted = order.admit(partition, next, StreamName::new(Uuid::nil(), 1));
    assert!(admitted.is_some());
}
