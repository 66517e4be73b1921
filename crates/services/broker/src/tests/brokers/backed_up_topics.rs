//! Backups: the segments of all topics are uploaded, whether the topics are tiered or not.

use strom_config::RemoteLogMode;
use strom_metadata::BACKUP_LEVEL;
use strom_object_store::ObjectStore;
use strom_proto::v1::{self, metadata_record::Record};

use super::cluster::{Cluster, Settings, eventually};
use super::tiered_storage::{StoreOutage, check_local_retention, elect, segments, write};

#[tokio::test(flavor = "multi_thread")]
async fn expired_records_stay_in_the_backup_but_clients_do_not_see_them() {
    let store = ObjectStore::in_memory();
    let configs = [
        ("segment.bytes", "1048576"),
        ("retention.ms", "-1"),
        ("retention.bytes", "1048576"),
        ("file.delete.delay.ms", "0"),
    ];
    let cluster = Cluster::start(Settings {
        topic_configs: configs.to_vec(),
        object_store: Some(store.clone()),
        ..Settings::with_stable_isr()
    });
    cluster.configure(None, "strom.backup.enable", "true");
    cluster.finalize_features(BACKUP_LEVEL);
    write(&cluster, 1, 45).await;
    let leader = cluster.partition(1, 0);
    let complete = leader.log().tiered().active_segment_base();
    assert!(complete >= 30, "{complete}");
    let uploaded = || leader.remote().backed_up_end().unwrap_or(0);
    eventually(
        || format!("uploaded up to {}", uploaded()),
        || uploaded() >= complete,
    )
    .await;

    let copied = segments(&store).await;
    check_local_retention(&cluster, 1);
    let start = leader.log().log_start_offset();
    assert!(start > 0);
    assert_eq!(leader.remote().log_start(start), Ok(start));
    let remote_start = || {
        let start = leader
            .remote()
            .led(|log| log.segments().first().map(|first| first.id.base_offset));
        start.flatten().unwrap_or(0)
    };
    eventually(
        || format!("the log in the object store begins at {}", remote_start()),
        || remote_start() > 0,
    )
    .await;
    eventually(
        || "nothing is left to do".into(),
        || leader.remote().led(|log| log.is_idle()) == Some(true),
    )
    .await;
    assert!(segments(&store).await >= copied, "restore points need them");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_stay_deleted_when_the_topic_becomes_tiered() {
    for leader_id in [1, 2] {
        let outage = StoreOutage::default();
        let cluster = Cluster::start(Settings {
            topic_configs: vec![("segment.bytes", "1048576"), ("retention.ms", "-1")],
            object_store: Some(outage.store()),
            ..Settings::with_stable_isr()
        });
        cluster.configure(None, "strom.backup.enable", "true");
        cluster.finalize_features(BACKUP_LEVEL);
        write(&cluster, 1, 25).await;
        let first = cluster.partition(1, 0);
        let is_uploaded = || first.remote().backed_up_end() >= Some(20);
        eventually(|| "two segments are uploaded".into(), is_uploaded).await;

        outage.set(true);
        assert_eq!(first.delete_records(15).unwrap().await.unwrap(), Ok(15));
        cluster.configure(Some("t"), "remote.storage.enable", "true");
        if leader_id != 1 {
            elect(&cluster, leader_id).await;
        }
        let leader = cluster.partition(leader_id, 0);
        assert_eq!(leader.config().remote_log, RemoteLogMode::Enabled);
        outage.set(false);
        let start = || leader.unified_log().log_start_offset();
        eventually(|| "the log start is known".into(), || start().is_ok()).await;
        assert_eq!(start(), Ok(15), "leader {leader_id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_leave_the_log_if_it_is_compacted_while_backups_are_disabled() {
    let store = ObjectStore::in_memory();
    let cluster = Cluster::start(Settings {
        topic_configs: vec![("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")],
        object_store: Some(store.clone()),
        ..Settings::with_stable_isr()
    });
    cluster.configure(None, "strom.backup.enable", "true");
    cluster.finalize_features(BACKUP_LEVEL);
    write(&cluster, 1, 25).await;
    let leader = cluster.partition(1, 0);
    let is_uploaded = || leader.remote().backed_up_end() >= Some(20);
    eventually(|| "two segments are uploaded".into(), is_uploaded).await;
    cluster.commit(|_| (vec![Record::RestorePoint(v1::RestorePointRecord::default())], ()));
    cluster.configure(None, "strom.backup.enable", "false");
    eventually(
        || "backups are disabled".into(),
        || !leader.config().backup.has_backups,
    )
    .await;

    cluster.configure(Some("t"), "cleanup.policy", "compact");
    let is_empty = || {
        leader
            .remote()
            .led(|log| log.segments().is_empty() && log.is_idle())
            == Some(true)
    };
    eventually(|| "the manifest has no segments".into(), is_empty).await;
    assert!(segments(&store).await >= 2, "restore points need them");
}
