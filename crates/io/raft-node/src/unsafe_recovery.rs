//! Recovery after the permanent loss of a majority: one surviving disk becomes the only voter.

use std::path::Path;

use raft::GetEntriesContext;
use raft::eraftpb::EntryType;

use crate::driver::{DriverError, NewQuorum, OpenError, apply, restore};
use crate::identity::{self, IdentityError, StorageIdentity};
use crate::state_machine::StateMachine;
use crate::store::{RocksStore, Store, StoreError, read_snapshot};

/// The storage of a stopped member, and the state after its whole log. This includes entries that were not known to be
/// committed, since a majority may have had them.
pub struct UnsafeRecovery<S, St = RocksStore> {
    store: St,
    machine: S,
    identity: StorageIdentity,
    last: u64,
    last_term: u64,
}

impl<S: StateMachine> UnsafeRecovery<S> {
    /// Opens the storage without changing it. Blocks on the disk.
    pub fn open(data_dir: &Path, machine: S) -> Result<Self, OpenError> {
        let marker = identity::read_marker(data_dir)?;
        let path = data_dir.join("raft");
        let marker = marker.filter(|_| path.exists()).ok_or(IdentityError::NoStorage)?;
        let store = RocksStore::open(&path)?;
        identity::reconcile(Some(&marker), store.header().identity.as_ref())?;
        UnsafeRecovery::read(store, machine)
    }
}

impl<S: StateMachine, St: Store> UnsafeRecovery<S, St> {
    /// Applies the whole log to `machine`.
    pub fn read(store: St, mut machine: S) -> Result<Self, OpenError> {
        let identity = store.header().identity.clone().ok_or(IdentityError::NoStorage)?;
        let meta = store.header().snapshot.ok_or(StoreError::NoSnapshot(0))?;
        let source = store
            .snapshot_source()
            .ok_or(StoreError::NoSnapshot(meta.index))?;
        restore(&mut machine, meta.index, read_snapshot(source.as_ref())?)?;
        let last = store.last_index()?;
        if last > meta.index {
            let context = GetEntriesContext::empty(false);
            for entry in store.entries(meta.index + 1, last + 1, None, context)? {
                if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
                    apply(&mut machine, entry.index, &entry.data).map_err(refused)?;
                }
            }
        }
        Ok(UnsafeRecovery {
            last_term: store.term(last)?,
            store,
            machine,
            identity,
            last,
        })
    }

    pub fn identity(&self) -> &StorageIdentity {
        &self.identity
    }

    pub fn machine(&self) -> &S {
        &self.machine
    }

    /// Index and term of the last entry of the log. Of two logs, the one with the higher last term contains everything
    /// that was committed in the other. If the terms are equal, the longer log does.
    pub fn last(&self) -> (u64, u64) {
        (self.last, self.last_term)
    }

    /// Makes this storage the only voter of a new quorum.
    pub fn become_sole_voter(mut self, start: &NewQuorum) -> Result<(), OpenError> {
        start.store(&mut self.store, self.identity.node_id)
    }
}

fn refused(error: DriverError) -> OpenError {
    OpenError::Apply(Box::new(error))
}
