//! `strom mirror append-late` appends each late record once, and the other commands wait for it.

use strom_cli::ExitCode;
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_records::{BatchBuilder, NewRecord};
use strom_testkit::Cluster;
use strom_types::ProducerBatch;
use tempfile::TempDir;

use super::{
    CREATE, DIVERGED, MIRROR, PROMOTE, PROMOTED, TOPIC, add_third_partition, alter, forwarding_target,
    partitions, read, source, switch, target, wait_copied, write,
};
use crate::command_line::{strom, succeeds};

const APPEND: &str = "append-late old --all --yes";
const PROGRESS: &str = "__strom_late_records";

async fn mirror(cluster: &Cluster, folder: &TempDir, line: &str, expected: ExitCode) -> String {
    let file = folder.path().join(format!("{MIRROR}.properties"));
    let line = format!("mirror {line} --source-config {}", file.display());
    let (code, text) = Box::pin(strom(cluster, &line)).await;
    assert_eq!(code, expected, "{line}: {text}");
    text
}

async fn values(cluster: &Cluster) -> Vec<String> {
    let [first, _] = read(cluster).await;
    first.into_iter().map(|(_, value)| value).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn late_records_are_appended_once_and_without_those_of_the_reverse_copy() {
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    write(&source, batch(&["copied"])).await;
    let target = forwarding_target(&source, &folder).await;
    mirror(&target, &folder, APPEND, ExitCode::Ok).await;
    switch(&target, PROMOTE, PROMOTED).await;
    write(&source, batch(&["late"])).await;
    until("the partition has diverged", || async {
        (partitions(&target).await?[0].state == DIVERGED).then_some(())
    })
    .await;

    // The source gets what a pipeline would have had in flight. Then the producer itself moves there.
    let (id, epoch) = init_producer_id(&mut RawClient::connect(&target.bootstrap()).await).await;
    let reverse = ProducerBatch::of_reverse_copy(write(&target, batch(&["plain"])).await);
    write(&target, sequenced(id, epoch, 0, &["idempotent"])).await;
    write(
        &source,
        sequenced(reverse.id.get(), reverse.epoch.get(), 0, &["plain"]),
    )
    .await;
    write(&source, sequenced(id, epoch, 0, &["idempotent"])).await;
    write(&source, sequenced(id, epoch, 1, &["moved"])).await;

    let checked = mirror(&target, &folder, "check old", ExitCode::Ok).await;
    assert!(checked.contains("append-late"), "{checked}");
    mirror(&target, &folder, "delete old --yes", ExitCode::Failed).await;
    for _ in 0..2 {
        mirror(&target, &folder, APPEND, ExitCode::Ok).await;
        assert_eq!(
            values(&target).await,
            ["copied", "plain", "idempotent", "late", "moved"]
        );
    }
    let checked = mirror(&target, &folder, "check old", ExitCode::Ok).await;
    assert!(!checked.contains("append-late"), "{checked}");
    mirror(&target, &folder, "delete old --yes", ExitCode::Ok).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_continues_after_one_that_was_killed_before_or_after_its_write() {
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    let mut target = target(&source, &folder).await;
    target.allow_log("mirror");
    assert_eq!(alter(&target, CREATE).await, NONE);
    wait_copied(&source, &target).await;
    switch(&target, PROMOTE, PROMOTED).await;
    write(&source, batch(&["a"])).await;
    mirror(&target, &folder, APPEND, ExitCode::Ok).await;
    let mut raw = RawClient::connect(&target.bootstrap()).await;
    let key = format!("{}/0", describe_topic(&mut raw, TOPIC, false).await.topic_id);
    for (late, has_written) in [(["b", "c"], true), (["d", "e"], false)] {
        // Both logs end at this offset. The killed run has announced only the first record.
        let offset = write(&source, batch(&late)).await;
        let (id, epoch) = init_producer_id(&mut raw).await;
        let (value, mut checkpoint) = (
            format!("{offset} {} {id} {offset}", offset + 1),
            BatchBuilder::new(),
        );
        let record = NewRecord {
            timestamp: now_ms(),
            key: Some(key.as_bytes()),
            value: Some(value.as_bytes()),
            headers: &[],
        };
        checkpoint.push(&record).unwrap();
        let stored = produce(&mut raw, PROGRESS, 0, checkpoint.build().unwrap()).await;
        assert_eq!(stored.error_code, NONE);
        let announced = sequenced(id, epoch, 0, &late[..1]);
        if has_written {
            write(&target, announced.clone()).await;
        }
        mirror(&target, &folder, APPEND, ExitCode::Ok).await;
        assert_eq!(write(&target, announced).await, offset, "a delayed request");
    }
    assert_eq!(values(&target).await, ["a", "b", "c", "d", "e"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_only_this_cluster_has_does_not_prevent_the_deletion() {
    let (folder, source) = (TempDir::new().unwrap(), source().await);
    let mut target = target(&source, &folder).await;
    target.allow_log("mirror");
    assert_eq!(alter(&target, CREATE).await, NONE);
    wait_copied(&source, &target).await;
    switch(&target, PROMOTE, PROMOTED).await;
    add_third_partition(&mut RawClient::connect(&target.bootstrap()).await).await;
    until("the leaders know the source's ends", || async {
        let partitions = partitions(&target).await?;
        let known = partitions.iter().filter(|one| one.source_end_offset == 0);
        (known.count() == 3).then_some(())
    })
    .await;
    Box::pin(succeeds(&target, "mirror delete old --yes")).await;
}
