//! Leaves a quorum that is lost for good, and begins a new one.

use bytes::Bytes;
use raft::eraftpb::ConfState;
use strom_types::NodeId;

use super::{Driver, OpenError};
use crate::identity::{IdentityError, RaftId};
use crate::state_machine::StateMachine;
use crate::store::{Store, Transaction};

/// More terms than the lost members can have had without this storage.
const LOST_TERMS_MAX: u64 = 100_000;

/// The first state of a quorum that replaces a lost one.
#[derive(Clone, Debug)]
pub struct NewQuorum {
    /// Of its only voter. It was never used, so the voter ignores all former members.
    pub generation: u32,
    /// Higher than any index that former members can have committed.
    pub index: u64,
    /// The first term is higher, also on an empty storage.
    pub term_min: u64,
    pub snapshot: Vec<Bytes>,
}

impl NewQuorum {
    /// One write replaces the log, the state and the members.
    pub(crate) fn store(&self, store: &mut impl Store, node: NodeId) -> Result<(), OpenError> {
        let member = RaftId::new(node, self.generation).ok_or(IdentityError::BadMarker)?;
        let term = self.term_min.max(store.header().hard_state.term) + LOST_TERMS_MAX;
        let meta = store.stage_snapshot(self.index, term, &self.snapshot)?;
        let mut conf_state = ConfState::default();
        conf_state.set_voters(vec![member.get()]);
        let alone = Transaction::new()
            .bootstrap(meta, conf_state)
            .member(self.generation);
        Ok(store.commit(alone)?)
    }
}

impl<S: StateMachine, St: Store> Driver<S, St> {
    /// Neither leads, follows nor votes until it becomes a new member, or is opened again.
    pub fn suspend(&mut self) {
        self.is_suspended = true;
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term, raft::INVALID_ID);
        raft.msgs.clear();
    }

    /// Continues as the only voter of a new quorum. [Abandon](Driver::abandon) the waiting requests first.
    pub fn become_sole_voter(self, start: &NewQuorum) -> Result<Self, OpenError> {
        let mut store = self.raw.raft.r.raft_log.store;
        start.store(&mut store, self.config.node_id)?;
        Driver::open(self.config, store, self.machine)
    }
}
