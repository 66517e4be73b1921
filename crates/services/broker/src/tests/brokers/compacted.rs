//! Copies of compacted logs from leaders that were compacted up to different offsets.

use std::sync::Arc;

use bytes::Bytes;
use strom_log::FaultStorage;
use strom_metadata::COMPACTION_LEVEL;
use strom_records::{BatchBuilder, NewRecord};
use strom_replication::Acks;
use strom_tasks::Shutdown;

use super::cluster::{Cluster, Settings, eventually, read_all};
use super::writing::Writer;
use crate::tasks::{Cleaner, compact};

const DELETED: &[u8] = b"the-deleted-key";

/// `None` = a tombstone.
pub(super) fn keyed(key: &[u8], value: Option<&[u8]>) -> Bytes {
    let mut batch = BatchBuilder::new();
    let record = NewRecord {
        timestamp: 1_700_000_000_000,
        key: Some(key),
        value,
        ..NewRecord::default()
    };
    batch.push(&record).unwrap();
    batch.build().unwrap()
}

fn has_deleted_key(cluster: &Cluster, id: i32) -> bool {
    let partition = cluster.partition(id, 0);
    let log = read_all(&partition, 0, partition.log().log_end_offset());
    log.windows(DELETED.len()).any(|bytes| bytes == DELETED)
}

/// Compacts a broker's logs until the deleted key and its tombstone are removed.
async fn forget_deleted_key(cluster: &Cluster, id: i32) {
    let (node, of_cleaner) = (cluster.node(id), cluster.clone());
    let cleaner = Cleaner {
        partitions: node.partitions.clone(),
        context: node.context.clone(),
        images: Arc::new(move || Arc::new(of_cleaner.image())),
    };
    let stop = Shutdown::new();
    let compacting = tokio::spawn(compact(cleaner, stop.clone()));
    eventually(
        || "the tombstone is removed".into(),
        || !has_deleted_key(cluster, id),
    )
    .await;
    stop.trigger("the log is compacted");
    compacting.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_from_two_leaders_does_not_restore_deleted_values() {
    let cluster = Cluster::start(Settings {
        min_isr: 1,
        topic_configs: vec![
            ("cleanup.policy", "compact"),
            ("segment.bytes", "1048576"),
            ("delete.retention.ms", "0"),
            ("min.cleanable.dirty.ratio", "0"),
            ("leader.replication.throttled.replicas", "*"),
        ],
        ..Settings::default()
    });
    cluster.finalize_features(COMPACTION_LEVEL);
    cluster.configure(None, "log.cleaner.backoff.ms", "20");
    let mut writer = Writer::new();
    let leader = cluster.partition(1, 0);
    let filler = vec![7; 600_000];
    let mut write = async |key: &[u8], value: Option<&[u8]>| {
        let batch = keyed(key, value);
        writer.write_batch(&leader, Acks::All, &batch).unwrap();
        writer.outcome().await.unwrap();
    };
    write(DELETED, Some(&filler)).await;
    write(b"a", Some(&filler)).await;
    write(b"b", Some(&filler)).await;
    write(DELETED, None).await;
    write(b"c", Some(&filler)).await;
    write(b"d", Some(&filler)).await;
    cluster.converge().await;
    forget_deleted_key(&cluster, 2).await;

    // Broker 3 gets a new disk. It fetches the value from broker 1, but not the tombstone yet.
    cluster.kill(3, None);
    cluster.configure(None, "leader.replication.throttled.rate", "1");
    cluster.restart(3, FaultStorage::default());
    let copied = || cluster.partition(3, 0).log().log_end_offset();
    eventually(|| "the copy has begun".into(), || copied() > 0).await;
    assert!(copied() < 3 && has_deleted_key(&cluster, 3), "{}", copied());
    cluster.elect(2, &[2]);
    cluster.kill(1, None);
    cluster.configure(None, "leader.replication.throttled.rate", &i64::MAX.to_string());
    let end = cluster.partition(2, 0).log().log_end_offset();
    eventually(|| format!("{} of {end} are copied", copied()), || copied() == end).await;
    assert!(!has_deleted_key(&cluster, 3), "a deleted value was restored");
}
