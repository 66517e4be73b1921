//! The planner's input, from the metadata and the brokers' reports.

use std::collections::BTreeMap;

use strom_replica_planner::{Broker, Mobility, Partition};
use strom_types::{BrokerId, TopicIdPartition, TopicPartition};

use super::moves::BalancerMove;
use super::outages::Location;
use super::reports::{Disk, Reports};
use crate::image::{BrokerImage, Image, PartitionState};
use crate::placement::unavailability;

/// Requested moves leave this much free, or a fifth of a small disk: twice the default of `strom.disk.reserve.bytes`.
const FREE_BYTES_MIN: u64 = 512 << 20;

/// The cluster as it will be when all reassignments are complete.
pub(super) struct Survey<'a> {
    image: &'a Image,
    reports: &'a Reports,
    /// In the same order as `partitions`.
    states: Vec<(TopicIdPartition, &'a PartitionState)>,
    pub(super) partitions: Vec<Partition>,
    contents: BTreeMap<Location, Contents>,
}

/// The replicas in a log directory.
#[derive(Default)]
pub(super) struct Contents {
    /// Indexes of the partitions whose replica stays here, and the bytes that they have here now.
    pub(super) partitions: Vec<usize>,
    pub(super) bytes: i128,
    /// Bytes of copies to this directory that the last report does not include.
    incoming: i128,
}

impl<'a> Survey<'a> {
    pub(super) fn of(image: &'a Image, reports: &'a Reports) -> Self {
        let mut survey = Survey {
            image,
            reports,
            states: Vec::new(),
            partitions: Vec::new(),
            contents: BTreeMap::new(),
        };
        for broker in image.brokers() {
            let empty = broker
                .directories
                .iter()
                .map(|dir| ((broker.id, dir.index), Contents::default()));
            survey.contents.extend(empty);
        }
        for topic in image.topics() {
            let assumed = reports.assumed_size(topic);
            for (index, state) in &topic.partitions {
                let name = TopicPartition {
                    topic: topic.name.clone(),
                    partition: *index,
                };
                let key = TopicIdPartition::new(topic.id, *index);
                survey.add(
                    name,
                    key,
                    state,
                    reports.known_size(key, state).unwrap_or(assumed),
                );
            }
        }
        survey
    }

    fn add(&mut self, name: TopicPartition, key: TopicIdPartition, state: &'a PartitionState, bytes: u64) {
        for id in state.target_replicas() {
            let contents = self.contents.entry((id, state.directory_of(id))).or_default();
            let here = self.reports.replica_size(id, key).unwrap_or(0);
            contents.partitions.push(self.partitions.len());
            contents.bytes += i128::from(here);
            contents.incoming += i128::from(self.reports.missing_bytes(id, key, state, bytes));
        }
        self.states.push((key, state));
        self.partitions.push(Partition {
            key: name,
            replicas: state.target_replicas().map(BrokerId::get).collect(),
            leaving: Vec::new(),
            has_leader: state.leader.is_some(),
            mobility: Mobility::Pinned,
            bytes,
        });
    }

    pub(super) fn key(&self, partition: usize) -> Option<TopicIdPartition> {
        self.states.get(partition).map(|(key, _)| *key)
    }

    /// Lets a rule state which replicas must move and which ones may.
    pub(super) fn prepare(&mut self, mut set: impl FnMut(TopicIdPartition, &PartitionState, &mut Partition)) {
        for ((key, state), partition) in self.states.iter().zip(&mut self.partitions) {
            partition.leaving.clear();
            set(*key, state, partition);
        }
    }

    /// The brokers, with the room that their disks have below `percent`.
    pub(super) fn brokers(&self, percent: u64, is_unstable: impl Fn(BrokerId) -> bool) -> Vec<Broker> {
        let describe = |broker: &BrokerImage| Broker {
            id: broker.id.get(),
            rack: broker.rack.clone(),
            takes_replicas: broker.is_active()
                && !broker.demoted
                && unavailability(self.image, broker).is_none()
                && self.reports.stray_risk(self.image, broker).is_none(),
            is_last_resort: is_unstable(broker.id),
            room: self.room(broker, |disk| disk.bytes_at(percent)).unwrap_or(0),
            reserve: 0,
        };
        self.image.brokers().map(|broker| describe(broker)).collect()
    }

    /// The bytes that fit on a broker, regardless of `strom.balancer.disk.percent`.
    pub(super) fn free_bytes(&self, id: BrokerId) -> u64 {
        let limit = |disk: &Disk| i128::from(disk.capacity - FREE_BYTES_MIN.min(disk.capacity / 5));
        self.image
            .broker(id)
            .and_then(|broker| self.room(broker, limit))
            .unwrap_or(0)
    }

    /// Keeps room for a move of another plan, in each directory that may get the replica.
    pub(super) fn keep_room_for(&mut self, planned: &BalancerMove) {
        let image = self.image;
        for broker in planned.new_replicas().filter_map(|id| image.broker(id)) {
            for at in broker.directories.iter().map(|dir| (broker.id, dir.index)) {
                self.contents.entry(at).or_default().incoming += i128::from(planned.bytes);
            }
        }
    }

    /// A new replica may be placed in any of the broker's usable directories, so the fullest one counts.
    fn room(&self, broker: &BrokerImage, limit: impl Fn(&Disk) -> i128) -> Option<u64> {
        let usable = broker.directories.iter();
        let usable = usable.filter(|dir| dir.online && !dir.cordoned && !dir.full);
        let rooms = usable.map(|dir| {
            let disk = self.reports.disk(broker.id, dir.index)?;
            let incoming = self
                .contents
                .get(&(broker.id, dir.index))
                .map_or(0, |all| all.incoming);
            u64::try_from(limit(disk) - i128::from(disk.used) - incoming).ok()
        });
        rooms.min()?
    }

    /// The log directories with a known size.
    pub(super) fn disks(&self) -> impl Iterator<Item = (Location, &Disk, &Contents)> {
        let contents = self.contents.iter();
        contents.filter_map(|(at, contents)| Some((*at, self.reports.disk(at.0, at.1)?, contents)))
    }
}
