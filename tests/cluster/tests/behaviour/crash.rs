//! Crashes under load: every acknowledged record is stored once and in order, and clients see no fatal error.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

use strom_cluster::load::{History, Load};
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::{codes, librdkafka, until};
use strom_testkit::{Cluster, Member, Wiring};

const PARTITIONS: i32 = 3;
const ROUNDS: usize = 3;
const PER_ROUND: u64 = 300;

async fn check_history(cluster: &Cluster, history: &History) {
    assert_eq!(history.failed, Vec::<String>::new(), "errors at the client");
    for partition in 0..PARTITIONS {
        let read = librdkafka::read_partition(&cluster.bootstrap(), "load", partition);
        history.check(partition, &read);
    }
    let total: usize = history.acknowledged.values().map(Vec::len).sum();
    assert!(
        total as u64 >= PER_ROUND * ROUNDS as u64,
        "only {total} acknowledged"
    );
}

/// Kills and restarts `member` in several rounds while a producer sends.
async fn every_acknowledged_record_survives_kills_of(member: Member, wiring: Wiring) {
    let mut cluster = Cluster::builder().wiring(wiring).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "load", PARTITIONS, &[]).await;
    let load = Load::start(&cluster.bootstrap(), "load", PARTITIONS, 0);
    for _ in 0..ROUNDS {
        load.wait_for(PER_ROUND).await;
        cluster.kill(member).await;
        cluster.restart(member).await;
    }
    load.wait_for(PER_ROUND).await;
    let history = load.stop().await;
    cluster.wait_ready().await;
    check_history(&cluster, &history).await;
}

#[tokio::test]
async fn every_acknowledged_record_survives_kills_of_the_standalone() {
    every_acknowledged_record_survives_kills_of(Member::Broker(0), Wiring::InProcess).await;
}

#[tokio::test]
async fn every_acknowledged_record_survives_kills_of_the_broker() {
    every_acknowledged_record_survives_kills_of(Member::Broker(0), Wiring::Grpc).await;
}

#[tokio::test]
async fn every_acknowledged_record_survives_kills_of_the_gateway() {
    every_acknowledged_record_survives_kills_of(Member::Gateway(0), Wiring::Grpc).await;
}

#[tokio::test]
async fn every_acknowledged_record_survives_kills_of_the_controller() {
    every_acknowledged_record_survives_kills_of(Member::Controller(0), Wiring::Grpc).await;
}

#[tokio::test]
async fn every_acknowledged_record_survives_orderly_restarts() {
    let mut cluster = Cluster::builder().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "load", PARTITIONS, &[]).await;
    let load = Load::start(&cluster.bootstrap(), "load", PARTITIONS, 0);
    for _ in 0..ROUNDS {
        load.wait_for(PER_ROUND).await;
        cluster.restart(Member::Broker(0)).await;
    }
    load.wait_for(PER_ROUND).await;
    let history = load.stop().await;
    cluster.wait_ready().await;
    check_history(&cluster, &history).await;
}

/// Returns the largest segment in a broker's directory.
fn segment(broker: &Path) -> PathBuf {
    let partitions = std::fs::read_dir(broker)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let files = partitions.filter(|path| path.is_dir()).flat_map(|dir| {
        let files = std::fs::read_dir(dir).unwrap();
        files.map(|file| file.unwrap().path())
    });
    let segments = files.filter(|path| path.extension().is_some_and(|end| end == "log"));
    let longest = segments.max_by_key(|path| path.metadata().unwrap().len());
    longest.expect("a segment with records")
}

#[tokio::test]
async fn recovery_truncates_only_the_torn_tail() {
    let half_batch = batch(&["torn"]);
    let half_batch = &half_batch[..half_batch.len() / 2];
    // An incomplete batch, a batch that ends in zeros, and random bytes.
    let whole_with_zeros = {
        let mut bytes = batch(&["zeroed"]).to_vec();
        let from = bytes.len() - 6;
        bytes[from..].fill(0);
        bytes
    };
    for torn in [half_batch, &whole_with_zeros, &[0; 4096], &[0xa5; 1000]] {
        let mut cluster = Cluster::builder().start().await;
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        create_topic(&mut raw, "torn", 1, &[]).await;
        for n in 0..10 {
            produce_values(&mut raw, "torn", 0, &[&format!("record {n}")]).await;
        }
        // The write-ahead log has the acknowledged records. They are written to the segment after an idle second.
        let dir = cluster.data_dir(Member::Broker(0)).join("broker");
        let before = 10 * batch(&["record 0"]).len() as u64;
        until("the segment has all records", || async {
            let segment = segment(&dir);
            (segment.metadata().unwrap().len() == before).then_some(())
        })
        .await;
        cluster.kill(Member::Broker(0)).await;
        let segment = segment(&dir);
        OpenOptions::new()
            .append(true)
            .open(&segment)
            .unwrap()
            .write_all(torn)
            .unwrap();
        cluster.restart(Member::Broker(0)).await;
        cluster.wait_ready().await;
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        wait_served(&mut raw, "torn", 0).await;
        assert_eq!(
            segment.metadata().unwrap().len(),
            before,
            "the log ends after the last valid batch"
        );
        let read = read_all(&mut raw, "torn", 0, 0).await;
        let expected: Vec<_> = (0..10).map(|n| (n, format!("record {n}"))).collect();
        assert_eq!(read, expected);
        assert_eq!(produce_values(&mut raw, "torn", 0, &["next"]).await, 10);
    }
}

#[tokio::test]
async fn damage_below_the_flushed_end_is_not_served() {
    let mut cluster = Cluster::builder()
        .allow_log("quarantined")
        .allow_log("replica is out of service")
        .allow_log("cannot assign an epoch in the log")
        .allow_log("a segment is damaged")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "damaged", 1, &[]).await;
    create_topic(&mut raw, "sound", 1, &[]).await;
    produce_values(&mut raw, "sound", 0, &["s"]).await;
    for n in 0..10 {
        produce_values(&mut raw, "damaged", 0, &[&format!("record {n}")]).await;
    }
    // A clean shutdown marks the log as valid. The damage happens afterwards.
    cluster.stop(Member::Broker(0)).await;
    let segment = segment(&cluster.data_dir(Member::Broker(0)).join("broker"));
    let mut bytes = std::fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0xff;
    std::fs::write(&segment, &bytes).unwrap();
    cluster.restart(Member::Broker(0)).await;
    cluster.wait_ready().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    wait_served(&mut raw, "sound", 0).await;
    assert_eq!(read_all(&mut raw, "sound", 0, 0).await, [(0, "s".to_owned())]);
    // The broker may return an error or a batch that fails the client's CRC check, but never wrong data that passes it.
    let data = fetch(&mut raw, "damaged", 0, 0).await;
    if data.error_code == codes::NONE {
        let batches = strom_records::BatchIter::new(data.records.clone().unwrap());
        let bad = batches.filter(|batch| batch.as_ref().is_ok_and(|batch| batch.verify_crc().is_err()));
        assert!(bad.count() <= 1, "only the damaged batch is invalid");
    }
}
