//! Group coordinators: they run the pure core of `strom-groups` for the partitions of `__consumer_offsets`.

mod admission;
mod cluster_events;
mod cluster_topics;
mod config;
mod group_configs;
mod group_core;
mod metrics;
mod records;

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_groups::{Coordinator as Groups, Event, Reply, RequestId};
use strom_locks::Mutex;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_settings::Settings;
use strom_types::{BrokerId, ErrorCode, GROUP_METADATA_TOPIC, TopicId, TopicIdPartition};

use crate::broker_context::{Images, PartitionEvent};
use crate::coordinator::{self, CoordinatorContext};
use crate::partitions::Partitions;

pub use admission::{DeletedOffsets, GroupAdmission, UnsentCommit};
pub use cluster_events::ClusterEvents;
pub use group_core::GroupCore;
pub use metrics::GroupMetrics;

/// The group coordinators of this broker. Cheap to clone.
#[derive(Clone)]
pub struct Coordinators {
    all: coordinator::Coordinators<GroupCore>,
    serves_consumer_protocol: bool,
    serves_streams_protocol: bool,
    cluster: Arc<Mutex<ClusterEvents>>,
}

impl Coordinators {
    pub fn new(broker: BrokerId, settings: &Settings, metrics: GroupMetrics, images: Images) -> Self {
        let config = config::from_settings(settings);
        let context = CoordinatorContext {
            broker,
            images,
            compression: config::compression(settings),
        };
        let make_core = move |_, _| GroupCore::new(config.clone(), metrics.clone());
        Coordinators {
            all: coordinator::Coordinators::new(context, make_core),
            serves_consumer_protocol: config::serves(settings, "consumer"),
            serves_streams_protocol: config::serves(settings, "streams"),
            cluster: Arc::new(Mutex::new(ClusterEvents::new(broker))),
        }
    }

    /// Whether the consumer protocol (KIP-848) is enabled.
    pub fn serves_consumer_protocol(&self) -> bool {
        self.serves_consumer_protocol
    }

    /// Whether the protocol of Kafka Streams applications (KIP-1071) is enabled.
    pub fn serves_streams_protocol(&self) -> bool {
        self.serves_streams_protocol
    }

    /// Pass every event, in order.
    pub fn on_partition_event(&self, partitions: &Partitions, event: &PartitionEvent) {
        self.all.on_partition_event(partitions, event);
        match event {
            PartitionEvent::LeaderReady { key, topic, .. } if **topic == *GROUP_METADATA_TOPIC => {
                let events = self.cluster.lock().all();
                for (affected, event) in events {
                    if affected
                        .group()
                        .is_none_or(|id| self.partition_of(id) == Ok(*key))
                    {
                        self.all.notify(*key, event);
                    }
                }
                if partitions.dirs().keeps_strays() {
                    self.all.notify(*key, Event::TopicsLost);
                }
            }
            PartitionEvent::MetadataChanged(change) => {
                let events = self.cluster.lock().apply(change);
                for (affected, event) in events {
                    match affected.group() {
                        None => self.all.notify_all(|| event.clone()),
                        Some(id) => {
                            if let Ok(key) = self.partition_of(id) {
                                self.all.notify(key, event);
                            }
                        }
                    }
                }
            }
            _ => {}
        }
    }

    /// Stops all coordinators when the broker stops.
    pub fn close(&self) {
        self.all.close();
    }

    /// The partition that coordinates a group.
    pub fn partition_of(&self, group: &str) -> Result<TopicIdPartition, ErrorCode> {
        self.all.partition_of(group)
    }

    /// The partitions that this broker leads. Their coordinators may not have started yet.
    pub fn led(&self) -> Vec<TopicIdPartition> {
        self.all.led()
    }

    /// Sends a request to a partition's coordinator and waits for the reply. Dropping the future discards the reply,
    /// not the request.
    pub async fn request(
        &self,
        key: TopicIdPartition,
        make_event: impl FnOnce(RequestId) -> Event + Send + 'static,
    ) -> Result<Reply, ErrorCode> {
        self.all.request(key, make_event).await
    }

    /// Sends an event without a reply to the group's coordinator, if it runs on this broker.
    pub fn notify(&self, group: &str, make_event: impl FnOnce(String) -> Event) {
        if let Ok(key) = self.partition_of(group) {
            self.all.notify(key, make_event(group.to_owned()));
        }
    }

    /// The groups of this broker that had offsets of these deleted topics. Fails while a coordinator is loading.
    pub async fn trashed_groups(&self, topics: &[TopicId]) -> Result<Vec<v1::TrashedGroup>, ErrorCode> {
        let mut all = Vec::new();
        if topics.is_empty() {
            return Ok(all);
        }
        for key in self.led() {
            let topics: BTreeSet<TopicId> = topics.iter().copied().collect();
            let groups = self
                .read_state(key, move |core| core.trashed_groups(&topics))
                .await?;
            all.extend(groups.into_iter().map(|group| v1::TrashedGroup {
                topic_id: topic_id_bytes(group.topic_id),
                group: group.group.to_string(),
                is_restorable: group.is_restorable,
                is_restored: group.is_restored,
            }));
        }
        Ok(all)
    }

    /// Reads the state of a partition's groups.
    pub async fn read_state<T: Send + 'static>(
        &self,
        key: TopicIdPartition,
        read_state: impl FnOnce(&Groups) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.all.read_state(key, |core| read_state(core.groups())).await
    }
}
