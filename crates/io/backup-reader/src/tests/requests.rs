//! Counts the requests that a restore sends.

use std::collections::VecDeque;

use strom_object_store::RequestKind;

use super::*;

#[tokio::test]
async fn increments_are_read_once_for_all_partitions() {
    const POINTS: u32 = 8;
    let TestBackup { backup, .. } = TestBackup::write(10).await;
    let mut point = backup.last_until(None).await.unwrap();
    let topic = TopicId(Uuid::from_u128(8));
    let mut keys: VecDeque<_> = (0..100)
        .map(|number| TopicIdPartition::new(topic, number))
        .collect();
    for number in 0..POINTS {
        let offset = Offset::from(number) * 2;
        write_section(&backup, 41 + u64::from(number), keys.clone(), offset..offset + 2).await;
    }
    let end = PartitionEnd {
        log_start: 0,
        end: Offset::from(POINTS) * 2,
        first_increment: Some(MetadataOffset(41)),
        ..point.partitions[&key()].clone()
    };
    // Other brokers restore the other partitions.
    keys.retain(|key| key.partition % 3 == 0);
    point.partitions = keys.iter().map(|key| (*key, end.clone())).collect();

    let before = backup.store.metrics().requests(RequestKind::Get);
    let logs = PartitionLogs::open(backup.clone(), point, keys.iter().copied().collect());
    let logs = logs.await.unwrap();
    for (_, log) in logs.next_group(&mut keys).await {
        let (mut reader, mut read) = (log.unwrap().records(&logs, 0), Vec::new());
        while let Some(found) = reader.next_records().await.unwrap() {
            read.extend_from_slice(&found.records);
        }
        assert_eq!(read, batches(0..end.end, 10));
    }
    assert!(keys.is_empty());
    let used = backup.store.metrics().requests(RequestKind::Get) - before;
    assert_eq!(
        used,
        u64::from(POINTS) * 2,
        "one for the index, and one for the records"
    );
}
