//! Storage pinning: a first voter may vote only after all other first voters have durably stored its storage id. An
//! emptied disk gets another id and is refused by all of them, so a node cannot vote twice in one term. Members that
//! are added later need no such handshake, because the log entry that adds them contains their storage id.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::raft_hello::Kind;
use strom_proto::v1::{RaftEnvelope, RaftHello};

use super::{Driver, DriverError, DropReason};
use crate::identity::{RaftId, StorageId};
use crate::state_machine::StateMachine;
use crate::store::{Header, Store, Transaction};

/// Ticks between two hello messages to a peer that has not responded.
const REPEAT_TICKS: u64 = 4;

/// The pinned storage ids of the peers, and which peers have pinned ours.
#[derive(Debug)]
pub(super) struct VoterAdmission {
    storage: StorageId,
    voters: Vec<u64>,
    peers: BTreeSet<RaftId>,
    pins: BTreeMap<RaftId, StorageId>,
    pinned_by: BTreeSet<RaftId>,
    is_complete: bool,
}

impl VoterAdmission {
    pub(super) fn new(me: RaftId, storage: StorageId, voters: &BTreeSet<RaftId>, header: &Header) -> Self {
        let peers: BTreeSet<RaftId> = voters.iter().copied().filter(|id| *id != me).collect();
        VoterAdmission {
            storage,
            voters: voters.iter().map(|id| id.get()).collect(),
            is_complete: header.admitted,
            peers,
            pins: header.pins.clone(),
            pinned_by: BTreeSet::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn storage_of(&self, member: RaftId) -> Option<StorageId> {
        self.pins.get(&member).copied()
    }

    /// Pins a member that a log entry has added.
    pub(super) fn add_pin(&mut self, member: RaftId, storage: StorageId) {
        self.pins.insert(member, storage);
    }

    pub(super) fn unconfirmed_by(&self) -> impl Iterator<Item = RaftId> {
        let missing = if self.is_complete {
            None
        } else {
            Some(self.peers.difference(&self.pinned_by))
        };
        missing.into_iter().flatten().copied()
    }
}

impl<S: StateMachine, St: Store> Driver<S, St> {
    /// An envelope to `to`, which names both storages.
    pub(super) fn envelope(&self, to: RaftId) -> RaftEnvelope {
        let pin = self.admission.pins.get(&to);
        RaftEnvelope {
            cluster_id: self.config.cluster_id.clone(),
            from: self.id.get(),
            to: to.get(),
            from_storage: self.admission.storage.as_bytes().to_vec().into(),
            to_storage: pin
                .map(|storage| storage.as_bytes().to_vec())
                .unwrap_or_default()
                .into(),
            features: Some(self.config.features),
            ..RaftEnvelope::default()
        }
    }

    fn hello(&mut self, to: RaftId, kind: Kind) {
        let mut envelope = self.envelope(to);
        if kind == Kind::Refused {
            // The receiver does not have the storage that we pinned.
            envelope.to_storage = Default::default();
        }
        envelope.hello = Some(RaftHello {
            voters: self.admission.voters.clone(),
            kind: kind.into(),
        });
        self.outgoing.push((to, envelope));
    }

    /// Introduces this node again to every peer that has not confirmed that it pinned our storage.
    pub(super) fn send_hellos(&mut self) {
        if self.now % REPEAT_TICKS != 1 {
            return;
        }
        let missing: Vec<RaftId> = self.admission.unconfirmed_by().collect();
        if self.now % (REPEAT_TICKS * 25) == 1 {
            tracing::info!(node = %self.config.node_id, waiting_for = ?missing, "waiting for the other first voters");
        }
        for peer in missing {
            self.hello(peer, Kind::Introduce);
        }
    }

    /// Checks an envelope's addresses and handles its hello. Returns the sender if its messages may be stepped.
    pub(super) fn receive(&mut self, envelope: &RaftEnvelope) -> Result<Option<RaftId>, DriverError> {
        if self.is_suspended {
            return Ok(None);
        }
        let from = match self.check_addresses(envelope) {
            Ok(from) => from,
            Err(reason) => {
                self.drop_message(reason);
                return Ok(None);
            }
        };
        if !self.pin(from, envelope)? {
            return Ok(None);
        }
        self.features.insert(from, envelope.features.unwrap_or_default());
        if let Some(hello) = &envelope.hello {
            self.on_hello(from, envelope, hello)?;
        }
        if !self.admission.is_complete {
            if !envelope.messages.is_empty() {
                self.drop_message(DropReason::NotIntroduced);
            }
            return Ok(None);
        }
        Ok(Some(from))
    }

    fn check_addresses(&self, envelope: &RaftEnvelope) -> Result<RaftId, DropReason> {
        if envelope.cluster_id != self.config.cluster_id {
            return Err(DropReason::OtherCluster);
        }
        if envelope.to != self.id.get() {
            return Err(DropReason::NotForMe);
        }
        let own = self.admission.storage.as_bytes();
        if !envelope.to_storage.is_empty() && envelope.to_storage != own.as_slice() {
            return Err(DropReason::ForMyFormerStorage);
        }
        RaftId::from_raft(envelope.from)
            .filter(|from| *from != self.id && self.may_be_member(*from))
            .ok_or(DropReason::UnknownSender)
    }

    /// A member that lags may not know later members yet, and one that has just joined knows no members at all.
    fn may_be_member(&self, from: RaftId) -> bool {
        let members = self.raw.raft.prs();
        let knows_nobody = self.admission.is_complete && members.iter().len() == 0;
        from.generation() > 0
            || knows_nobody
            || self.admission.peers.contains(&from)
            || members.get(from.get()).is_some()
    }

    /// Durably pins a peer's storage at its first message. Returns false for any other storage of that peer.
    fn pin(&mut self, from: RaftId, envelope: &RaftEnvelope) -> Result<bool, DriverError> {
        let Some(storage) = StorageId::from_slice(&envelope.from_storage) else {
            self.drop_message(DropReason::NoStorage);
            return Ok(false);
        };
        let same_voters = envelope
            .hello
            .as_ref()
            .is_none_or(|hello| hello.voters == self.admission.voters);
        // An admitted member has pinned the storages of all first voters. A peer that introduces itself with another
        // storage has an emptied disk, or was added to the configuration later.
        let may_be_new = envelope.hello.is_none() || !self.admission.is_complete;
        match self.admission.pins.get(&from) {
            Some(pinned) if *pinned == storage => Ok(true),
            None if same_voters && may_be_new => {
                self.raw
                    .mut_store()
                    .commit(Transaction::new().pin(from, storage))?;
                self.admission.pins.insert(from, storage);
                Ok(true)
            }
            _ => {
                let reason = if same_voters {
                    DropReason::OtherStorage
                } else {
                    DropReason::OtherVoters
                };
                self.drop_message(reason);
                if envelope
                    .hello
                    .as_ref()
                    .is_some_and(|hello| hello.kind() == Kind::Introduce)
                {
                    self.hello(from, Kind::Refused);
                }
                Ok(false)
            }
        }
    }

    fn on_hello(
        &mut self,
        from: RaftId,
        envelope: &RaftEnvelope,
        hello: &RaftHello,
    ) -> Result<(), DriverError> {
        match hello.kind() {
            Kind::Introduce if hello.voters == self.admission.voters || self.admission.is_complete => {
                self.hello(from, Kind::Remembered);
            }
            Kind::Introduce => {
                self.drop_message(DropReason::OtherVoters);
                self.hello(from, Kind::Refused);
            }
            Kind::Remembered if envelope.to_storage.is_empty() => self.drop_message(DropReason::NoStorage),
            Kind::Remembered => {
                self.admission.pinned_by.insert(from);
                if !self.admission.is_complete && self.admission.unconfirmed_by().next().is_none() {
                    self.raw.mut_store().commit(Transaction::new().admitted())?;
                    self.admission.is_complete = true;
                    tracing::info!(node = %self.config.node_id, "pinned by all first voters, joining the quorum");
                }
            }
            Kind::Refused => {
                tracing::error!(
                    node = %self.config.node_id, peer = ?from,
                    "a voter has pinned another storage or other voters for this node: it can join the quorum only as a new member, which `strom quorum add` gives a vote"
                );
                self.drop_message(DropReason::RefusedByPeer);
            }
        }
        Ok(())
    }
}
