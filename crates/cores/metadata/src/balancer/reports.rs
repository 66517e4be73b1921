//! The last report of each broker: the usage of its disks and the sizes of its replicas.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use strom_config::BalancerConfig;
use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, DirectoryIndex, Mono, TopicIdPartition};

use crate::image::{BrokerImage, Image, PartitionState, TopicImage};

/// A report is valid for this many intervals.
pub(super) const REPORT_INTERVALS: u32 = 4;
/// [`Disk::other_bytes`] is the minimum of this many reports.
const OTHER_BYTES_REPORTS: usize = 5;
/// Replicas can be larger than their disk if its file system compresses them, but not by this factor.
const COMPRESSION_MAX: u128 = 20;

#[derive(Default)]
pub(super) struct Reports(BTreeMap<BrokerId, Report>);

struct Report {
    epoch: BrokerEpoch,
    received: Mono,
    /// Why the report cannot be true. It then has no disks and sizes.
    fault: Option<&'static str>,
    keeps_strays: bool,
    rate: Option<u64>,
    disks: BTreeMap<DirectoryIndex, Disk>,
    sizes: BTreeMap<TopicIdPartition, u64>,
    catching_up: BTreeSet<TopicIdPartition>,
    damaged: BTreeSet<TopicIdPartition>,
}

/// The file system of a log directory.
pub(super) struct Disk {
    pub(super) capacity: u64,
    pub(super) used: u64,
    /// Used bytes minus the sizes of the replicas, in the last reports.
    other: VecDeque<i128>,
}

impl Disk {
    /// The bytes that are not in replicas. Brokers free the space of a replica some time after it has left. Without the
    /// minimum, that space would seem to be in use, and further replicas would move.
    pub(super) fn other_bytes(&self) -> i128 {
        self.other.iter().copied().min().unwrap_or(0)
    }

    pub(super) fn bytes_at(&self, percent: u64) -> i128 {
        i128::from(self.capacity) * i128::from(percent) / 100
    }
}

fn replica_bytes(directory: &v1::DirectoryLoad) -> u64 {
    let sizes = directory.replicas.iter().map(|replica| replica.bytes);
    sizes.fold(0, u64::saturating_add)
}

fn fault_of(directory: &v1::DirectoryLoad) -> Option<&'static str> {
    match directory.used_bytes.checked_add(directory.usable_bytes) {
        None | Some(0) => Some("an impossible size for a disk"),
        Some(capacity) if u128::from(replica_bytes(directory)) > u128::from(capacity) * COMPRESSION_MAX => {
            Some("replicas that are larger than their disk")
        }
        Some(_) => None,
    }
}

impl Reports {
    pub(super) fn add(&mut self, request: &v1::ReportLoadRequest, now: Mono) {
        let id = BrokerId(request.broker_id);
        let mut earlier = self.0.remove(&id).map(|report| report.disks).unwrap_or_default();
        let mut report = Report {
            epoch: BrokerEpoch(request.broker_epoch),
            received: now,
            fault: match request.directories.is_empty() {
                true => Some("no size for its disks"),
                false => request.directories.iter().find_map(fault_of),
            },
            keeps_strays: request.keeps_strays,
            rate: Some(request.reassignment_rate).filter(|rate| *rate > 0),
            disks: BTreeMap::new(),
            sizes: BTreeMap::new(),
            catching_up: BTreeSet::new(),
            damaged: BTreeSet::new(),
        };
        for directory in &request.directories {
            let (None, Ok(index)) = (report.fault, u16::try_from(directory.index).map(DirectoryIndex)) else {
                continue;
            };
            let mut other = earlier.remove(&index).map(|disk| disk.other).unwrap_or_default();
            other.push_front(i128::from(directory.used_bytes) - i128::from(replica_bytes(directory)));
            other.truncate(OTHER_BYTES_REPORTS);
            let disk = Disk {
                capacity: directory.used_bytes.saturating_add(directory.usable_bytes),
                used: directory.used_bytes,
                other,
            };
            report.disks.insert(index, disk);
            for replica in &directory.replicas {
                if let Ok(key) = topic_id_partition(&replica.topic_id, replica.partition) {
                    report.sizes.insert(key, replica.bytes);
                    report.catching_up.extend(replica.is_catching_up.then_some(key));
                    report.damaged.extend(replica.is_damaged.then_some(key));
                }
            }
        }
        self.0.insert(id, report);
    }

    /// Forgets reports that are old, or come from an earlier process.
    pub(super) fn expire(&mut self, image: &Image, config: &BalancerConfig, now: Mono) {
        self.0.retain(|id, report| {
            image
                .broker(*id)
                .is_some_and(|broker| broker.epoch == report.epoch)
                && now.since(report.received) <= config.interval.saturating_mul(REPORT_INTERVALS)
        });
    }

    /// `None` = the broker has no report. The error describes what is wrong with it.
    pub(super) fn check(&self, id: BrokerId) -> Option<Result<(), &'static str>> {
        self.0.get(&id).map(|report| report.fault.map_or(Ok(()), Err))
    }

    /// Set from a recovery of the controllers until an operator has checked the broker. A new replica could truncate a
    /// stray log that is the only copy of some records, and its copy of a compacted log could mix two leaders.
    pub(super) fn stray_risk(&self, image: &Image, broker: &BrokerImage) -> Option<&'static str> {
        // Its report may be older than the recovery. From level 10 on, safe mode covers that time.
        if image.position().is_none() && broker.epoch.timeline() < image.index.timeline() {
            return Some("has not restarted since the recovery of the controllers");
        }
        let keeps_strays = self.0.get(&broker.id)?.keeps_strays;
        keeps_strays.then_some("keeps stray logs after a recovery of the controllers")
    }

    pub(super) fn rate(&self, id: BrokerId) -> Option<u64> {
        self.0.get(&id)?.rate
    }

    pub(super) fn disk(&self, id: BrokerId, index: DirectoryIndex) -> Option<&Disk> {
        self.0.get(&id)?.disks.get(&index)
    }

    pub(super) fn replica_size(&self, id: BrokerId, key: TopicIdPartition) -> Option<u64> {
        self.0.get(&id)?.sizes.get(&key).copied()
    }

    /// Whether a new replica would stop at damage in the leader's log.
    pub(super) fn cannot_copy(&self, key: TopicIdPartition, state: &PartitionState) -> bool {
        let report = state.leader.and_then(|leader| self.0.get(&leader));
        report.is_some_and(|report| report.damaged.contains(&key))
    }

    /// The bytes that a replica has copied since its report, or has yet to copy. Replicas in sync can differ in size
    /// for good, because each broker compacts its own log.
    pub(super) fn missing_bytes(
        &self,
        id: BrokerId,
        key: TopicIdPartition,
        state: &PartitionState,
        size: u64,
    ) -> u64 {
        let was_behind = self
            .0
            .get(&id)
            .is_some_and(|report| report.catching_up.contains(&key));
        match self.replica_size(id, key) {
            Some(_) if !was_behind && state.isr.contains(&id) => 0,
            here => size.saturating_sub(here.unwrap_or(0)),
        }
    }

    /// A partition without a report counts like the largest one of its topic.
    pub(super) fn assumed_size(&self, topic: &TopicImage) -> u64 {
        let partitions = topic.partitions.iter();
        let sizes = partitions
            .filter_map(|(index, state)| self.known_size(TopicIdPartition::new(topic.id, *index), state));
        sizes.max().unwrap_or(0)
    }

    /// The size of the largest replica in sync.
    pub(super) fn known_size(&self, key: TopicIdPartition, state: &PartitionState) -> Option<u64> {
        let sizes = state.isr.iter().filter_map(|id| self.replica_size(*id, key));
        sizes.max()
    }
}
