//! Events that change many partitions (KIP-966). The controller writes one record, and all readers derive the same
//! partition states from it.
//!
//! The effect of an event, including [`change_partition`](crate::change_partition), must never change. Otherwise
//! readers of two versions would get different images from the same record. A different effect needs a new event and a
//! new feature level.

use strom_proto::convert::{topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_proto::v1::bulk_partition_change_record::Event as EventCode;
use strom_types::{BrokerId, DirectoryIndex, TopicId, TopicIdPartition};

use crate::features::LOG_COMPARISON_LEVEL;
use crate::image::{ConfigResource, DynamicConfigs, Image, ImageError, PartitionState};
use crate::liveness::{change_among_brokers, replica_is_healthy, replica_is_online};
use crate::partition_change::{ChangedPartition, PartitionChange};
use crate::topic_settings::{TopicSettings, is_page_cache};

/// The reason why a broker's replicas leave the ISRs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BrokerExit {
    /// The data is intact: the broker was fenced, shuts down, or has restarted after a clean shutdown.
    DiskKept,
    /// The broker has restarted after a crash. Data that was only in the page cache may be lost.
    Crashed,
    /// A directory is new or missing.
    DiskLost,
}

impl BrokerExit {
    /// Whether the replica may lack committed records. After a crash that is so for page-cache topics only. A sole
    /// replica stays eligible anyway, because no better one exists.
    pub(crate) fn is_unclean(self, page_cache: bool, state: &PartitionState) -> bool {
        match self {
            BrokerExit::DiskKept => false,
            BrokerExit::Crashed => page_cache && state.settled_replicas().count() > 1,
            BrokerExit::DiskLost => true,
        }
    }
}

/// Why a broker is demoted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DemotionCause {
    BadLinks,
    /// No other broker gets an answer from it.
    Unreachable,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    /// The broker is out of service. It leaves every ISR, and the ELR if it may have lost records.
    BrokerLeft(BrokerId, BrokerExit),
    /// Some directories of the broker are offline. Their replicas leave the ISRs.
    DirectoriesOffline(BrokerId),
    /// The disk of one directory was replaced. Its replicas are empty.
    DirectoryLost(BrokerId, DirectoryIndex),
    /// The broker's disk is full. In-sync replicas with free space take over its leaderships.
    DiskFull(BrokerId),
    /// The broker is demoted. Other replicas take over its leaderships, and it leaves the ISRs that can do without it.
    BrokerDemoted(BrokerId, DemotionCause),
    /// The broker is in service again. Its partitions without a leader elect one, if possible.
    BrokerReturned(BrokerId),
    /// `min.insync.replicas` has changed.
    MinIsrChanged,
    /// Partitions without a leader elect one, if possible.
    LeaderlessElection,
    /// Preferred leaders take over, if possible.
    PreferredElection,
    /// Partitions without a leader elect any live replica. Only below [`LOG_COMPARISON_LEVEL`].
    UncleanElection,
}

/// An event and the settings that its effect depends on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BulkChange {
    pub(crate) event: Event,
    /// The topic to change. `None` = all topics.
    pub(crate) topic: Option<TopicId>,
    /// Settings of topics without own values.
    pub(crate) defaults: TopicSettings,
}

/// Partitions that an event has changed, in the image's order.
#[derive(Default)]
pub(crate) struct BulkOutcome {
    pub(crate) changed: Vec<TopicIdPartition>,
    /// Partitions whose new leader may lack committed records.
    pub(crate) unclean: Vec<TopicIdPartition>,
}

impl BulkChange {
    /// Changed partitions and their new states, in the image's order.
    pub(crate) fn outcomes<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (TopicIdPartition, ChangedPartition)> + 'a {
        image.topics_by_id(self.topic).flat_map(move |topic| {
            let own = image.config(&ConfigResource::Topic(topic.id));
            topic.partitions.iter().filter_map(move |(partition, state)| {
                let change = self.change(image, own, state)?;
                let changed = change_among_brokers(image, state, &change)?;
                Some((TopicIdPartition::new(topic.id, *partition), changed))
            })
        })
    }

    /// The change of one partition, or `None` if the event does not affect it.
    fn change(
        &self,
        image: &Image,
        own: Option<&DynamicConfigs>,
        state: &PartitionState,
    ) -> Option<PartitionChange> {
        let settings = || {
            let mut settings = self.defaults.with_own(own);
            settings.unclean_election &= image.feature_level() < LOG_COMPARISON_LEVEL;
            settings
        };
        let elect = || PartitionChange {
            allow_unclean: settings().unclean_election,
            ..Default::default()
        };
        let leaderless = state.leader.is_none();
        match self.event {
            Event::BrokerLeft(id, broker_exit) => leave(state, id, broker_exit, own, settings),
            Event::DirectoriesOffline(id) => image
                .broker(id)
                .filter(|broker| !replica_is_online(broker, state))
                .and_then(|_| leave(state, id, BrokerExit::DiskKept, own, settings)),
            Event::DirectoryLost(id, index) if state.directory_of(id) == index => {
                leave(state, id, BrokerExit::DiskLost, own, settings)
            }
            Event::DirectoryLost(..) => None,
            Event::DiskFull(id) => (state.leader == Some(id)).then(PartitionChange::default),
            Event::BrokerDemoted(id, cause) => state.isr.contains(&id).then(|| {
                // Records with acks=all cannot be written again until an eligible replica leads.
                let is_stuck = cause == DemotionCause::Unreachable && state.isr == [id];
                let has_successor = state.elr.iter().any(|id| replica_is_healthy(image, state, *id));
                PartitionChange {
                    isr: (is_stuck && has_successor).then(Vec::new),
                    ..Default::default()
                }
            }),
            Event::BrokerReturned(id) => (leaderless && state.replicas.contains(&id)).then(elect),
            Event::LeaderlessElection => leaderless.then(elect),
            Event::MinIsrChanged => {
                let min_isr = settings().effective_min_isr(state.replicas.len());
                (min_isr != state.min_isr).then(|| PartitionChange {
                    min_isr: Some(min_isr),
                    ..Default::default()
                })
            }
            Event::PreferredElection => (!state.has_preferred_leader()).then(|| PartitionChange {
                prefer_first: true,
                ..Default::default()
            }),
            Event::UncleanElection => leaderless.then(|| PartitionChange {
                allow_unclean: true,
                allow_incomplete: true,
                ..Default::default()
            }),
        }
    }

    pub(crate) fn to_record(self) -> v1::BulkPartitionChangeRecord {
        let mut directory = DirectoryIndex::FIRST;
        let (event, broker) = match self.event {
            Event::BrokerLeft(id, BrokerExit::DiskKept) => (EventCode::BrokerLeft, Some(id)),
            Event::BrokerLeft(id, BrokerExit::Crashed) => (EventCode::BrokerCrashed, Some(id)),
            Event::BrokerLeft(id, BrokerExit::DiskLost) => (EventCode::BrokerDiskLost, Some(id)),
            Event::DirectoriesOffline(id) => (EventCode::DirectoriesOffline, Some(id)),
            Event::DirectoryLost(id, index) => {
                directory = index;
                (EventCode::DirectoryLost, Some(id))
            }
            Event::DiskFull(id) => (EventCode::BrokerDiskFull, Some(id)),
            Event::BrokerDemoted(id, DemotionCause::BadLinks) => (EventCode::BrokerDemoted, Some(id)),
            Event::BrokerDemoted(id, DemotionCause::Unreachable) => (EventCode::BrokerUnreachable, Some(id)),
            Event::BrokerReturned(id) => (EventCode::BrokerReturned, Some(id)),
            Event::MinIsrChanged => (EventCode::MinIsrChanged, None),
            Event::LeaderlessElection => (EventCode::LeaderlessElection, None),
            Event::PreferredElection => (EventCode::PreferredElection, None),
            Event::UncleanElection => (EventCode::UncleanElection, None),
        };
        v1::BulkPartitionChangeRecord {
            event: event.into(),
            broker_id: broker.map_or(0, BrokerId::get),
            topic_id: self.topic.map(topic_id_bytes).unwrap_or_default(),
            default_min_isr: self.defaults.min_isr,
            default_unclean_election: self.defaults.unclean_election,
            directory_index: directory.get().into(),
        }
    }

    pub(crate) fn from_record(record: &v1::BulkPartitionChangeRecord) -> Result<Self, ImageError> {
        let id = BrokerId(record.broker_id);
        let event = match record.event() {
            EventCode::Unspecified => return Err(ImageError::UnknownRecord),
            EventCode::BrokerLeft => Event::BrokerLeft(id, BrokerExit::DiskKept),
            EventCode::BrokerCrashed => Event::BrokerLeft(id, BrokerExit::Crashed),
            EventCode::BrokerDiskLost => Event::BrokerLeft(id, BrokerExit::DiskLost),
            EventCode::DirectoriesOffline => Event::DirectoriesOffline(id),
            EventCode::DirectoryLost => {
                let index = u16::try_from(record.directory_index);
                Event::DirectoryLost(id, DirectoryIndex(index.map_err(|_| ImageError::UnknownRecord)?))
            }
            EventCode::BrokerDiskFull => Event::DiskFull(id),
            EventCode::BrokerDemoted => Event::BrokerDemoted(id, DemotionCause::BadLinks),
            EventCode::BrokerUnreachable => Event::BrokerDemoted(id, DemotionCause::Unreachable),
            EventCode::BrokerReturned => Event::BrokerReturned(id),
            EventCode::MinIsrChanged => Event::MinIsrChanged,
            EventCode::LeaderlessElection => Event::LeaderlessElection,
            EventCode::PreferredElection => Event::PreferredElection,
            EventCode::UncleanElection => Event::UncleanElection,
        };
        let topic = match record.topic_id.as_ref() {
            [] => None,
            id => Some(topic_id(id)?),
        };
        Ok(BulkChange {
            event,
            topic,
            defaults: TopicSettings {
                min_isr: record.default_min_isr,
                unclean_election: record.default_unclean_election,
            },
        })
    }
}

fn leave(
    state: &PartitionState,
    id: BrokerId,
    broker_exit: BrokerExit,
    own: Option<&DynamicConfigs>,
    settings: impl Fn() -> TopicSettings,
) -> Option<PartitionChange> {
    let started_empty = broker_exit == BrokerExit::DiskLost && state.replicas.contains(&id);
    let involved = started_empty || state.isr.contains(&id) || state.elr.contains(&id);
    involved.then(|| PartitionChange {
        isr: Some(state.isr_without(id)),
        unclean: Vec::from_iter(broker_exit.is_unclean(is_page_cache(own), state).then_some(id)),
        started_empty: Vec::from_iter(started_empty.then_some(id)),
        allow_unclean: settings().unclean_election,
        ..Default::default()
    })
}
