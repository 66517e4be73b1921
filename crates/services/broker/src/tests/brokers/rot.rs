//! Disk corruption that only the scrub or the cleaner finds. The replica is fetched again if there is another one,
//! and a sole replica continues to serve.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use strom_log::{Scrubber, Storage};
use strom_metadata::COMPACTION_LEVEL;
use strom_replication::{Acks, RoleKind};
use strom_tasks::Shutdown;
use strom_types::WallMs;
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, PATIENCE, Settings, eventually, key};
use super::writing::Writer;
use crate::tasks::{Cleaner, compact};

/// Five segments with one record each, on three brokers.
async fn five_segments() -> (Cluster, Writer) {
    let cluster = Cluster::start(Settings {
        topic_configs: vec![("segment.bytes", "1048576")],
        ..Settings::default()
    });
    let mut writer = Writer::new();
    let leader = cluster.partition(1, 0);
    for i in 0..5u8 {
        writer.write(&leader, Acks::All, &[i; 600_000]).unwrap();
        writer.outcome().await.unwrap();
    }
    cluster.converge().await;
    (cluster, writer)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupted_replica_goes_out_of_service_unless_it_is_the_only_one() {
    for (is_alone, role) in [(false, RoleKind::Quarantined), (true, RoleKind::Leader)] {
        let (cluster, writer) = five_segments().await;
        let leader = cluster.partition(1, 0);
        if is_alone {
            (2..=3).for_each(|id| drop(cluster.kill(id, None)));
            writer.write(&leader, Acks::Leader, b"x").unwrap();
            let isr = || leader.with_replica(|replica| replica.isr().len());
            eventually(|| format!("alone, not one of {}", isr()), || isr() == 1).await;
        }
        let node = cluster.node(1);
        let path = PathBuf::from("/data").join(key(0).to_string());
        node.disk.rot(&path.join("00000000000000000000.log"), 1_000, 1);
        let mut scrubber = Scrubber::new(node.dir.clone(), WallMs(0));
        let found = async {
            loop {
                if let Some(found) = scrubber.step(Duration::from_millis(1), WallMs(1)).damage {
                    return found;
                }
                sleep(Duration::from_millis(2)).await;
            }
        };
        let (log, error) = timeout(PATIENCE, found)
            .await
            .expect("the scrub finds the corruption");
        leader.handle_damage(&log, &error);
        assert_eq!(leader.role(), role);
        assert_eq!(log.quarantined().is_some(), role == RoleKind::Quarantined);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_a_missing_segment_is_fetched_again() {
    let (cluster, _) = five_segments().await;
    let disk = cluster.kill(3, None);
    let path = PathBuf::from("/data").join(key(0).to_string());
    disk.remove_file(&path.join("00000000000000000002.log")).unwrap();
    cluster.restart(3, disk);
    // It leaves the ISR and is fetched again at once. Then all replicas have the same records.
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_that_the_cleaner_finds_takes_the_replica_out_of_service() {
    let (cluster, _) = five_segments().await;
    let leader = cluster.partition(1, 0);
    let node = cluster.node(1);
    let path = PathBuf::from("/data").join(key(0).to_string());
    node.disk.rot(&path.join("00000000000000000000.log"), 1_000, 1);
    cluster.finalize_features(COMPACTION_LEVEL);
    cluster.configure(None, "log.cleaner.backoff.ms", "20");
    cluster.configure(Some("t"), "cleanup.policy", "compact");
    let of_cleaner = cluster.clone();
    let cleaner = Cleaner {
        partitions: node.partitions.clone(),
        context: node.context.clone(),
        images: Arc::new(move || Arc::new(of_cleaner.image())),
    };
    let stop = Shutdown::new();
    let compacting = tokio::spawn(compact(cleaner, stop.clone()));
    eventually(
        || format!("out of service, not {:?}", leader.role()),
        || leader.role() == RoleKind::Quarantined,
    )
    .await;
    stop.trigger("the test is over");
    compacting.await.unwrap();
}
