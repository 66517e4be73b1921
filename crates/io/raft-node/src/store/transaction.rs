//! An atomic change of the durable state, as plain data.

use raft::eraftpb::{ConfState, Entry, HardState};

use crate::identity::{RaftId, StorageId, StorageIdentity};
use crate::store::Header;
use crate::store::snapshot::SnapshotMeta;

/// A change of the current snapshot, and its effect on the log.
#[derive(Clone, Debug)]
pub(crate) enum SnapshotChange {
    /// A snapshot from the leader, or of the bootstrap, replaces the whole log.
    Installed {
        meta: SnapshotMeta,
        conf_state: ConfState,
    },
    /// A snapshot of this member's own state. The log is compacted up to and including this index and term.
    Compacted {
        meta: SnapshotMeta,
        conf_state: ConfState,
        compacted: (u64, u64),
    },
    /// The storage becomes another member and starts without a snapshot and log.
    Joined,
}

/// Nothing is stored before [`crate::store::Store::commit`]. The parts are applied in this order: change of snapshot,
/// entries, hard state. New entries replace the end of the log from their first index on.
#[derive(Clone, Debug, Default)]
#[must_use = "nothing is stored until `Store::commit`"]
pub struct Transaction {
    pub(crate) identity: Option<StorageIdentity>,
    pub(crate) pin: Option<(RaftId, StorageId)>,
    pub(crate) admitted: bool,
    pub(crate) generation: Option<u32>,
    pub(crate) snapshot_change: Option<SnapshotChange>,
    pub(crate) entries: Vec<Entry>,
    pub(crate) hard_state: Option<HardState>,
}

impl Transaction {
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the identity of the storage. This is the first write to it.
    pub fn identity(mut self, identity: StorageIdentity) -> Self {
        self.identity = Some(identity);
        self
    }

    /// Starts a new quorum with this snapshot, an empty log above it, and the snapshot's index as the commit index.
    pub fn bootstrap(mut self, meta: SnapshotMeta, conf_state: ConfState) -> Self {
        self.snapshot_change = Some(SnapshotChange::Installed { meta, conf_state });
        self.hard_state = Some(HardState {
            term: meta.term,
            commit: meta.index,
            ..HardState::default()
        });
        self
    }

    /// Pins the storage of a peer.
    pub fn pin(mut self, peer: RaftId, storage: StorageId) -> Self {
        self.pin = Some((peer, storage));
        self
    }

    /// Records that all first voters have pinned our storage.
    pub fn admitted(mut self) -> Self {
        self.admitted = true;
        self
    }

    pub fn install_snapshot(mut self, meta: SnapshotMeta, conf_state: ConfState) -> Self {
        self.snapshot_change = Some(SnapshotChange::Installed { meta, conf_state });
        self
    }

    /// Makes a snapshot of this member's own state the current one. `conf_state` is the membership at the snapshot's
    /// index.
    pub fn own_snapshot(mut self, meta: SnapshotMeta, conf_state: ConfState, compacted: (u64, u64)) -> Self {
        self.snapshot_change = Some(SnapshotChange::Compacted {
            meta,
            conf_state,
            compacted,
        });
        self
    }

    /// Starts as a new member. Everything from an earlier membership is deleted.
    pub fn join(mut self, generation: u32) -> Self {
        self.snapshot_change = Some(SnapshotChange::Joined);
        self.hard_state = Some(HardState::default());
        self.member(generation)
    }

    /// Makes the storage an admitted member of this generation.
    pub fn member(mut self, generation: u32) -> Self {
        self.generation = Some(generation);
        self.admitted = true;
        self
    }

    pub fn append(mut self, entries: Vec<Entry>) -> Self {
        self.entries = entries;
        self
    }

    pub fn hard_state(mut self, hard_state: Option<HardState>) -> Self {
        self.hard_state = hard_state.or(self.hard_state);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.hard_state.is_none() && self.leaves_all_but_hard_state()
    }

    /// Whether the transaction changes only the commit index of `header`.
    pub(crate) fn only_commits(&self, header: &Header) -> bool {
        let known = &header.hard_state;
        self.leaves_all_but_hard_state()
            && self
                .hard_state
                .as_ref()
                .is_some_and(|new| (new.term, new.vote) == (known.term, known.vote))
    }

    fn leaves_all_but_hard_state(&self) -> bool {
        !self.admitted
            && self.identity.is_none()
            && self.pin.is_none()
            && self.generation.is_none()
            && self.snapshot_change.is_none()
            && self.entries.is_empty()
    }
}
