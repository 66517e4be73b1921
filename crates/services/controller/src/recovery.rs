//! Recovery after most controllers are lost: one surviving controller continues alone. Its disk may lack the last
//! entries. So the metadata continues in a new timeline, and numbers that lost entries may have assigned are not used
//! again.

use std::collections::BTreeMap;
use std::path::Path;

use prost::Message;
use strom_metadata::{Image, PartitionState, SAFE_MODE_LEVEL};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_raft_node::store::{RocksStore, Store};
use strom_raft_node::{OpenError, UnsafeRecovery};
use strom_types::{LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch, TopicId};

use crate::state_machine::{LogLimits, MetadataStateMachine};

/// An upper bound of the epochs that lost entries may have assigned to one partition.
const LOST_EPOCHS_MAX: i32 = 1_000_000;
/// An upper bound of the producer ids that lost entries may have assigned.
const LOST_PRODUCER_IDS_MAX: i64 = 1_000_000_000_000;

/// The data of a stopped controller.
pub struct SurvivingController<St = RocksStore> {
    recovery: UnsafeRecovery<MetadataStateMachine, St>,
}

impl SurvivingController {
    /// Opens a controller's directory without changing it.
    pub fn open(data_dir: &Path) -> Result<Self, OpenError> {
        let (machine, _) = MetadataStateMachine::new(LogLimits::default());
        let recovery = UnsafeRecovery::open(data_dir, machine)?;
        Ok(SurvivingController { recovery })
    }
}

impl<St: Store> SurvivingController<St> {
    pub fn read(store: St) -> Result<Self, OpenError> {
        let (machine, _) = MetadataStateMachine::new(LogLimits::default());
        let recovery = UnsafeRecovery::read(store, machine)?;
        Ok(SurvivingController { recovery })
    }

    pub fn node(&self) -> NodeId {
        self.recovery.identity().node_id
    }

    pub fn cluster_id(&self) -> &str {
        &self.recovery.identity().cluster_id
    }

    /// Term and index of the last entry in its metadata log. The controller with the highest pair has lost the least.
    pub fn last_entry(&self) -> (u64, MetadataOffset) {
        let (index, term) = self.recovery.last();
        (term, MetadataOffset(index))
    }

    pub fn image(&self) -> &Image {
        self.recovery.machine().image()
    }

    /// Makes this controller the only voter. Others can join it with empty disks.
    pub fn recover_alone(self) -> Result<(), OpenError> {
        let (image, (_, last)) = (self.image(), self.last_entry());
        let generation = image.last_controller_generation().saturating_add(1);
        let mut records = new_timeline(image, last);
        records.extend(only_controller(image, self.node(), generation));
        let index = last.in_next_timeline().get();
        if image.feature_level() >= SAFE_MODE_LEVEL {
            records.extend(safe_mode(index));
        }
        let batch = v1::MetadataBatch {
            records: records
                .into_iter()
                .map(|record| v1::MetadataRecord { record: Some(record) })
                .collect(),
            timestamp_ms: 0,
            previous: None,
        };
        self.recovery
            .become_sole_voter(generation, index, &batch.encode_to_vec().into())
    }
}

/// Raises all numbers that must not be assigned twice. These records are not a raft entry, so their size is not
/// limited.
fn new_timeline(image: &Image, last: MetadataOffset) -> Vec<Record> {
    let mut records = vec![
        Record::Cluster(v1::ClusterRecord {
            cluster_id: image.cluster_id().to_owned(),
            recovered_after: last.get(),
        }),
        Record::ProducerIds(v1::ProducerIdsRecord {
            next_producer_id: image.next_producer_id().saturating_add(LOST_PRODUCER_IDS_MAX),
            broker_id: -1,
        }),
    ];
    let mut topics: BTreeMap<TopicId, Vec<v1::PartitionRecord>> = BTreeMap::new();
    for (key, state) in image.partitions() {
        let raised = PartitionState {
            leader_epoch: LeaderEpoch(state.leader_epoch.get().saturating_add(LOST_EPOCHS_MAX)),
            partition_epoch: PartitionEpoch(state.partition_epoch.get().saturating_add(LOST_EPOCHS_MAX)),
            ..PartitionState::clone(state)
        };
        topics
            .entry(key.topic_id)
            .or_default()
            .push(raised.to_record(key));
    }
    let packs = topics.into_values();
    records.extend(packs.map(|partitions| Record::Partitions(v1::PartitionsRecord { partitions })));
    records
}

/// Ends the last leadership, whose later entries are lost, and pauses deletions until an operator has checked the cluster.
fn safe_mode(index: u64) -> [Record; 2] {
    let safe_mode = Some(v1::SafeMode {
        cause: v1::safe_mode::Cause::Recovery.into(),
        ..Default::default()
    });
    [
        Record::Leadership(v1::LeadershipRecord { id: index }),
        Record::SafeMode(v1::SafeModeRecord { safe_mode }),
    ]
}

/// Removes all controllers but this one from the metadata.
fn only_controller(image: &Image, own: NodeId, generation: u32) -> Vec<Record> {
    let mut records = Vec::new();
    let mut endpoint = None;
    for known in image.controllers() {
        if known.id.node == own {
            endpoint = Some((known.endpoint.clone(), known.storage));
        }
        records.push(Record::RemoveController(v1::RemoveControllerRecord {
            node_id: known.id.node.get(),
            generation: known.id.generation,
        }));
    }
    if let Some((endpoint, storage)) = endpoint {
        records.push(Record::Controller(v1::ControllerRecord {
            node_id: own.get(),
            generation,
            storage_id: storage.as_bytes().to_vec().into(),
            endpoint,
            voter: true,
            last_generation: 0,
        }));
    }
    records
}
