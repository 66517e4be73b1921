//! DeleteRecords removes only records that a restore point has.

use strom_backup_reader::Backup;
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{create_topic, delete_records, produce_values, wait_served};
use strom_types::TopicIdPartition;
use strom_types::datetime::rfc3339;
use tempfile::TempDir;

use super::history::log;
use super::{next_restore_point, single, url};

#[tokio::test(flavor = "multi_thread")]
async fn records_that_are_deleted_at_once_can_be_restored() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    wait_served(&mut raw, "orders", 0).await;
    next_restore_point(&cluster, &store).await;
    produce_values(&mut raw, "orders", 0, &["a", "b"]).await;
    assert_eq!(delete_records(&mut raw, "orders", 0, -1).await, (2, NONE));

    let backup = Backup::open(&url(&store), &[], None).await.unwrap();
    let newest = backup.last_until(None).await.unwrap();
    let (_, metadata) = backup.metadata(newest.metadata).await.unwrap();
    let key = TopicIdPartition::new(metadata.topic_by_name("orders").unwrap().id, 0);
    let mut source = None;
    for (id, _) in backup.restore_points().await.unwrap() {
        let point = backup.restore_point(id).await.unwrap();
        if point
            .partitions
            .get(&key)
            .is_some_and(|end| (end.log_start, end.end) == (0, 2))
        {
            source = Some(format!("orders@{}", rfc3339(id.time.0)));
        }
    }
    let source = source.expect("a restore point has the records");
    create_topic(&mut raw, "copy", 1, &[("strom.restore.topic", &source)]).await;
    assert_eq!(log(&cluster.bootstrap(), "copy", 0).await.len(), 2);
}
