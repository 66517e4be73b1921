//! Samples how far the replicas outside the ISR are behind this broker, for the status reports.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_history::{FollowerHistory, ReplicaLag};
use strom_metadata::Image;
use strom_proto::v1::FollowerLag;
use strom_types::{BrokerId, TopicIdPartition};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs apart from the reports, because a stalled disk can keep a partition locked.
pub(super) async fn sample_follower_lags(broker: &Broker, lags: &watch::Sender<Vec<FollowerLag>>) -> ! {
    let mut history = FollowerHistory::default();
    let (mut searched_index, mut keys) = (None, Arc::<[TopicIdPartition]>::default());
    loop {
        sleep(INTERVAL).await;
        let (leader, image) = (broker.clone(), broker.metadata().image());
        // An idle broker must not visit all its partitions for each sample.
        let index = image.index;
        let known = (searched_index == Some(index)).then(|| keys.clone());
        let sample = move || {
            let keys = known.unwrap_or_else(|| under_replicated(&image, leader.id()));
            (lags_outside_isr(&leader, &image, &keys), keys)
        };
        if let Ok((replicas, sampled)) = spawn_blocking(sample).await {
            (searched_index, keys) = (Some(index), sampled);
            lags.send_replace(history.sample(broker.clock().mono(), replicas.into_iter()));
        }
    }
}

fn under_replicated(image: &Image, leader: BrokerId) -> Arc<[TopicIdPartition]> {
    image
        .partitions()
        .filter(|(_, state)| state.leader == Some(leader) && state.isr.len() < state.replicas.len())
        .map(|(key, _)| key)
        .collect()
}

fn lags_outside_isr(broker: &Broker, image: &Image, keys: &[TopicIdPartition]) -> Vec<ReplicaLag> {
    keys.iter()
        .filter_map(|key| broker.partitions().get(*key).zip(image.partition(*key)))
        .flat_map(|(partition, state)| {
            let lags = partition.as_leader().lags_outside_isr().into_iter();
            lags.map(|(follower, offsets)| ReplicaLag {
                follower,
                offsets,
                is_new: state.adding.contains(&follower),
            })
        })
        .filter(|lag| image.broker(lag.follower).is_some_and(|one| !one.fenced))
        .collect()
}
