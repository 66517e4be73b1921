//! A full disk: appends fail, no records are lost, reads and deletions still work, and the node keeps running.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use strom_cluster::codes::*;
use strom_cluster::group;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_testkit::{Cluster, Member, Wiring};

in_both_wirings!(
    appends_fail_but_reads_work_once_the_disk_reserve_is_reached,
    the_reserve_can_be_changed_at_run_time,
    a_disk_filled_to_its_reserve_loses_nothing_and_recovers_after_deletions,
    a_disk_filled_to_the_last_byte_loses_nothing_and_recovers_after_deletions,
);

const FULL: &str = "disk is full";

async fn appends_fail_but_reads_work_once_the_disk_reserve_is_reached(wiring: Wiring) {
    let mut cluster = Cluster::builder().wiring(wiring).allow_log(FULL).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "kept", 1, &[]).await;
    create_topic(&mut raw, "dropped", 1, &[]).await;
    for n in 0..5 {
        produce_values(&mut raw, "kept", 0, &[&format!("record {n}")]).await;
    }
    cluster.set("strom.disk.reserve.bytes", &i64::MAX.to_string());
    cluster.restart(Member::Broker(0)).await;
    cluster.wait_ready().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    wait_served(&mut raw, "kept", 0).await;
    for _ in 0..3 {
        let refused = produce(&mut raw, "kept", 0, batch(&["too much"])).await;
        assert_eq!(
            (refused.error_code, refused.base_offset),
            (KAFKA_STORAGE_ERROR, -1)
        );
    }
    let read = read_all(&mut raw, "kept", 0, 0).await;
    assert_eq!(
        read.len(),
        5,
        "reads still work and return no rejected record: {read:?}"
    );
    assert_eq!(delete_records(&mut raw, "kept", 0, 2).await, (2, NONE));
    assert_eq!(delete_topic(&mut raw, "dropped").await, NONE);

    cluster.set("strom.disk.reserve.bytes", "0");
    cluster.restart(Member::Broker(0)).await;
    cluster.wait_ready().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    wait_served(&mut raw, "kept", 0).await;
    assert_eq!(produce_values(&mut raw, "kept", 0, &["room again"]).await, 5);
    assert_eq!(read_all(&mut raw, "kept", 0, 2).await.len(), 4);
}

#[tokio::test]
async fn a_leader_with_a_full_disk_hands_over_leadership() {
    let cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        // The full broker does not accept records as a follower either, so this record removes it from the ISR.
        .setting("replica.lag.time.max.ms", "2000")
        .allow_log(FULL)
        .start()
        .await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, "t", 1, &[]).await;
    produce_values(&mut raw, "t", 0, &["first"]).await;
    let leader_of = async || {
        let mut raw = RawClient::connect(&bootstrap).await;
        describe_topic(&mut raw, "t", false).await.partitions[0].leader_id
    };
    let full = leader_of().await;
    let (of, huge) = (full.to_string(), i64::MAX.to_string());
    let reserve = "strom.disk.reserve.bytes";
    assert_eq!(
        alter_config(&mut raw, (BROKER_RESOURCE, &of), reserve, &huge).await,
        NONE
    );
    until("another broker leads", || async {
        let leader = leader_of().await;
        (leader >= 0 && leader != full).then_some(())
    })
    .await;
    until("records are taken again", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        let code = produce(&mut raw, "t", 0, batch(&["second"])).await.error_code;
        (code == NONE).then_some(())
    })
    .await;
    let mut raw = RawClient::connect(&bootstrap).await;
    let read = read_all(&mut raw, "t", 0, 0).await;
    assert_eq!(read[0], (0, "first".to_owned()));
}

#[tokio::test]
async fn a_group_starts_and_commits_when_all_disks_are_full() {
    let cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("offsets.topic.num.partitions", "1")
        .setting("offsets.topic.replication.factor", "3")
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "3")
        .setting("group.initial.rebalance.delay.ms", "0")
        .setting("strom.disk.reserve.bytes", &i64::MAX.to_string())
        .allow_log(FULL)
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", 1, &[]).await;
    let mut member = group::Member::new("archiver");
    assert_eq!(member.join(&mut raw).await.error_code, NONE);
    let synced = member.sync(&mut raw, &[(member.id.as_str(), b"a")]).await;
    assert_eq!(synced.error_code, NONE);
    assert_eq!(member.commit(&mut raw, "t", 0, "").await, NONE);
}

async fn the_reserve_can_be_changed_at_run_time(wiring: Wiring) {
    let cluster = Cluster::builder().wiring(wiring).allow_log(FULL).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", 1, &[]).await;
    let huge = i64::MAX.to_string();
    // First the default of all brokers, then this broker's own value, which takes precedence.
    for (of, reserve, expected) in [
        ("", huge.as_str(), KAFKA_STORAGE_ERROR),
        ("0", "0", NONE),
        ("0", &huge, KAFKA_STORAGE_ERROR),
        ("0", "1000", NONE),
    ] {
        let key = "strom.disk.reserve.bytes";
        assert_eq!(
            alter_config(&mut raw, (BROKER_RESOURCE, of), key, reserve).await,
            NONE
        );
        let bootstrap = cluster.bootstrap();
        until(&format!("error {expected} with {reserve}"), || async {
            let mut raw = RawClient::connect(&bootstrap).await;
            let code = produce(&mut raw, "t", 0, batch(&["v"])).await.error_code;
            assert!(
                [NONE, KAFKA_STORAGE_ERROR].contains(&code),
                "error {code} with {reserve}"
            );
            (code == expected).then_some(())
        })
        .await;
    }
}

/// A small tmpfs that is unmounted when dropped.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount(mib: u32) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let size = format!("size={mib}m");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "tmpfs"])
            .arg(dir.path())
            .status();
        mounted
            .is_ok_and(|status| status.success())
            .then(|| SmallDisk(dir))
    }

    fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because files may still be open when a test fails.
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

async fn a_disk_filled_to_its_reserve_loses_nothing_and_recovers_after_deletions(wiring: Wiring) {
    fill_up(wiring, 12 << 20, &[KAFKA_STORAGE_ERROR]).await;
}

/// Without a reserve the write itself fails. Those records may or may not be stored, and the producer gets an error
/// immediately. Later records are rejected.
async fn a_disk_filled_to_the_last_byte_loses_nothing_and_recovers_after_deletions(wiring: Wiring) {
    fill_up(wiring, 0, &[KAFKA_STORAGE_ERROR, REQUEST_TIMED_OUT]).await;
}

async fn fill_up(wiring: Wiring, reserve: u64, refusals: &[i16]) {
    let Some(disk) = SmallDisk::mount(40) else {
        assert!(std::env::var_os("CI").is_none(), "cannot mount a tmpfs");
        eprintln!("SKIPPED: a small tmpfs cannot be mounted here; this test needs root");
        return;
    };
    let occupied = disk.path().join("somebody-elses");
    std::fs::write(&occupied, vec![1; 8 << 20]).unwrap();
    let builder = Cluster::builder().wiring(wiring).data_dir(disk.path());
    let mut cluster = builder
        .setting("strom.disk.reserve.bytes", &reserve.to_string())
        .allow_log(FULL)
        .allow_log("No space left on device")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "kept", 1, &[]).await;
    create_topic(&mut raw, "ballast", 1, &[]).await;
    let mut acknowledged = Vec::new();
    produce_until_full(&mut raw, &mut acknowledged, refusals).await;
    assert!(acknowledged.len() > 20, "only {} records fit", acknowledged.len());
    check(&mut raw, &acknowledged).await;

    std::fs::remove_file(&occupied).unwrap();
    let fitted = acknowledged.len();
    takes_writes_again(&cluster, "room without a restart").await;
    produce_until_full(&mut raw, &mut acknowledged, refusals).await;
    assert!(
        acknowledged.len() > fitted + 5,
        "{} after {fitted}",
        acknowledged.len()
    );
    check(&mut raw, &acknowledged).await;

    // This also holds after a crash with a full disk.
    cluster.kill(Member::Broker(0)).await;
    cluster.restart(Member::Broker(0)).await;
    cluster.wait_ready().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    wait_served(&mut raw, "kept", 0).await;
    check(&mut raw, &acknowledged).await;
    assert_eq!(delete_topic(&mut raw, "ballast").await, NONE);
    let end = takes_writes_again(&cluster, "room after a deletion").await;
    check(&mut raw, &acknowledged).await;
    assert_eq!(fetch(&mut raw, "kept", 0, end).await.error_code, NONE);
    drop(cluster);
}

/// Produces until the disk is full. Three of four records go to a topic that is deleted later. The error for a full
/// disk must arrive immediately, not after the request's timeout.
async fn produce_until_full(raw: &mut RawClient, acknowledged: &mut Vec<(i64, usize)>, refusals: &[i16]) {
    let large = "x".repeat(100_000);
    let first = acknowledged.len() * 4;
    let mut refused = 0;
    for n in first.. {
        assert!(n < first + 500, "50 MB on a disk of 40 MiB");
        let topic = if n % 4 == 0 { "kept" } else { "ballast" };
        let mut request = produce_request(topic, 0, batch(&[&format!("{n} {large}")]), -1);
        request.timeout_ms = 120_000;
        let started = Instant::now();
        let reply = raw.call(PRODUCE, &request).await;
        let reply = reply
            .responses
            .first()
            .unwrap()
            .partition_responses
            .first()
            .unwrap();
        match (reply.error_code, topic) {
            (NONE, "kept") => acknowledged.push((reply.base_offset, n)),
            (NONE, _) => {}
            (code, _) => {
                assert!(refusals.contains(&code), "error {code} after {n}");
                assert!(
                    started.elapsed() < Duration::from_secs(30),
                    "{:?}",
                    started.elapsed()
                );
                assert!(
                    refused == 0 || code == KAFKA_STORAGE_ERROR,
                    "error {code} on a disk known to be full"
                );
                refused += 1;
                if refused == 3 {
                    return;
                }
            }
        }
    }
}

/// Waits until a record is accepted again and returns its offset.
async fn takes_writes_again(cluster: &Cluster, what: &str) -> i64 {
    let bootstrap = cluster.bootstrap();
    let reply = until(what, || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        Some(produce(&mut raw, "kept", 0, batch(&["room again"])).await)
            .filter(|reply| reply.error_code == NONE)
    });
    reply.await.base_offset
}

/// Checks that every acknowledged record has the offset of its acknowledgement.
async fn check(raw: &mut RawClient, acknowledged: &[(i64, usize)]) {
    let read = read_all(raw, "kept", 0, 0).await;
    for (offset, n) in acknowledged {
        let found = read.iter().find(|(at, _)| at == offset);
        let (_, value) = found.unwrap_or_else(|| panic!("record {n} at {offset} is lost"));
        assert!(
            value.starts_with(&format!("{n} ")),
            "a different record than {n} at {offset}"
        );
    }
}
