//! Retention: the leader decides, all replicas follow, and only old, committed records are deleted.

use strom_broker_core::partition::OffsetLookup;
use strom_log::{LeaderAppend, LogDirs};
use strom_replication::Acks;
use strom_types::{ErrorCode, WallMs};

use super::cluster::{Cluster, Settings, eventually};
use super::writing::{Writer, batch};
use crate::tasks::check_retention;

/// Timestamp of the writer's records.
const WRITTEN_AT: i64 = 1_700_000_000_000;
const MIB: u64 = 1 << 20;

fn check(cluster: &Cluster, id: i32, now: i64) {
    let node = cluster.node(id);
    check_retention(
        &LogDirs::from(node.dir.clone()),
        &node.partitions.all(),
        WallMs(now),
    );
}

async fn written(topic_configs: &[(&'static str, &'static str)], records: u8) -> (Cluster, Writer) {
    let cluster = Cluster::start(Settings {
        topic_configs: topic_configs.to_vec(),
        ..Settings::default()
    });
    let mut writer = Writer::new();
    for value in 0..records {
        let leader = cluster.partition(1, 0);
        writer.write(&leader, Acks::All, &[value; 100_000]).unwrap();
        writer.outcome().await.unwrap();
    }
    cluster.converge().await;
    (cluster, writer)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_limit_applies_to_every_replica() {
    let limits = [
        ("segment.bytes", "1048576"),
        ("retention.bytes", "2097152"),
        ("file.delete.delay.ms", "0"),
    ];
    let (cluster, mut writer) = written(&limits, 50).await;
    let start_of = |id| cluster.partition(id, 0).log().log_start_offset();
    for follower in [2, 3] {
        check(&cluster, follower, WRITTEN_AT);
        assert_eq!(start_of(follower), 0, "followers do not decide");
    }
    check(&cluster, 1, WRITTEN_AT);
    let start = start_of(1);
    assert!(start > 0);
    cluster.converge().await;
    for id in 1..=3 {
        let size = || cluster.partition(id, 0).log().size_bytes();
        eventually(|| format!("{id} has {} bytes", size()), || size() < 3 * MIB).await;
        let used = || cluster.node(id).disk.used_bytes();
        eventually(|| format!("{id} takes {} bytes", used()), || used() < 5 * MIB).await;
    }
    // Consumers whose position was deleted get this error.
    let leader = cluster.partition(1, 0);
    let earliest = OffsetLookup {
        timestamp: -2,
        leader_epoch: None,
        read_committed: false,
    };
    assert_eq!(leader.list_offset(earliest, None).unwrap().offset, start);
    let read = leader.log().read(start - 1, 1, 50, true).unwrap_err();
    assert_eq!(read.code(), ErrorCode::OffsetOutOfRange);
    writer.write(&leader, Acks::All, b"more").unwrap();
    assert_eq!(writer.outcome().await.unwrap().base_offset, 50);
    // A follower that was disconnected takes over the log start offset of the others.
    let disk = cluster.kill(3, Some(7));
    cluster.restart(3, disk);
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_topic_is_emptied_and_continues_at_its_offset() {
    let (cluster, mut writer) = written(&[("retention.ms", "1000"), ("file.delete.delay.ms", "0")], 5).await;
    check(&cluster, 1, WRITTEN_AT + 1_000);
    assert_eq!(
        cluster.partition(1, 0).log().log_start_offset(),
        0,
        "not too old yet"
    );
    check(&cluster, 1, WRITTEN_AT + 1_001);
    cluster.converge().await;
    for id in 1..=3 {
        // Followers delete their last segment at their own check.
        eventually(
            || format!("{id} is empty"),
            || {
                check(&cluster, id, WRITTEN_AT);
                cluster.partition(id, 0).log().size_bytes() == 0
            },
        )
        .await;
        assert_eq!(cluster.partition(id, 0).log().log_start_offset(), 5);
    }
    for (id, power_loss) in [(2, None), (3, Some(1))] {
        let disk = cluster.kill(id, power_loss);
        cluster.restart(id, disk);
    }
    cluster.converge().await;
    let leader = cluster.partition(1, 0);
    writer.write(&leader, Acks::All, b"next").unwrap();
    assert_eq!(writer.outcome().await.unwrap().base_offset, 5);
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_and_uncommitted_records_remain() {
    let far_ahead = WRITTEN_AT * 2;
    let (compacted, _) = written(&[("cleanup.policy", "compact"), ("retention.ms", "1")], 0).await;
    let leader = compacted.partition(1, 0);
    assert!(!leader.config().cleanup_policy.delete);
    let by = LeaderAppend {
        leader_epoch: leader.leader().1,
        now: WallMs(WRITTEN_AT),
        log_append_time: false,
    };
    leader.log().append_as_leader(batch(&[b"x"]), by).unwrap();
    leader.log_advanced();
    eventually(|| "committed".into(), || leader.high_watermark() == 1).await;
    check(&compacted, 1, far_ahead);
    assert_eq!(leader.log().log_start_offset(), 0);

    let (cluster, writer) = written(&[("retention.ms", "1"), ("retention.bytes", "0")], 3).await;
    for follower in [2, 3] {
        cluster.cut(follower, 1).await;
    }
    let leader = cluster.partition(1, 0);
    writer.write(&leader, Acks::Leader, b"not committed").unwrap();
    check(&cluster, 1, far_ahead);
    assert_eq!(
        leader.log().log_start_offset(),
        0,
        "both records are in the same segment"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_a_topic_that_is_only_compacted_are_not_deleted() {
    for (policy, expected) in [
        ("compact", Err(ErrorCode::PolicyViolation)),
        ("compact,delete", Ok(())),
        ("", Ok(())),
    ] {
        let (cluster, _) = written(&[("cleanup.policy", policy)], 0).await;
        let deleted = cluster.partition(1, 0).delete_records(0).map(drop);
        assert_eq!(deleted, expected, "{policy:?}");
    }
}
