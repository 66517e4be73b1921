//! What a promotion waits for, and a reverse copy whose source refuses a batch.

use std::fs;
use std::path::{Path, PathBuf};

use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_testkit::Cluster;
use tempfile::TempDir;

use super::{
    COPYING, CREATE, DIVERGED, MIRROR, PROMOTE, PROMOTED, REVERT, TOPIC, alter, alter_with,
    forwarding_target, partitions, read, source, switch, target_with, wait_copied, write,
};

const PROMOTE_WHEN_QUIET: i8 = 10;

async fn wait_detail(cluster: &Cluster, text: &str) {
    until("the first partition reports why it waits", || async {
        partitions(cluster).await?[0].detail.contains(text).then_some(())
    })
    .await;
}

async fn limit_batches(cluster: &Cluster, bytes: &str) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(
        alter_config(&mut raw, (TOPIC_RESOURCE, TOPIC), "max.message.bytes", bytes).await,
        NONE
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_partition_without_records_is_promoted_without_a_quiet_minute() {
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    let mut old = RawClient::connect(&source.bootstrap()).await;
    produce_values(&mut old, TOPIC, 0, &["direct"]).await;
    let target = forwarding_target(&source, &folder).await;
    assert_eq!(alter(&target, PROMOTE_WHEN_QUIET).await, NONE);
    wait_detail(&target, "a minute without direct writes").await;
    until("the second partition is promoted", || async {
        (partitions(&target).await?[1].state == PROMOTED).then_some(())
    })
    .await;
    assert_eq!(write(&target, batch(&["forwarded"])).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_batch_stops_the_reverse_copy_until_the_source_accepts_it() {
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    limit_batches(&source, "500").await;
    let target = forwarding_target(&source, &folder).await;
    switch(&target, PROMOTE, PROMOTED).await;
    limit_batches(&target, "5000").await;

    // The batches pile up, so that they could be sent together.
    let file = folder.path().join(format!("{MIRROR}.properties"));
    let connection = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    wait_detail(&target, "cannot read").await;
    write(&target, batch(&["first"])).await;
    let large = batch(&[&"x".repeat(1_000)]);
    until("the higher limit applies", || async {
        let mut raw = RawClient::connect(&target.bootstrap()).await;
        (produce(&mut raw, TOPIC, 0, large.clone()).await.error_code == NONE).then_some(())
    })
    .await;
    write(&target, batch(&["last"])).await;
    fs::write(&file, connection).unwrap();

    wait_detail(&target, "refuses the batch at offset 1").await;
    assert_eq!(read(&source).await[0], [(0, "first".to_owned())]);
    limit_batches(&source, "5000").await;
    switch(&target, REVERT, COPYING).await;
    assert_eq!(read(&target).await, read(&source).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_source_refuses_a_batch_that_would_get_another_offset() {
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    let target = forwarding_target(&source, &folder).await;
    switch(&target, PROMOTE, PROMOTED).await;
    write(&target, batch(&["first"])).await;
    until("the record is copied back", || async {
        (partitions(&target).await?[0].source_end_offset == 1).then_some(())
    })
    .await;
    write(&source, batch(&["direct"])).await;
    assert_eq!(write(&target, batch(&["second"])).await, 1);
    until("the partition has diverged", || async {
        (partitions(&target).await?[0].state == DIVERGED).then_some(())
    })
    .await;
    assert_eq!(
        read(&source).await[0],
        [(0, "first".to_owned()), (1, "direct".to_owned())]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_deleted_only_after_they_are_copied_back() {
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    let target = forwarding_target(&source, &folder).await;
    switch(&target, PROMOTE, PROMOTED).await;
    let file = folder.path().join(format!("{MIRROR}.properties"));
    let connection = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    wait_detail(&target, "cannot read").await;
    let of_producer = |sequence| sequenced(1 << 50, 0, sequence, &["value"]);
    write(&target, of_producer(0)).await;
    let mut new = RawClient::connect(&target.bootstrap()).await;
    assert_eq!(delete_records(&mut new, TOPIC, 0, -1).await.1, REQUEST_TIMED_OUT);
    assert_eq!(list_offset(&mut new, TOPIC, 0, -2).await.offset, 0);

    fs::write(&file, connection).unwrap();
    until("the record is deleted", || async {
        let mut new = RawClient::connect(&target.bootstrap()).await;
        (delete_records(&mut new, TOPIC, 0, -1).await == (1, NONE)).then_some(())
    })
    .await;
    assert_eq!(read(&source).await[0], [(0, "value".to_owned())]);
    switch(&target, REVERT, COPYING).await;
    assert_eq!(write(&target, of_producer(1)).await, 1);
}

fn paths_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Waits until the segments of each broker hold exactly the `expected` ones of these `values`.
async fn wait_stored(cluster: &Cluster, values: &[&str], expected: &[&str]) {
    let has_expected = |broker: u16| {
        let mut dirs = paths_in(&cluster.log_dir(broker, 0));
        dirs.retain(|dir| dir.extension().is_none_or(|end| end != "deleted"));
        let mut text = String::new();
        for file in dirs.iter().flat_map(|dir| paths_in(dir)) {
            if file.extension().is_some_and(|end| end == "log") {
                // Compaction may have removed the file meanwhile.
                text.push_str(&String::from_utf8_lossy(&fs::read(file).unwrap_or_default()));
            }
        }
        values
            .iter()
            .all(|value| text.contains(*value) == expected.contains(value))
    };
    let check = || std::future::ready((0..3).all(has_expected).then_some(()));
    until(&format!("all replicas have {expected:?}"), check).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_compact_records_only_after_they_are_copied_back() {
    // All have the same key, and each one fills a segment.
    let values = ["<first>", "<copied>", "<held>", "<newer>", "<active>"];
    let large = |value: &str| batch(&[&format!("{value}{}", " ".repeat(600_000))]);
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    for value in &values[..2] {
        write(&source, large(value)).await;
    }
    let settings = [
        ("log.cleaner.backoff.ms", "50"),
        ("log.cleaner.min.cleanable.ratio", "0"),
        ("log.segment.bytes", "1048576"),
        ("strom.log.wal.bytes", "0"),
    ];
    let mut target = target_with(&source, &folder, &settings).await;
    target.allow_log("mirror");
    target.allow_log("copied");
    assert_eq!(alter_with(&target, CREATE, true).await, NONE);
    wait_copied(&source, &target).await;
    switch(&target, PROMOTE, PROMOTED).await;
    let file = folder.path().join(format!("{MIRROR}.properties"));
    let connection = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    wait_detail(&target, "cannot read").await;
    for value in &values[2..] {
        write(&target, large(value)).await;
    }
    wait_stored(&target, &values, &values).await;

    // The pass that removes the first record sees all later ones.
    let mut new = RawClient::connect(&target.bootstrap()).await;
    assert_eq!(
        alter_config(&mut new, (TOPIC_RESOURCE, TOPIC), "cleanup.policy", "compact").await,
        NONE
    );
    wait_stored(&target, &values, &values[1..]).await;

    fs::write(&file, connection).unwrap();
    wait_stored(&target, &values, &values[3..]).await;
    until("the source has all records", || async {
        let [records, _] = read(&source).await;
        let copied = records.iter().map(|(_, value)| value.trim_end());
        copied.eq(values).then_some(())
    })
    .await;
}
