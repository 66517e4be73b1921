//! Local copies of tiered records stay while the object store lacks their segments.

use strom_object_store::ObjectStore;
use strom_remote_log::PartitionFolder;

use super::cluster::{CLUSTER, eventually, key, read_all};
use super::tiered_storage::{delete_confirmed_copies, remote_records, start, uploaded, write};

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_or_truncated_segment_is_uploaded_again_before_its_local_copy_is_deleted() {
    for is_truncated in [false, true] {
        let store = ObjectStore::in_memory();
        let configs = [("local.retention.ms", "-1"), ("local.retention.bytes", "1048576")];
        let cluster = start(&store, &configs);
        write(&cluster, 1, 35).await;
        let (node, leader) = (cluster.node(1), cluster.partition(1, 0));
        let complete = leader.log().tiered().active_segment_base();
        uploaded(&leader, complete).await;
        let records = read_all(&leader, 0, complete);
        let (logs, now) = (
            node.remote_logs.clone().unwrap(),
            node.context.expiry_clock().now(),
        );
        let second = || leader.remote().led(|log| log.segments()[1]).unwrap();
        let lost = second();
        assert_eq!(leader.expired_copies_end(now).unwrap(), Some(lost.end_offset));

        let name = PartitionFolder::new(CLUSTER, key(0)).name(lost.id.into());
        store.delete(vec![name.clone()]).await.unwrap();
        if is_truncated {
            store.put(&name, "x".into()).await.unwrap();
        }
        logs.confirm_copies(vec![leader.clone()], now).await;
        delete_confirmed_copies(&cluster, 1);
        assert!(leader.log().log_start_offset() <= lost.id.base_offset);

        eventually(|| "it is uploaded again".into(), || second().id != lost.id).await;
        uploaded(&leader, complete).await;
        logs.confirm_copies(vec![leader.clone()], now).await;
        delete_confirmed_copies(&cluster, 1);
        assert_eq!(leader.log().log_start_offset(), lost.end_offset);
        assert_eq!(remote_records(&store, &leader).await, records);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_copies_the_records_of_a_missing_segment() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    write(&cluster, 1, 35).await;
    let leader = cluster.partition(1, 0);
    uploaded(&leader, 30).await;
    let lost = leader.remote().led(|log| log.segments()[1].id).unwrap();
    let name = PartitionFolder::new(CLUSTER, key(0)).name(lost.into());
    store.delete(vec![name]).await.unwrap();

    cluster.kill(3, None);
    cluster.restart_empty(3);
    let new = cluster.partition(3, 0);
    eventually(|| "it has caught up".into(), || new.high_watermark() == 35).await;
    assert!(new.log().log_start_offset() <= lost.base_offset);
}
