//! Recovery after the permanent loss of a majority: one surviving disk becomes the only voter.

use std::path::Path;

use bytes::Bytes;
use raft::GetEntriesContext;
use raft::eraftpb::{ConfState, EntryType};

use crate::driver::{DriverError, OpenError, apply, restore};
use crate::identity::{self, IdentityError, RaftId, StorageIdentity};
use crate::state_machine::StateMachine;
use crate::store::{RocksStore, Store, StoreError, Transaction, read_snapshot};

/// More terms than the lost members can have had without this storage.
const LOST_TERMS_MAX: u64 = 100_000;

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

    /// Makes this storage the only voter, in a generation that was never used. It then ignores all former members.
    /// `entry` is applied at `index`, as if it had been committed last. `index` must be higher than any index that the
    /// former members can have committed.
    pub fn become_sole_voter(mut self, generation: u32, index: u64, entry: &Bytes) -> Result<(), OpenError> {
        let member = RaftId::new(self.identity.node_id, generation).ok_or(IdentityError::BadMarker)?;
        let term = self.last_term.max(self.store.header().hard_state.term) + LOST_TERMS_MAX;
        apply(&mut self.machine, index, entry).map_err(refused)?;
        let meta = self.store.stage_snapshot(index, term, &self.machine.snapshot())?;
        let mut conf_state = ConfState::default();
        conf_state.set_voters(vec![member.get()]);
        let alone = Transaction::new().bootstrap(meta, conf_state).member(generation);
        Ok(self.store.commit(alone)?)
    }
}

fn refused(error: DriverError) -> OpenError {
    OpenError::Apply(Box::new(error))
}
