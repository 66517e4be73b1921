//! Produced batches on their way from a gateway to the followers.

use strom_proto::splice::{self, SplicedMessage, SplicedStream};
use strom_proto::v1::{ProduceHead, ProducePartition, ProduceReplyHead, follower_head::Message};
use strom_types::BrokerId;
use tonic::metadata::MetadataMap;

use super::cluster::{Settings, key};
use super::raw::{RawFollower, hello, position, without_broker_3};
use super::writing::batch;

#[tokio::test(flavor = "multi_thread")]
async fn a_large_batch_is_sent_in_one_piece() {
    let cluster = without_broker_3(Settings::default()).await;
    // So large that its bytes are sent in a separate frame.
    let records = batch(&[&vec![7; 100_000]]);
    let head = ProduceHead {
        acks: 1,
        timeout_ms: 20_000,
        partitions: vec![ProducePartition {
            topic_id: key(0).topic_id.as_bytes().to_vec().into(),
            partition: 0,
            length: u32::try_from(records.len()).unwrap(),
            expected_offset: None,
        }],
        ..Default::default()
    };
    let transport = cluster.node(2).peers.data(BrokerId(1), "local:broker-1").unwrap();
    let (sender, body) = splice::channel(1 << 20);
    let path = "/strom.v1.BrokerData/Produce";
    let mut replies: SplicedStream<ProduceReplyHead> =
        splice::open(transport, path, MetadataMap::new(), body, 1 << 20)
            .await
            .unwrap();
    sender.send(SplicedMessage::new(head, records)).await.unwrap();
    let reply = replies.next().await.unwrap().unwrap().head;
    assert_eq!(reply.partitions.first().map(|part| part.error), Some(0));

    let mut follower = RawFollower::open(&cluster).await;
    follower.send(Message::Hello(hello())).await;
    follower.send_positions(vec![position(key(0), 0)], 0).await;
    let records = loop {
        let message = follower.next().await.expect("records");
        if !message.payload.is_empty() {
            break message.payload;
        }
    };
    assert_eq!(records.count(), 1);
}
