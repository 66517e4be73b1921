//! Restore points resume after a backlog, after their deletion, and in another object store.

use strom_backup_reader::{Backup, PartitionLogs};
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{alter_config, create_topic, produce_values, wait_served};
use strom_cluster::until;
use strom_testkit::{Cluster, Member};
use tempfile::TempDir;

use super::{BROKEN, DAMAGED, backed_up, files, logged, next_restore_point, restore_point_with, single, url};

/// Checks that all restore points in the store have all their records.
async fn assert_whole(store: &TempDir) {
    let backup = Backup::open(&url(store), &[], None).await.unwrap();
    for (id, _) in backup.restore_points().await.unwrap() {
        let point = backup.restore_point(id).await.unwrap();
        let keys: Vec<_> = point.partitions.keys().copied().collect();
        let logs = PartitionLogs::open(backup.clone(), point, keys.iter().copied().collect());
        let logs = logs.await.unwrap();
        for key in keys {
            assert_eq!(logs.partition(key).await.unwrap().missing, [], "{key} at {id:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_behind_does_not_wait_for_complete_segments() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store)
        .setting("strom.backup.enable", "false")
        .setting("strom.internal.backup.increments.max.bytes", "1048576")
        .allow_log("are still to be uploaded")
        .allow_log(BROKEN)
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 50, &[]).await;
    let value = "v".repeat(100_000);
    for partition in 0..50 {
        produce_values(&mut raw, "orders", partition, &[&value]).await;
    }
    assert_eq!(
        alter_config(&mut raw, (4, ""), "strom.backup.enable", "true").await,
        NONE
    );
    // A restore point may postpone the partitions that are behind, so it does not prove their uploads.
    until("the active segments are uploaded", || async {
        (files(&store, "segments").len() >= 40).then_some(())
    })
    .await;
    next_restore_point(&cluster, &store).await;
    assert_whole(&store).await;
    a_deleted_backup_begins_again(&cluster, &store).await;
}

/// The writer still has the last restore point in memory, and must not continue it.
async fn a_deleted_backup_begins_again(cluster: &Cluster, store: &TempDir) {
    // After this one, no restore point is on its way.
    restore_point_with(store, "changes", 1).await;
    for folder in ["points", "metadata", "increments"] {
        for file in files(store, folder) {
            std::fs::remove_file(file).unwrap();
        }
    }
    next_restore_point(cluster, store).await;
    logged(cluster, DAMAGED).await;
    assert_whole(store).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_points_pause_while_one_broker_has_backups_disabled() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    produce_values(&mut raw, "orders", 0, &["a"]).await;
    restore_point_with(&store, "orders", 1).await;
    let (broker, key) = ((4, "0"), "strom.backup.enable");
    assert_eq!(alter_config(&mut raw, broker, key, "false").await, NONE);
    produce_values(&mut raw, "orders", 0, &["b"]).await;
    until("the controller names the cause", || async {
        let mut problems = cluster.degraded(Member::Controller(0)).into_iter();
        problems.find(|problem| problem.contains("broker 0: it has strom.backup.enable=false"))
    })
    .await;
    assert_eq!(alter_config(&mut raw, broker, key, "true").await, NONE);
    restore_point_with(&store, "orders", 2).await;
    assert_whole(&store).await;
}

async fn write_everywhere(cluster: &Cluster) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    for partition in 0..3 {
        wait_served(&mut raw, "orders", partition).await;
        produce_values(&mut raw, "orders", partition, &["v"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_with_another_address_gives_two_whole_backups() {
    let (old, new) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let builder = backed_up(&old).setting("strom.backup.interval.ms", "200");
    let mut cluster = builder
        .allow_log("is not the cluster's object store")
        .start()
        .await;
    create_topic(
        &mut RawClient::connect(&cluster.bootstrap()).await,
        "orders",
        3,
        &[],
    )
    .await;
    write_everywhere(&cluster).await;
    next_restore_point(&cluster, &old).await;
    cluster.set("strom.object.store.url", &url(&new));
    for broker in 0..3 {
        cluster.stop_broker(broker).await;
        cluster.restart_broker(broker).await;
        cluster.wait_ready().await;
        write_everywhere(&cluster).await;
        if broker == 0 {
            let has_voted = || async { files(&new, "store").pop() };
            until("the broker has marked its store", has_voted).await;
            assert!(files(&new, "increments").is_empty() && files(&new, "points").is_empty());
        }
    }
    next_restore_point(&cluster, &new).await;
    assert_whole(&old).await;
    assert_whole(&new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_begins_again_does_not_count_on_lost_segments() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store)
        .setting("remote.log.manager.task.interval.ms", "100")
        .allow_log("tiered storage")
        .allow_log("object store")
        .allow_log(BROKEN)
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[("segment.bytes", "1048576")]).await;
    let value = "v".repeat(600_000);
    for _ in 0..2 {
        produce_values(&mut raw, "orders", 0, &[&value]).await;
    }
    until("a segment is uploaded", || async {
        files(&store, "segments").pop()
    })
    .await;
    for end in 1..=3 {
        next_restore_point(&cluster, &store).await;
        restore_point_with(&store, "changes", end).await;
    }
    for file in [files(&store, "segments"), files(&store, "manifests")].concat() {
        std::fs::remove_file(file).unwrap();
    }
    a_deleted_backup_begins_again(&cluster, &store).await;
}
