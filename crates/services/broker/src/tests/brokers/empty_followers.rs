//! Tiered storage: the log of a new replica begins where the object store ends.

use bytes::Bytes;
use strom_broker_core::partition::Partition;
use strom_object_store::ObjectStore;
use strom_records::{BatchBuilder, NewRecord};
use strom_replication::Acks;
use strom_types::{ErrorCode, Offset, ProducerEpoch, ProducerId};

use super::cluster::eventually;
use super::tiered_storage::{elect, start, uploaded, write};
use super::writing::Writer;

/// One record of an idempotent producer.
fn batch(sequence: i32) -> Bytes {
    let mut batch = BatchBuilder::new().producer(ProducerId(5), ProducerEpoch(0), sequence);
    batch.push(&NewRecord::default()).unwrap();
    batch.build().unwrap()
}

async fn send(writer: &mut Writer, leader: &Partition, sequence: i32) -> Result<Offset, ErrorCode> {
    writer.write_batch(leader, Acks::All, &batch(sequence))?;
    writer.outcome().await.map(|appended| appended.base_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_copies_only_records_that_are_not_in_the_object_store() {
    let cluster = start(&ObjectStore::in_memory(), &[]);
    let leader = cluster.partition(1, 0);
    let mut writer = Writer::new();
    for sequence in [0, 1] {
        assert_eq!(send(&mut writer, &leader, sequence).await, Ok(sequence.into()));
    }
    write(&cluster, 1, 40).await;
    let complete = leader.log().tiered().active_segment_base();
    assert!(complete >= 20, "{complete}");
    uploaded(&leader, complete).await;
    assert_eq!(leader.log().log_start_offset(), 0);

    cluster.kill(3, None);
    cluster.restart_empty(3);
    let in_sync = || leader.with_replica(|replica| replica.isr().len());
    eventually(
        || format!("{} replicas are in sync", in_sync()),
        || in_sync() == 3,
    )
    .await;
    let new = cluster.partition(3, 0);
    assert!(new.log().log_start_offset() >= complete);
    cluster.assert_logs_are_equal();

    // It knows producers whose records it has never had.
    elect(&cluster, 3).await;
    assert_eq!(send(&mut writer, &new, 1).await, Ok(1), "sent again");
    assert_eq!(
        send(&mut writer, &new, 3).await,
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
    assert_eq!(send(&mut writer, &new, 2).await, Ok(42));
}
