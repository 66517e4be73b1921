//! When the settings of tiered storage take effect in a partition.

use strom_config::RemoteLogMode;
use strom_metadata::TIERED_STORAGE_LEVEL;

use super::cluster::{Cluster, Settings, eventually};

async fn reaches(cluster: &Cluster, mode: RemoteLogMode) {
    let partition = cluster.partition(1, 0);
    let current = || partition.config().remote_log;
    eventually(
        || format!("the partition changes from {:?} to {mode:?}", current()),
        || current() == mode,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_follows_the_settings_and_the_feature_level() {
    let cluster = Cluster::start(Settings {
        topic_configs: vec![("remote.storage.enable", "true")],
        ..Settings::default()
    });
    cluster.configure(None, "remote.log.storage.system.enable", "true");
    cluster.finalize_features(TIERED_STORAGE_LEVEL - 1);
    cluster.converge().await;
    assert_eq!(
        cluster.partition(1, 0).config().remote_log,
        RemoteLogMode::Disabled
    );
    cluster.finalize_features(TIERED_STORAGE_LEVEL);
    reaches(&cluster, RemoteLogMode::Enabled).await;

    let name = cluster.image().topics().next().unwrap().name.to_string();
    let configure = |key, value| cluster.configure(Some(&name), key, value);
    configure("remote.log.copy.disable", "true");
    reaches(&cluster, RemoteLogMode::ReadOnly).await;
    configure("remote.log.delete.on.disable", "true");
    configure("remote.storage.enable", "false");
    reaches(&cluster, RemoteLogMode::Deleting).await;
}
