//! The last report of each broker: the usage of its disks and the sizes of its replicas.

use std::collections::{BTreeMap, VecDeque};

use strom_config::BalancerConfig;
use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, DirectoryIndex, Mono, TopicIdPartition};

use super::obstacle::Reason;
use crate::image::{Image, PartitionState};

/// A report is valid for this many intervals.
pub(super) const REPORT_INTERVALS: u32 = 4;
/// [`Disk::other_bytes`] is the minimum of this many reports.
const OTHER_BYTES_REPORTS: usize = 5;
/// Replicas can be larger than their disk if its file system compresses them, but not by this factor.
const COMPRESSION_MAX: u128 = 20;

/// Why a broker gets no replicas. The text continues the sentence "broker 3 reports …".
pub(super) type Fault = (Reason, &'static str);

#[derive(Default)]
pub(super) struct Reports(BTreeMap<BrokerId, Report>);

struct Report {
    epoch: BrokerEpoch,
    received: Mono,
    /// A report with a fault has no disks and sizes.
    fault: Option<Fault>,
    rate: Option<u64>,
    disks: BTreeMap<DirectoryIndex, Disk>,
    sizes: BTreeMap<TopicIdPartition, u64>,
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

fn fault_of(request: &v1::ReportLoadRequest) -> Option<Fault> {
    let wrong = match request.directories.is_empty() {
        true => Some("no size for its disks"),
        false => request.directories.iter().find_map(wrong_size),
    };
    // A new replica would truncate the stray log of its partition, which may be the only copy of some records.
    let strays = (
        Reason::StrayLogs,
        "stray logs that are kept after a recovery of the controllers",
    );
    wrong
        .map(|text| (Reason::WrongReport, text))
        .or(request.keeps_strays.then_some(strays))
}

fn wrong_size(directory: &v1::DirectoryLoad) -> Option<&'static str> {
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
            fault: fault_of(request),
            rate: Some(request.reassignment_rate).filter(|rate| *rate > 0),
            disks: BTreeMap::new(),
            sizes: BTreeMap::new(),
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
            report
                .sizes
                .extend(directory.replicas.iter().filter_map(|replica| {
                    let key = topic_id_partition(&replica.topic_id, replica.partition).ok()?;
                    Some((key, replica.bytes))
                }));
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

    /// `None` = the broker has no report.
    pub(super) fn check(&self, id: BrokerId) -> Option<Result<(), Fault>> {
        self.0.get(&id).map(|report| report.fault.map_or(Ok(()), Err))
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

    /// The size of the largest replica in sync. 0 if it is unknown.
    pub(super) fn partition_size(&self, key: TopicIdPartition, state: &PartitionState) -> u64 {
        let sizes = state.isr.iter().filter_map(|id| self.replica_size(*id, key));
        sizes.max().unwrap_or(0)
    }
}
