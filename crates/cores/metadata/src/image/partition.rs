//! A partition's state in the image, and its record.

use bytes::Bytes;
use strom_proto::convert::{MalformedField, topic_id_bytes};
use strom_proto::v1;
use strom_types::{BrokerId, DirectoryIndex, LeaderEpoch, PartitionEpoch, TopicIdPartition};
use uuid::Uuid;

use super::error::ImageError;

/// Replicas, leader and ISR of a partition (Kafka's `PartitionRegistration`, with the ELR of KIP-966). No list contains
/// a broker twice. `isr`, `elr` and `last_known_elr` are disjoint subsets of `replicas`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionState {
    /// In assignment order. The first replica is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// Replicas that a reassignment adds, and those that it removes when enough others are in sync.
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`. Empty = the first directory of each broker.
    pub directories: Vec<DirectoryIndex>,
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas: outside of the ISR, but with all committed records.
    pub elr: Vec<BrokerId>,
    /// Replicas that were eligible until a restart, which may have lost their last records. Only unclean elections use
    /// this list.
    pub last_known_elr: Vec<BrokerId>,
    /// Replicas that started on an empty disk and were not in sync since.
    pub started_empty: Vec<BrokerId>,
    /// The leader was elected in an unclean election and has not finished its recovery.
    pub recovering: bool,
    /// The first active replica is filling its log from a backup, and then becomes the leader. Until then, the partition
    /// has neither a leader nor an ISR.
    pub restoring: bool,
    /// One replica was filled from a backup, and the ISR has not reached its minimum since. The other replicas have only
    /// a part of the records, so none of them is elected automatically. If that replica loses its disk, the partition is
    /// `restoring` again, and this stays set.
    pub awaits_replicas: bool,
    /// The last leader epoch that began with an unclean election.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The effective `min.insync.replicas`, limited to the number of replicas. See
    /// [`min_isr_in_force`](Self::min_isr_in_force) for its value during a reassignment.
    pub min_isr: i32,
}

impl PartitionState {
    pub fn preferred_leader(&self) -> Option<BrokerId> {
        self.replicas.first().copied()
    }

    pub(crate) fn has_preferred_leader(&self) -> bool {
        self.leader.is_some() && self.leader == self.preferred_leader()
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Replicas that are not being added.
    pub fn settled_replicas(&self) -> impl Iterator<Item = BrokerId> + '_ {
        let replicas = self.replicas.iter().copied();
        replicas.filter(move |id| !self.adding.contains(id))
    }

    /// Replicas that remain after the reassignment.
    pub fn target_replicas(&self) -> impl Iterator<Item = BrokerId> + '_ {
        let replicas = self.replicas.iter().copied();
        replicas.filter(move |id| !self.removing.contains(id))
    }

    /// The min ISR that applies now. Replicas that are being added do not raise it, so that a reassignment does not
    /// block producers.
    pub fn min_isr_in_force(&self) -> i32 {
        let settled = i32::try_from(self.settled_replicas().count()).unwrap_or(i32::MAX);
        self.min_isr.min(settled.max(1))
    }

    /// Whether the ISR is too small for records with `acks=all`.
    pub fn is_below_min_isr(&self) -> bool {
        usize::try_from(self.min_isr_in_force()).is_ok_and(|min| self.isr.len() < min)
    }

    /// The log directory of the broker's replica.
    pub fn directory_of(&self, id: BrokerId) -> DirectoryIndex {
        let at = self.replicas.iter().position(|replica| *replica == id);
        let index = at.and_then(|at| self.directories.get(at).copied());
        index.unwrap_or(DirectoryIndex::FIRST)
    }

    pub(crate) fn set_directory(&mut self, id: BrokerId, index: DirectoryIndex) {
        self.directories
            .resize(self.replicas.len(), DirectoryIndex::FIRST);
        let replicas = self.replicas.iter().zip(&mut self.directories);
        replicas
            .filter(|(replica, _)| **replica == id)
            .for_each(|(_, directory)| *directory = index);
        self.shorten_directories();
    }

    /// Clears the list if all replicas are in the first directory, to save memory.
    pub(crate) fn shorten_directories(&mut self) {
        if self
            .directories
            .iter()
            .all(|index| *index == DirectoryIndex::FIRST)
        {
            self.directories = Vec::new();
        }
    }

    pub(crate) fn isr_without(&self, id: BrokerId) -> Vec<BrokerId> {
        self.isr.iter().copied().filter(|member| *member != id).collect()
    }

    /// Whether the replica has all committed records, according to the metadata.
    pub fn may_lead(&self, id: BrokerId) -> bool {
        self.isr.contains(&id) || self.elr.contains(&id)
    }

    /// Reads a record and checks it.
    pub fn from_record(key: TopicIdPartition, record: &v1::PartitionRecord) -> Result<Self, ImageError> {
        let state = PartitionState {
            replicas: brokers(&record.replicas)?,
            adding: brokers(&record.adding_replicas)?,
            removing: brokers(&record.removing_replicas)?,
            directories: directories(&record.directory_indexes)?,
            leader: match record.leader {
                -1 => None,
                id if id >= 0 => Some(BrokerId(id)),
                _ => return Err(MalformedField { field: "leader" }.into()),
            },
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
            isr: brokers(&record.isr)?,
            elr: brokers(&record.elr)?,
            last_known_elr: brokers(&record.last_known_elr)?,
            started_empty: brokers(&record.started_empty)?,
            recovering: record.recovery_state() == v1::RecoveryState::Recovering,
            restoring: record.recovery_state() == v1::RecoveryState::Restoring,
            awaits_replicas: record.awaits_replicas,
            unclean_epoch: record.unclean_leader_epoch.map(LeaderEpoch),
            min_isr: record.min_isr,
        };
        state.check().map_err(|rule| ImageError::Partition(key, rule))?;
        Ok(state)
    }

    /// Checks the invariants of a partition. The error names the violated one.
    pub fn check(&self) -> Result<(), &'static str> {
        if self.replicas.is_empty() {
            return Err("a partition has a replica");
        }
        if self.leader_epoch.get() < 0 || self.partition_epoch.get() < 0 {
            return Err("epochs are not negative");
        }
        if !self.directories.is_empty() && self.directories.len() != self.replicas.len() {
            return Err("each replica has a directory");
        }
        if self.directories.contains(&DirectoryIndex::UNPLACED) {
            return Err("a replica's directory is chosen before it is stored");
        }
        let lists = [
            &self.replicas,
            &self.adding,
            &self.removing,
            &self.isr,
            &self.elr,
            &self.last_known_elr,
            &self.started_empty,
        ];
        if lists.iter().any(|list| has_duplicates(list)) {
            return Err("no broker is listed twice");
        }
        if lists.iter().any(|list| !is_subset(list, &self.replicas)) {
            return Err("every list is part of the replicas");
        }
        let in_isr = |id: &BrokerId| self.isr.contains(id);
        if self.elr.iter().any(in_isr) || self.last_known_elr.iter().any(in_isr) {
            return Err("the ISR and the ELR are disjoint");
        }
        if self
            .started_empty
            .iter()
            .any(|id| in_isr(id) || self.elr.contains(id))
        {
            return Err("replicas in the ISR or ELR did not start empty");
        }
        if self.last_known_elr.iter().any(|id| self.elr.contains(id)) {
            return Err("the ELR and its last known members are disjoint");
        }
        if self.leader.is_some_and(|leader| !self.isr.contains(&leader)) {
            return Err("the leader is in the ISR");
        }
        if self.restoring && !(self.isr.is_empty() && self.elr.is_empty()) {
            return Err("no replica is in sync before the partition is restored");
        }
        let replicas = i32::try_from(self.replicas.len()).unwrap_or(i32::MAX);
        if self.min_isr < 1 || self.min_isr > replicas {
            return Err("min ISR is between 1 and the number of replicas");
        }
        Ok(())
    }

    pub fn to_record(&self, key: TopicIdPartition) -> v1::PartitionRecord {
        v1::PartitionRecord {
            topic_id: topic_id_bytes(key.topic_id),
            partition: key.partition,
            replicas: numbers(&self.replicas),
            adding_replicas: numbers(&self.adding),
            removing_replicas: numbers(&self.removing),
            directory_indexes: self.directories.iter().map(|index| index.get().into()).collect(),
            leader: self.leader.map_or(-1, BrokerId::get),
            leader_epoch: self.leader_epoch.get(),
            partition_epoch: self.partition_epoch.get(),
            isr: numbers(&self.isr),
            elr: numbers(&self.elr),
            last_known_elr: numbers(&self.last_known_elr),
            started_empty: numbers(&self.started_empty),
            recovery_state: match (self.recovering, self.restoring) {
                (_, true) => v1::RecoveryState::Restoring.into(),
                (true, false) => v1::RecoveryState::Recovering.into(),
                (false, false) => v1::RecoveryState::Recovered.into(),
            },
            unclean_leader_epoch: self.unclean_epoch.map(LeaderEpoch::get),
            min_isr: self.min_isr,
            awaits_replicas: self.awaits_replicas,
        }
    }
}

fn brokers(numbers: &[i32]) -> Result<Vec<BrokerId>, MalformedField> {
    if numbers.iter().any(|id| *id < 0) {
        return Err(MalformedField { field: "broker_id" });
    }
    Ok(numbers.iter().copied().map(BrokerId).collect())
}

fn directories(indexes: &[u32]) -> Result<Vec<DirectoryIndex>, MalformedField> {
    let read = |index: &u32| u16::try_from(*index).map(DirectoryIndex);
    let read: Result<_, _> = indexes.iter().map(read).collect();
    read.map_err(|_| MalformedField {
        field: "directory_indexes",
    })
}

fn numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.get()).collect()
}

/// Replica lists are short, so comparing all pairs is faster than a set.
fn has_duplicates(list: &[BrokerId]) -> bool {
    list.iter()
        .enumerate()
        .any(|(at, id)| list.iter().skip(at + 1).any(|other| other == id))
}

fn is_subset(list: &[BrokerId], of: &[BrokerId]) -> bool {
    list.iter().all(|id| of.contains(id))
}

/// Reads the 16 bytes of a uuid.
pub(super) fn uuid(bytes: &Bytes) -> Result<Uuid, MalformedField> {
    Uuid::from_slice(bytes).map_err(|_| MalformedField { field: "uuid" })
}

pub(crate) fn uuid_bytes(uuid: &Uuid) -> Bytes {
    Bytes::copy_from_slice(uuid.as_bytes())
}
