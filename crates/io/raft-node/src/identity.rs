//! The identity of a member: a node id on one particular storage. A marker file reveals a lost database.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use strom_types::NodeId;
use thiserror::Error;
use uuid::Uuid;

const MARKER_FILE: &str = "storage.marker";
const MARKER_HEADER: &str = "strom-raft-storage 1";
const REPLACE: &str = "Put the original files back. If a majority of the controllers works without this one, you can instead \
                       move this directory away, start the node, and run `strom quorum replace ID`";

/// A raft member's id: `generation << 32 | node id + 1` (0 is no id in raft-rs). The first voters have generation 0, so
/// all of them know the first configuration without communicating. A node that joins later, or with a new disk, is a
/// new member with a generation that was never used. Each member belongs to one storage, which its [`StorageId`]
/// identifies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RaftId(u64);

impl RaftId {
    /// The generation-0 id of `node`; `None` for a negative node id.
    pub fn first(node: NodeId) -> Option<RaftId> {
        RaftId::new(node, 0)
    }

    /// `None` for a negative node id.
    pub fn new(node: NodeId, generation: u32) -> Option<RaftId> {
        let low = u64::try_from(node.get()).ok()? + 1;
        Some(RaftId(u64::from(generation) << 32 | low))
    }

    /// Converts an id of raft-rs. `None` for its invalid id.
    pub fn from_raft(id: u64) -> Option<RaftId> {
        (id & 0xffff_ffff != 0).then_some(RaftId(id))
    }

    pub const fn get(self) -> u64 {
        self.0
    }

    pub fn generation(self) -> u32 {
        u32::try_from(self.0 >> 32).unwrap_or(u32::MAX)
    }

    pub fn node(self) -> Option<NodeId> {
        let low = (self.0 & 0xffff_ffff).checked_sub(1)?;
        i32::try_from(low).ok().map(NodeId)
    }
}

impl fmt::Debug for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", (self.0 & 0xffff_ffff).wrapping_sub(1), self.0 >> 32)
    }
}

/// The random id of a storage, created when the storage is first used and lost with it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StorageId(Uuid);

impl StorageId {
    pub fn random() -> Self {
        StorageId(Uuid::new_v4())
    }

    pub const fn from_u128(id: u128) -> Self {
        StorageId(Uuid::from_u128(id))
    }

    /// `None` unless there are exactly 16 bytes.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        Uuid::from_slice(bytes).ok().map(StorageId)
    }

    pub const fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }
}

impl From<StorageId> for Uuid {
    fn from(storage: StorageId) -> Uuid {
        storage.0
    }
}

impl fmt::Display for StorageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for StorageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The node and cluster that a storage belongs to. Stored in the database and in the marker file beside it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageIdentity {
    pub node_id: NodeId,
    pub cluster_id: String,
    pub storage: StorageId,
}

/// Why this node must not use a data directory. The caller names the directory.
#[derive(Debug, Error)]
pub enum IdentityError {
    #[error(
        "the data belongs to node {found}, not to node {wanted}. Set node.id={found} to keep it, or start node {wanted} with \
         an empty directory"
    )]
    OtherNode { found: NodeId, wanted: NodeId },
    #[error(
        "the data belongs to cluster {found}, not to cluster {wanted}. Set strom.cluster.id={found} to keep it, or join \
         {wanted} with an empty directory"
    )]
    OtherCluster { found: String, wanted: String },
    #[error(
        "storage {0} was here but its database is gone, so this member must not vote again under its id. {REPLACE}"
    )]
    StorageLost(StorageId),
    #[error("the marker file names storage {marker}, the database storage {database}. {REPLACE}")]
    MarkerMismatch { marker: StorageId, database: StorageId },
    #[error("the directory has no data of a controller. Check the path, and that its disk is mounted")]
    NoStorage,
    #[error("{MARKER_FILE} cannot be read as a storage marker. {REPLACE}")]
    BadMarker,
    #[error("storage marker: {0}")]
    Io(#[from] io::Error),
}

impl StorageIdentity {
    pub(crate) fn encode(&self) -> String {
        format!(
            "{MARKER_HEADER}\nnode {}\nstorage {}\ncluster {}\n",
            self.node_id, self.storage, self.cluster_id
        )
    }

    pub(crate) fn decode(text: &str) -> Option<StorageIdentity> {
        let mut lines = text.lines();
        if lines.next()? != MARKER_HEADER {
            return None;
        }
        let node = lines.next()?.strip_prefix("node ")?.parse().ok()?;
        let storage = Uuid::try_parse(lines.next()?.strip_prefix("storage ")?).ok()?;
        let cluster = lines.next()?.strip_prefix("cluster ")?;
        Some(StorageIdentity {
            node_id: NodeId(node),
            cluster_id: cluster.to_owned(),
            storage: StorageId(storage),
        })
    }

    pub(crate) fn check(&self, node_id: NodeId, cluster_id: &str) -> Result<(), IdentityError> {
        if self.node_id != node_id {
            return Err(IdentityError::OtherNode {
                found: self.node_id,
                wanted: node_id,
            });
        }
        if self.cluster_id != cluster_id {
            return Err(IdentityError::OtherCluster {
                found: self.cluster_id.clone(),
                wanted: cluster_id.to_owned(),
            });
        }
        Ok(())
    }
}

/// Reads the identity of the storage in `data_dir` from its marker file. `None` if there is no such file.
pub fn read_marker(data_dir: &Path) -> Result<Option<StorageIdentity>, IdentityError> {
    match fs::read_to_string(data_dir.join(MARKER_FILE)) {
        Ok(text) => StorageIdentity::decode(&text)
            .map(Some)
            .ok_or(IdentityError::BadMarker),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Writes the marker file atomically and durably.
pub(crate) fn write_marker(data_dir: &Path, identity: &StorageIdentity) -> Result<(), IdentityError> {
    let temporary = data_dir.join(format!("{MARKER_FILE}.tmp"));
    let mut file = File::create(&temporary)?;
    file.write_all(identity.encode().as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, data_dir.join(MARKER_FILE))?;
    File::open(data_dir)?.sync_all()?;
    Ok(())
}

/// Compares the marker file with the database. The identity is written to the database before the marker file. So a
/// marker without a database means that the database was lost, and a database without a marker means only that the
/// first start was interrupted.
pub(crate) fn reconcile(
    marker: Option<&StorageIdentity>,
    database: Option<&StorageIdentity>,
) -> Result<(), IdentityError> {
    match (marker, database) {
        (Some(marker), None) => Err(IdentityError::StorageLost(marker.storage)),
        (Some(marker), Some(database)) if marker.storage != database.storage => {
            Err(IdentityError::MarkerMismatch {
                marker: marker.storage,
                database: database.storage,
            })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(storage: u128) -> StorageIdentity {
        StorageIdentity {
            node_id: NodeId(3),
            cluster_id: "c".into(),
            storage: StorageId::from_u128(storage),
        }
    }

    #[test]
    fn raft_ids_name_their_node() {
        let id = RaftId::first(NodeId(0)).unwrap();
        assert_eq!((id.get(), id.node()), (1, Some(NodeId(0))));
        assert_eq!(RaftId::first(NodeId(-1)), None);
        assert_eq!(RaftId::from_raft(0), None);
        assert_eq!(RaftId::from_raft(7 << 32), None);
        let later = RaftId::from_raft((7 << 32) | 3).unwrap();
        assert_eq!((later.node(), later.generation()), (Some(NodeId(2)), 7));
        assert_eq!(RaftId::new(NodeId(2), 7), Some(later));
    }

    #[test]
    fn markers_are_written_and_compared() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_marker(dir.path()).unwrap(), None);
        write_marker(dir.path(), &identity(1)).unwrap();
        assert_eq!(read_marker(dir.path()).unwrap(), Some(identity(1)));
        assert!(matches!(
            reconcile(Some(&identity(1)), None),
            Err(IdentityError::StorageLost(_))
        ));
        assert!(reconcile(None, Some(&identity(1))).is_ok());
        assert!(reconcile(Some(&identity(1)), Some(&identity(2))).is_err());
        assert!(identity(1).check(NodeId(4), "c").is_err());
        assert!(identity(1).check(NodeId(3), "d").is_err());
        fs::write(dir.path().join(MARKER_FILE), "torn").unwrap();
        assert!(matches!(read_marker(dir.path()), Err(IdentityError::BadMarker)));
    }
}
