//! Brokers with a low limit on open files.

use strom_log::LogDirConfig;
use strom_replication::Acks;

use super::cluster::{Cluster, Settings};
use super::writing::Writer;

const PARTITIONS: i32 = 80;
const HANDLES: usize = 50;

#[tokio::test(flavor = "multi_thread")]
async fn brokers_serve_and_recover_more_partitions_than_they_can_open_files() {
    let cluster = Cluster::start(Settings {
        partitions: PARTITIONS,
        log_dir: LogDirConfig {
            open_files_idle_max: 8,
            open_files_max: 16,
            ..Settings::default().log_dir
        },
        ..Settings::default()
    });
    (1..=3).for_each(|id| cluster.node(id).disk.set_open_files_max(HANDLES));
    let mut writer = Writer::new();
    for _ in 0..2 {
        for partition in 0..PARTITIONS {
            writer
                .write(&cluster.partition(1, partition), Acks::All, b"x")
                .unwrap();
        }
        for _ in 0..PARTITIONS {
            writer.outcome().await.unwrap();
        }
    }
    cluster.converge().await;
    let disk = cluster.kill(3, None);
    disk.set_open_files_max(HANDLES);
    cluster.restart(3, disk);
    cluster.converge().await;
    assert!((1..=3).all(|id| cluster.node(id).dir.failure().is_none()));
}
