//! `strom controller recover`: begins a recovery on the disk of a stopped controller.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use strom_metadata::recovery::continue_alone;
use strom_metadata::{Image, ImageError, SAFE_MODE_LEVEL};
use strom_raft_node::store::{RocksStore, Store};
use strom_raft_node::{OpenError, UnsafeRecovery};
use strom_types::{MetadataOffset, NodeId};
use thiserror::Error;

use super::new_quorum;
use crate::cluster_id;
use crate::state_machine::{LogLimits, MetadataStateMachine};

#[derive(Debug, Error)]
pub enum StoppedRecoveryError {
    #[error(transparent)]
    Storage(#[from] OpenError),
    #[error(transparent)]
    Metadata(#[from] ImageError),
    #[error("cannot store the request: {0}")]
    Request(#[from] io::Error),
}

/// An empty file that asks for a recovery at the next start. It means nothing once the metadata is in another timeline.
pub(super) fn request_file(data_dir: &Path, index: MetadataOffset) -> PathBuf {
    data_dir.join(format!("recover-timeline-{}", index.timeline()))
}

fn store_request(data_dir: &Path, index: MetadataOffset) -> io::Result<()> {
    fs::write(request_file(data_dir, index), [])?;
    File::open(data_dir)?.sync_all()
}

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

    /// If brokers have copies of the metadata, the controller recovers the cluster at its next start.
    pub fn recover(self, data_dir: &Path) -> Result<(), StoppedRecoveryError> {
        if !self.brokers_have_copies() {
            return self.recover_alone();
        }
        Ok(store_request(data_dir, self.image().index)?)
    }

    /// Requests a recovery for a controller whose directory is lost. By itself, it would begin another cluster.
    pub fn recover_empty(data_dir: &Path, cluster_id: &str) -> Result<(), StoppedRecoveryError> {
        fs::create_dir_all(data_dir)?;
        cluster_id::write(data_dir, cluster_id)?;
        Ok(store_request(data_dir, MetadataOffset(0))?)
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

    pub fn brokers_have_copies(&self) -> bool {
        self.image().feature_level() >= SAFE_MODE_LEVEL
    }

    /// Makes this controller the only voter, with only its own metadata. Others can join it.
    pub fn recover_alone(self) -> Result<(), StoppedRecoveryError> {
        let first = continue_alone(self.image(), self.last_entry().1, self.node())?;
        Ok(self.recovery.become_sole_voter(&new_quorum(&first))?)
    }
}
