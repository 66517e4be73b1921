//! What a promotion waits for, and a reverse copy whose source refuses a batch.

use std::fs;

use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_testkit::Cluster;
use tempfile::TempDir;

use super::{
    COPYING, MIRROR, PROMOTE, PROMOTED, REVERT, TOPIC, alter, forwarding_target, partitions, read, source,
    switch, write,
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
