//! Restores partitions, topics and whole clusters from backups, and topics from the trash.
//!
//! A partition that is being restored has no leader and no replica. Its first broker in service fills a log, ends its
//! open transactions, and then asks the controllers to make it the leader. The other brokers copy the records from
//! there.

mod backup_topics;
mod cluster;
mod filling;
mod first_batch;
mod gaps;
mod job;
mod losses;
mod older_copies;
mod open_transactions;
mod partitions;
mod placement;
mod remote_segments;
mod sources;
mod topic_search;
mod trash_filling;
mod trash_objects;
mod trash_reader;
mod trash_sources;
mod trash_space;

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_broker_core::restore_progress::RestoreProgress;
use strom_grpc_client::Peers;
use strom_metadata::{Image, TopicRestore};
use strom_tasks::Shutdown;
use strom_types::TopicIdPartition;

use sources::BackupSources;
use trash_sources::SourcePins;

pub use backup_topics::BackupTopics;
pub use trash_sources::live_log;

/// Pause before something that has failed is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Cheap to clone.
#[derive(Clone)]
pub struct Restores {
    broker: Broker,
    peers: Peers,
    sources: Arc<BackupSources>,
    pins: Arc<SourcePins>,
}

impl Restores {
    pub fn new(broker: Broker, peers: Peers) -> Self {
        let sources = Arc::new(BackupSources::new(&broker));
        Restores {
            broker,
            peers,
            sources,
            pins: Arc::default(),
        }
    }

    pub async fn run(self, stop: Shutdown) {
        let restore = async {
            let pin = self.pins.follow_metadata(&self.broker);
            tokio::join!(pin, self.restore_cluster(), self.restore_partitions());
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = restore => {}
        }
    }

    /// Whether records that the backup lacks are left out. The broker's setting is for the restore of the cluster, whose
    /// topics keep their ids. It may still be set long afterwards.
    fn may_miss(&self, key: TopicIdPartition, restore: &TopicRestore) -> bool {
        restore.allow_missing || restore.topic == key.topic_id && self.allows_missing()
    }

    fn allows_missing(&self) -> bool {
        self.broker.config().settings.bool("strom.restore.allow.missing")
    }

    /// Whether the cluster is restored although partitions were outdated at the restore point.
    fn allows_outdated(&self) -> bool {
        self.allows_missing() || self.broker.config().settings.bool("strom.restore.allow.outdated")
    }

    fn name_of(&self, key: TopicIdPartition) -> String {
        partition_name(&self.broker.metadata().image(), key)
    }

    fn progress(&self) -> &RestoreProgress {
        self.broker.context().restore_progress()
    }
}

/// The partition as operators know it, such as `orders-3`.
fn partition_name(image: &Image, key: TopicIdPartition) -> String {
    match image.topic(key.topic_id) {
        Some(topic) => format!("{}-{}", topic.name, key.partition),
        None => key.to_string(),
    }
}
