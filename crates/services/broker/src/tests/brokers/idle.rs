//! Idle replicas need no periodic work.

use strom_replication::Acks;

use super::cluster::{Cluster, Settings, eventually};
use super::writing::Writer;

#[tokio::test(flavor = "multi_thread")]
async fn partitions_without_a_due_tick_are_not_visited() {
    let cluster = Cluster::start(Settings {
        partitions: 20,
        ..Settings::default()
    });
    let queue = || cluster.node(1).context.tick_queue().scheduled();
    let mut writer = Writer::new();
    for partition in 0..20 {
        writer
            .write(&cluster.partition(1, partition), Acks::All, b"x")
            .unwrap();
    }
    // Followers may lag for a while, and then the leader has to check them.
    assert_ne!(queue(), 0);
    for _ in 0..20 {
        writer.outcome().await.unwrap();
    }
    eventually(|| format!("{} are still due", queue()), || queue() == 0).await;
}
