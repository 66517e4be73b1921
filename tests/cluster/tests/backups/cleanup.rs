//! What the cleanup deletes, and what its check of the backup finds.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{
    alter_config, create_topic, delete_records, delete_topic, now_ms, produce_values,
};
use strom_cluster::until;
use strom_testkit::{Cluster, ClusterBuilder, Member};
use tempfile::TempDir;

use super::{BROKEN, RESTORED_ID, files, next_restore_point, single, url};

fn node(store: &TempDir) -> ClusterBuilder {
    single(store)
        .setting("strom.backup.interval.ms", "100")
        .setting("strom.internal.backup.cleanup.interval.ms", "100")
        .setting("strom.internal.backup.expiry.delay.ms", "100")
        .setting("strom.trash.retention.ms", "0")
        .setting("remote.log.manager.task.interval.ms", "100")
        .allow_log(BROKEN)
}

fn files_above(store: &TempDir, kind: &str, bytes: u64) -> impl Iterator<Item = PathBuf> {
    let files = files(store, kind).into_iter();
    files.filter(move |file| file.metadata().is_ok_and(|file| file.len() > bytes))
}

/// Takes restore points until the condition holds.
async fn with_restore_points(cluster: &Cluster, store: &TempDir, what: &str, holds: impl Fn() -> bool) {
    until(what, || async {
        next_restore_point(cluster, store).await;
        holds().then_some(())
    })
    .await;
}

fn damage_precious_records(store: &TempDir) {
    for file in [files(store, "increments"), files(store, "segments")].concat() {
        let content = std::fs::read(&file).unwrap_or_default();
        if let Some(at) = content.windows(8).position(|bytes| bytes == b"precious") {
            let file = std::fs::File::options().write(true).open(file).unwrap();
            file.write_all_at(b"x", u64::try_from(at).unwrap()).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_and_topics_leave_the_store_after_their_restore_points() {
    let store = TempDir::new().unwrap();
    let cluster = node(&store)
        .setting("strom.backup.retention.ms", "500")
        .setting("log.segment.delete.delay.ms", "0")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let value = "v".repeat(600_000);
    for topic in ["cut", "gone"] {
        create_topic(&mut raw, topic, 1, &[("segment.bytes", "1048576")]).await;
        for _ in 0..2 {
            produce_values(&mut raw, topic, 0, &[&value]).await;
        }
    }
    let large = || files_above(&store, "segments", 500_000).count();
    with_restore_points(&cluster, &store, "both segments are uploaded", || large() >= 2).await;
    // A damaged restore point does not stop the cleanup.
    let damaged = files(&store, "points").into_iter().min().unwrap();
    std::fs::write(&damaged, "damaged").unwrap();
    assert_eq!(delete_records(&mut raw, "cut", 0, 2).await.1, NONE);
    assert_eq!(delete_topic(&mut raw, "gone").await, NONE);
    with_restore_points(&cluster, &store, "all are deleted", || {
        large() == 0 && !damaged.exists()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writer_notices_that_objects_are_missing() {
    let store = TempDir::new().unwrap();
    let cluster = node(&store).start().await;
    let failures = || {
        let name = "strom_broker_backup_failed_verifications_total";
        cluster.metric(Member::Broker(0), name, &[])
    };
    for _ in 0..3 {
        next_restore_point(&cluster, &store).await;
    }
    assert!(failures() < 1.0);
    for file in files(&store, "increments") {
        std::fs::remove_file(file).unwrap();
    }
    with_restore_points(&cluster, &store, "a check fails", || failures() >= 1.0).await;
    // The first failed check may have seen only some of the deletions, and then names other offsets.
    with_restore_points(&cluster, &store, "a check names the first offset", || {
        let logs = cluster.logs();
        logs.iter()
            .any(|line| line.text.contains("changes-0 lacks the offsets 0 to"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writer_notices_damaged_records() {
    let store = TempDir::new().unwrap();
    let mut cluster = node(&store).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    produce_values(&mut raw, "orders", 0, &[&"precious".repeat(10_000)]).await;
    // After a restart, the records of the last restore point are uploaded again.
    for _ in 0..3 {
        next_restore_point(&cluster, &store).await;
    }
    // A new process has not used up its share yet.
    cluster.stop_all().await;
    damage_precious_records(&store);
    cluster.restart_all().await;
    with_restore_points(&cluster, &store, "a check reads the records", || {
        let logs = cluster.logs();
        logs.iter().any(|line| line.text.contains("is damaged at byte"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_segment_is_uploaded_again() {
    let store = TempDir::new().unwrap();
    let cluster = node(&store)
        .setting("strom.backup.retention.ms", "500")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[("segment.bytes", "1048576")]).await;
    let value = "v".repeat(600_000);
    for _ in 0..2 {
        produce_values(&mut raw, "orders", 0, &[&value]).await;
    }
    // Segments have their base offset first in their names.
    let first = || files_above(&store, "segments", 500_000).min();
    with_restore_points(&cluster, &store, "a segment is uploaded", || first().is_some()).await;
    let lost = first().unwrap();
    let base = |file: &Path| file.file_name().unwrap().to_string_lossy()[..20].to_owned();
    std::fs::remove_file(&lost).unwrap();
    // If a restore point came before the upload, an increment has both records, and the backup would still be whole.
    for increment in files_above(&store, "increments", 1_000_000) {
        std::fs::remove_file(increment).unwrap();
    }
    with_restore_points(&cluster, &store, "it is uploaded again", || {
        first().is_some_and(|file| base(&file) == base(&lost))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_point_stays_while_another_cluster_is_restored_from_it() {
    let store = TempDir::new().unwrap();
    let mut old = node(&store).start().await;
    next_restore_point(&old, &store).await;
    let mut raw = RawClient::connect(&old.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[]).await;
    produce_values(&mut raw, "orders", 0, &["precious"]).await;
    let time = next_restore_point(&old, &store).await;
    for _ in 0..3 {
        next_restore_point(&old, &store).await;
    }
    old.stop_all().await;
    let (points, expired_ms) = (files(&store, "points"), now_ms() + 1_000);
    // This keeps the restore from finishing.
    damage_precious_records(&store);
    let mut new = single(&store)
        .setting("strom.cluster.id", RESTORED_ID)
        .setting("strom.restore.from", &url(&store))
        .setting("strom.restore.time", &time)
        .allow_log("expiry are paused")
        .allow_log("cannot restore a partition yet")
        .allow_log(BROKEN)
        .start()
        .await;
    let pin = until("there is a pin", || async { files(&store, "pins").pop() }).await;
    new.stop_all().await;
    drop(new);
    let index = pin.file_name().unwrap().to_string_lossy()[..20].to_owned();
    let pinned = points
        .iter()
        .find(|file| file.to_string_lossy().ends_with(&index))
        .unwrap();

    old.restart_all().await;
    with_restore_points(&old, &store, "all could expire", || now_ms() > expired_ms).await;
    let mut raw = RawClient::connect(&old.bootstrap()).await;
    assert_eq!(
        alter_config(&mut raw, (4, ""), "strom.backup.retention.ms", "500").await,
        NONE
    );
    let first = points.iter().min().unwrap();
    with_restore_points(&old, &store, "earlier ones expire", || !first.exists()).await;
    next_restore_point(&old, &store).await;
    assert!(pinned.exists());
    let file = std::fs::File::options().write(true).open(&pin).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    with_restore_points(&old, &store, "the pin lapses", || {
        !pin.exists() && !pinned.exists()
    })
    .await;
}
