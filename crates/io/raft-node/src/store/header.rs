//! The part of the durable state that is also kept in memory: identity, pins, hard state, and which snapshot is
//! current.

use std::collections::BTreeMap;

use raft::eraftpb::{ConfState, HardState};

use crate::identity::{RaftId, StorageId, StorageIdentity};
use crate::store::snapshot::SnapshotMeta;
use crate::store::transaction::{SnapshotChange, Transaction};

/// The durable state without the log entries and the snapshot chunks.
#[derive(Clone, Debug, Default)]
pub struct Header {
    pub identity: Option<StorageIdentity>,
    /// The generation in this storage's raft id. 0 for a first voter, and for a storage that is not a member yet.
    pub generation: u32,
    /// The storage id of each peer, pinned at its first message. Messages from any other storage of that peer are
    /// dropped.
    pub pins: BTreeMap<RaftId, StorageId>,
    /// Whether all first voters have pinned this storage, so that it may vote.
    pub admitted: bool,
    pub hard_state: HardState,
    pub conf_state: ConfState,
    /// Index and term of the last compacted entry.
    pub compacted: (u64, u64),
    /// The current snapshot. `None` before the bootstrap.
    pub snapshot: Option<SnapshotMeta>,
}

impl Header {
    /// Applies a transaction. The commit index and the term never fall below those of the snapshot.
    pub(crate) fn apply(&mut self, transaction: &Transaction) {
        if let Some(identity) = &transaction.identity {
            self.identity = Some(identity.clone());
        }
        if let Some((peer, storage)) = transaction.pin {
            self.pins.insert(peer, storage);
        }
        self.admitted |= transaction.admitted;
        if let Some(generation) = transaction.generation {
            self.generation = generation;
        }
        if let Some(hard_state) = &transaction.hard_state {
            self.hard_state = hard_state.clone();
        }
        let meta = match &transaction.snapshot_change {
            None => return,
            Some(SnapshotChange::Installed { meta, conf_state }) => {
                self.compacted = (meta.index, meta.term);
                self.conf_state = conf_state.clone();
                meta
            }
            Some(SnapshotChange::Compacted {
                meta,
                conf_state,
                compacted,
            }) => {
                self.compacted = *compacted;
                self.conf_state = conf_state.clone();
                meta
            }
            Some(SnapshotChange::Joined) => {
                self.pins.clear();
                self.conf_state = ConfState::default();
                self.compacted = (0, 0);
                self.snapshot = None;
                return;
            }
        };
        self.snapshot = Some(*meta);
        self.hard_state.commit = self.hard_state.commit.max(meta.index);
        self.hard_state.term = self.hard_state.term.max(meta.term);
    }

    pub fn is_bootstrapped(&self) -> bool {
        self.snapshot.is_some()
    }

    pub(crate) fn raft_state(&self) -> raft::RaftState {
        raft::RaftState {
            hard_state: self.hard_state.clone(),
            conf_state: self.conf_state.clone(),
        }
    }

    /// Returns the stored snapshot for member `to` in raft-rs's form. It contains no data, which is streamed
    /// separately. `None` if the snapshot is older than the change that added the member. A new snapshot follows that
    /// change at once, and only that one can start the member.
    pub(crate) fn raft_snapshot(&self, to: u64) -> Option<raft::eraftpb::Snapshot> {
        let conf = &self.conf_state;
        let members = [&conf.voters, &conf.learners, &conf.voters_outgoing];
        let meta = self
            .snapshot
            .filter(|_| members.iter().any(|ids| ids.contains(&to)))?;
        let mut snapshot = raft::eraftpb::Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = meta.index;
        metadata.term = meta.term;
        metadata.set_conf_state(self.conf_state.clone());
        Some(snapshot)
    }
}
