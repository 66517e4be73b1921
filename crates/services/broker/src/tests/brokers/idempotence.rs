//! Batches that are sent again after a leader change.

use bytes::Bytes;
use strom_proto::v1::ProduceHead;
use strom_records::{BatchBuilder, NewRecord};
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};
use tokio::time::{Duration, Instant, sleep};

use super::cluster::{Cluster, PATIENCE, Settings};
use super::transactions::Producer;

/// One record of an idempotent producer.
fn batch(sequence: i32) -> Bytes {
    let mut batch = BatchBuilder::new().producer(ProducerId(5), ProducerEpoch(0), sequence);
    batch.push(&NewRecord::default()).unwrap();
    batch.build().unwrap()
}

async fn send(producer: &mut Producer, sequence: i32) -> (i32, i64) {
    producer.send_to(0, ProduceHead::default(), batch(sequence)).await;
    let (_, error, offset) = producer.reply().await;
    (error, offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_knows_a_producers_last_five_batches_even_if_sequences_restart() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    let sequences = [i32::MAX - 3, i32::MAX - 2, i32::MAX - 1, i32::MAX, 0, 1];
    // All are in flight together.
    for sequence in sequences {
        producer.send_to(0, ProduceHead::default(), batch(sequence)).await;
    }
    let mut offsets = Vec::new();
    for _ in sequences {
        let (_, error, offset) = producer.reply().await;
        assert_eq!(error, 0);
        offsets.push(offset);
    }
    offsets.sort_unstable();
    assert_eq!(offsets, [0, 1, 2, 3, 4, 5]);
    cluster.converge().await;
    cluster.elect(2, &[1, 2, 3]);
    let mut producer = Producer::to(&cluster, 2).await;
    let deadline = Instant::now() + PATIENCE;
    while send(&mut producer, 1).await != (0, 5) {
        assert!(Instant::now() < deadline, "broker 2 does not lead");
        sleep(Duration::from_millis(5)).await;
    }
    for (offset, sequence) in (0..).zip(sequences).skip(1) {
        assert_eq!(send(&mut producer, sequence).await, (0, offset), "{sequence}");
    }
    let refused = ErrorCode::OutOfOrderSequenceNumber as i32;
    assert_eq!(send(&mut producer, sequences[0]).await.0, refused, "the sixth");
    assert_eq!(send(&mut producer, 3).await.0, refused);
    assert_eq!(send(&mut producer, 2).await, (0, 6));
}
