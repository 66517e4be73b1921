//! Corruption of flushed data: the damaged replica is repaired or copied again without losing records.

use std::path::PathBuf;

use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::*;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_kafka_codec::messages::SkipDamageRequest;
use strom_kafka_codec::messages::skip_damage_request::ConfirmedOffsets;
use strom_testkit::{Cluster, Wiring};

use crate::command_line::{strom, succeeds};

const TOPIC: &str = "rotten";
const RECORDS: i64 = 20;
/// The position of the magic byte in a batch, which a read checks even without verifying the CRC.
const MAGIC_AT: usize = 16;

async fn cluster_with_records() -> Cluster {
    let cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        // Otherwise recovery would repair the damage from the write-ahead log.
        .setting("strom.log.wal.bytes", "0")
        // Otherwise the scrub could find the damage first.
        .setting("strom.scrub.interval.ms", "0")
        .allow_log("quarantined")
        .allow_log("replica is out of service")
        .allow_log("cannot read the log")
        .allow_log("cannot read for a follower")
        .allow_log("a segment is damaged")
        .allow_log("repaired damaged records")
        .allow_log("a replica with a damaged log is fetched again")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, TOPIC, 1, &[("segment.bytes", "1048576")]).await;
    for n in 0..RECORDS {
        produce_values(&mut raw, TOPIC, 0, &[&value(n)]).await;
    }
    wait_in_sync(&cluster, TOPIC, 3).await;
    cluster
}

/// A value long enough that the log has two segments, because opening a log validates the active one.
fn value(n: i64) -> String {
    format!("{n:0>60000}")
}

/// Returns the topic's log directories on a broker: those in use and those that were set aside.
fn directories(cluster: &Cluster, id: i32) -> (Vec<PathBuf>, Vec<PathBuf>) {
    let dir = cluster.data_dir(broker(id)).join("broker");
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let partitions = entries.filter(|path| segment(path).exists());
    partitions.partition(|path| !path.to_string_lossy().ends_with("-damaged"))
}

fn segment(partition: &std::path::Path) -> PathBuf {
    partition.join("00000000000000000000.log")
}

fn stored(cluster: &Cluster, broker: i32) -> Vec<u8> {
    let (logs, _) = directories(cluster, broker);
    assert_eq!(logs.len(), 1, "one log on broker {broker}");
    std::fs::read(segment(&logs[0])).unwrap()
}

/// Changes one byte in the log of a stopped broker. `choose` returns its position.
fn corrupt(cluster: &Cluster, broker: i32, choose: impl Fn(&[u8]) -> usize) {
    let mut bytes = stored(cluster, broker);
    let at = choose(&bytes);
    bytes[at] ^= 0xff;
    let (logs, _) = directories(cluster, broker);
    std::fs::write(segment(&logs[0]), bytes).unwrap();
}

/// The position of the `nth` batch.
fn batch_at(bytes: &[u8], nth: usize) -> usize {
    (0..nth).fold(0, |at, _| {
        let length: [u8; 4] = bytes[at + 8..at + 12].try_into().unwrap();
        at + 12 + usize::try_from(u32::from_be_bytes(length)).unwrap()
    })
}

async fn check_all_read(cluster: &Cluster) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    // Clients may learn of a new leader shortly before it accepts requests.
    until("the leader serves", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        (fetch(&mut raw, TOPIC, 0, 0).await.error_code == NONE).then_some(())
    })
    .await;
    let expected: Vec<_> = (0..RECORDS).map(|n| (n, value(n))).collect();
    assert_eq!(read_all(&mut raw, TOPIC, 0, 0).await, expected);
}

#[tokio::test]
async fn a_replica_found_damaged_by_recovery_is_copied_again() {
    let mut cluster = cluster_with_records().await;
    let leader = wait_in_sync(&cluster, TOPIC, 3).await;
    let follower = (leader + 1) % 3;
    cluster.kill(broker(follower)).await;
    corrupt(&cluster, follower, |bytes| bytes.len() / 2);
    cluster.restart(broker(follower)).await;
    let leader = wait_in_sync(&cluster, TOPIC, 3).await;
    until("the damaged log is replaced, and deleted", || async {
        let (logs, set_aside) = directories(&cluster, follower);
        let copy = logs.first().and_then(|log| std::fs::read(segment(log)).ok());
        (set_aside.is_empty() && copy == Some(stored(&cluster, leader))).then_some(())
    })
    .await;
    check_all_read(&cluster).await;
    // The checkpoint of the old log was deleted, so the new log is not considered damaged.
    cluster.kill(broker(follower)).await;
    cluster.restart(broker(follower)).await;
    wait_in_sync(&cluster, TOPIC, 3).await;
    assert_eq!(directories(&cluster, follower).1.len(), 0);
}

#[tokio::test]
async fn a_leader_found_damaged_by_a_read_is_repaired_in_place() {
    let mut cluster = cluster_with_records().await;
    let preferred = wait_in_sync(&cluster, TOPIC, 3).await;
    // After a clean shutdown the log is not validated before it is read.
    cluster.stop(broker(preferred)).await;
    corrupt(&cluster, preferred, |bytes| batch_at(bytes, 10) + MAGIC_AT);
    cluster.restart(broker(preferred)).await;
    wait_in_sync(&cluster, TOPIC, 3).await;
    let bootstrap = cluster.bootstrap();
    until("the preferred leader leads again", || async {
        elect_leaders(&cluster, PREFERRED).await;
        (wait_in_sync(&cluster, TOPIC, 3).await == preferred).then_some(())
    })
    .await;
    let follower = (preferred + 1) % 3;
    until("a read finds the damage, and it is repaired", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        fetch(&mut raw, TOPIC, 0, 10).await;
        (stored(&cluster, preferred) == stored(&cluster, follower)).then_some(())
    })
    .await;
    check_all_read(&cluster).await;
    assert_eq!(wait_in_sync(&cluster, TOPIC, 3).await, preferred);
}

#[tokio::test]
async fn damage_on_all_replicas_is_skipped_once_all_have_confirmed_it() {
    let mut cluster = cluster_with_records().await;
    cluster.allow_log("skipped damaged records");
    for id in 0..3 {
        cluster.stop(broker(id)).await;
        corrupt(&cluster, id, |bytes| batch_at(bytes, 10) + MAGIC_AT);
        cluster.restart(broker(id)).await;
        wait_in_sync(&cluster, TOPIC, 3).await;
    }
    let leader = wait_in_sync(&cluster, TOPIC, 3).await;
    let (follower, bootstrap) = ((leader + 1) % 3, cluster.bootstrap());
    let request = SkipDamageRequest {
        topic: TOPIC.into(),
        partition: 0,
        confirmed: vec![ConfirmedOffsets {
            start_offset: 10,
            end_offset: 11,
        }],
    };
    cluster.stop(broker(follower)).await;
    until("the stopped replica is the obstacle", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        fetch(&mut raw, TOPIC, 0, 10).await;
        let refusal = raw.call(0, &request).await.error_message?;
        refusal.as_str().contains("may have the records").then_some(())
    })
    .await;
    cluster.restart(broker(follower)).await;
    until("the damage is skipped", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        (raw.call(0, &request).await.error_code == NONE).then_some(())
    })
    .await;
    let mut raw = RawClient::connect(&bootstrap).await;
    let expected = (0..RECORDS).filter(|n| *n != 10).map(|n| (n, value(n)));
    assert_eq!(read_all(&mut raw, TOPIC, 0, 0).await, Vec::from_iter(expected));
    until("the follower has copied the new segment", || async {
        let (logs, _) = directories(&cluster, follower);
        let copy = std::fs::read(segment(logs.first()?)).ok()?;
        copy.starts_with(&stored(&cluster, leader)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_command_skips_only_what_all_replicas_lack_and_a_move_gets_past_it() {
    let mut cluster = cluster_with_records().await;
    cluster.allow_log("skipped damaged records");
    assert_eq!(reassign(&cluster, TOPIC, 0, Some(&[0, 1])).await, NONE);
    wait_in_sync(&cluster, TOPIC, 2).await;
    for (id, batches) in [(0, [9, 10]), (1, [10, 11])] {
        cluster.stop(broker(id)).await;
        for nth in batches {
            corrupt(&cluster, id, |bytes| batch_at(bytes, nth) + MAGIC_AT);
        }
        cluster.restart(broker(id)).await;
        wait_in_sync(&cluster, TOPIC, 2).await;
    }
    let command = format!("topic skip-damage {TOPIC} -p 0");
    let shown = until("the leader knows of the damage", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        fetch(&mut raw, TOPIC, 0, 10).await;
        let (_, text) = strom(&cluster, &format!("{command} --dry-run")).await;
        text.contains("FIRST-OFFSET").then_some(text)
    })
    .await;
    assert_eq!(
        Vec::from_iter(shown.split_whitespace()),
        ["FIRST-OFFSET", "LAST-OFFSET", "10", "10"]
    );
    let done = succeeds(&cluster, &format!("{command} --yes")).await;
    assert!(done.contains("damage skipped"), "{done}");

    assert_eq!(reassign(&cluster, TOPIC, 0, Some(&[2])).await, NONE);
    until("the new replica serves", || async {
        let has_moved = leader_and_isr(&cluster, TOPIC).await == (2, vec![2]);
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        (has_moved && fetch(&mut raw, TOPIC, 0, 0).await.error_code == NONE).then_some(())
    })
    .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let expected = (0..RECORDS).filter(|n| *n != 10).map(|n| (n, value(n)));
    assert_eq!(read_all(&mut raw, TOPIC, 0, 0).await, Vec::from_iter(expected));
}
