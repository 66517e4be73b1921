//! The deterministic core of a node: raft-rs's `RawNode`, the state machine and the store.
//!
//! It has no clock, thread or socket. Production (`node.rs`) and the simulator drive this same code with ticks,
//! messages and proposals.

mod error;
mod lost_entries;
mod members;
mod message_check;
mod new_quorum;
mod outbox;
mod proposals;
mod reads;
mod ready;
mod setup;
mod storage_pinning;
mod view;

use std::collections::BTreeMap;

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{ConfState, Message, MessageType};
use raft::{RawNode, SnapshotStatus, StateRole};
use strom_proto::v1::{FeatureRange, RaftEnvelope};
use strom_types::NodeId;

use crate::config::{ConfigError, first_voters, raft_config};
use crate::error::{ProposeError, ReadError, TransferError};
use crate::identity::{RaftId, StorageIdentity};
use crate::state_machine::StateMachine;
use crate::store::{Store, StoreError, read_snapshot};

pub use error::{DriverError, OpenError, SnapshotRejected};
pub(crate) use error::{apply, panic_text, restore};
use lost_entries::VoteFloor;
pub use members::{MemberChange, MemberChangeError};
use message_check::{DropReason, ReceiverState, check_message};
pub use new_quorum::NewQuorum;
pub use outbox::{Outbox, OutgoingSnapshot};
use proposals::PendingProposals;
pub use proposals::ProposalId;
use reads::PendingReads;
pub use reads::ReadId;
pub use setup::DriverConfig;
use setup::{ElectionTimeouts, bootstrap};
use storage_pinning::VoterAdmission;

/// A complete snapshot from the leader. The envelope contains exactly one message, a `MsgSnapshot` without data.
#[derive(Clone, Debug)]
pub struct IncomingSnapshot {
    pub envelope: RaftEnvelope,
    pub chunks: Vec<Bytes>,
}

/// One member of the quorum. See the module.
pub struct Driver<S, St: Store> {
    raw: RawNode<St>,
    machine: S,
    config: DriverConfig,
    id: RaftId,
    admission: VoterAdmission,
    proposals: PendingProposals,
    reads: PendingReads,
    timeouts: ElectionTimeouts,
    /// Hello messages, sent in the next turn.
    outgoing: Vec<(RaftId, RaftEnvelope)>,
    incoming: Option<(u64, Vec<Bytes>)>,
    last_contact: BTreeMap<RaftId, u64>,
    /// As each peer last reported them. Earlier versions report none.
    features: BTreeMap<RaftId, FeatureRange>,
    dropped: BTreeMap<DropReason, u64>,
    /// Whether the members changed since the last snapshot. If so, the next snapshot follows at once, since it stores
    /// the members.
    members_changed: bool,
    /// The index from which the current members are in force.
    members_since: u64,
    is_suspended: bool,
    vote_floor: VoteFloor,
    now: u64,
    applied: u64,
    applied_term: u64,
    applied_bytes: u64,
}

impl<S: StateMachine, St: Store> Driver<S, St> {
    /// Bootstraps a new storage, or restores the latest snapshot of an old one. The following turns replay the log
    /// above it.
    pub fn open(config: DriverConfig, mut store: St, mut machine: S) -> Result<Self, OpenError> {
        if config.cluster_id.is_empty() {
            return Err(ConfigError::NoClusterId.into());
        }
        let voters = first_voters(config.node_id, &config.voters)?;
        let identity = bootstrap(&config, &voters, &mut store, &machine)?;
        let id = RaftId::new(config.node_id, store.header().generation)
            .ok_or(ConfigError::NegativeNodeId(config.node_id))?;
        // A member that has just joined, or is waiting to, has no snapshot.
        let meta = store.header().snapshot.unwrap_or_default();
        if store.header().is_bootstrapped() {
            let source = store
                .snapshot_source()
                .ok_or(StoreError::NoSnapshot(meta.index))?;
            restore(&mut machine, meta.index, read_snapshot(source.as_ref())?)?;
        }
        let admission = VoterAdmission::new(id, identity.storage, &voters, store.header());
        let raft_config = raft_config(id, meta.index, &config.tuning)?;
        let raw = RawNode::new(
            &raft_config,
            store,
            &slog::Logger::root(slog::Discard, slog::o!()),
        )?;
        let mut driver = Driver {
            raw,
            machine,
            id,
            admission,
            proposals: PendingProposals::default(),
            reads: PendingReads::new(id, config.incarnation, &config.tuning),
            timeouts: ElectionTimeouts::new(&config),
            config,
            outgoing: Vec::new(),
            incoming: None,
            last_contact: BTreeMap::new(),
            features: BTreeMap::new(),
            dropped: BTreeMap::new(),
            members_changed: false,
            members_since: meta.index,
            is_suspended: false,
            vote_floor: VoteFloor::default(),
            now: 0,
            applied: meta.index,
            applied_term: 0,
            applied_bytes: 0,
        };
        let conf = driver.conf_state();
        if conf.voters == [id.get()] && conf.voters_outgoing.is_empty() {
            // A single voter need not wait for an election timeout.
            driver.raw.campaign()?;
        }
        driver.set_election_timeout();
        Ok(driver)
    }

    /// Advances time by one tick. Do not make up for missed ticks: a burst after a pause would start an election.
    pub fn tick(&mut self) -> Result<(), DriverError> {
        self.now += 1;
        self.reads.tick(self.now);
        if self.is_suspended {
            return Ok(());
        }
        if !self.admission.is_complete() {
            self.send_hellos();
            return Ok(());
        }
        self.raw.tick();
        self.leave_joint();
        self.set_election_timeout();
        Ok(())
    }

    /// Takes an envelope from a peer. Messages that fail a check are dropped and counted.
    pub fn step(&mut self, envelope: &RaftEnvelope) -> Result<(), DriverError> {
        let Some(from) = self.receive(envelope)? else {
            return Ok(());
        };
        for encoded in &envelope.messages {
            match Message::parse_from_carllerche_bytes(encoded) {
                Ok(message) if message.get_msg_type() == MessageType::MsgSnapshot => {
                    self.drop_message(DropReason::SnapshotWithoutChunks);
                }
                Ok(message) => self.step_message(from, message),
                Err(_) => self.drop_message(DropReason::Undecodable),
            }
        }
        Ok(())
    }

    /// Takes a snapshot whose chunks have all arrived. A turn accepts at most one.
    pub fn install_snapshot(&mut self, snapshot: IncomingSnapshot) -> Result<(), DriverError> {
        let Some(from) = self.receive(&snapshot.envelope)? else {
            return Ok(());
        };
        let message = match snapshot.envelope.messages.as_slice() {
            [only] => Message::parse_from_carllerche_bytes(only).ok(),
            _ => None,
        };
        match message {
            Some(message)
                if message.get_msg_type() == MessageType::MsgSnapshot && self.incoming.is_none() =>
            {
                self.incoming = Some((message.get_snapshot().get_metadata().index, snapshot.chunks));
                self.step_message(from, message);
            }
            _ => self.drop_message(DropReason::Undecodable),
        }
        Ok(())
    }

    fn step_message(&mut self, from: RaftId, mut message: Message) {
        let receiver = ReceiverState {
            me: self.id.get(),
            peer: from.get(),
            term: self.raw.raft.term,
            leader: self.raw.raft.leader_id,
            is_leader: self.raw.raft.state == StateRole::Leader,
            last_index: self.raw.raft.raft_log.last_index(),
        };
        match check_message(&message, &receiver) {
            Ok(()) if self.vote_floor.bars(&message) => {}
            Ok(()) => {
                // A member that campaigns against this leader does not hear it, and so stores nothing.
                if !(receiver.is_leader && message.get_msg_type() == MessageType::MsgRequestPreVote) {
                    self.last_contact.insert(from, self.now);
                }
                if message.get_msg_type() == MessageType::MsgReadIndex && !receiver.is_leader {
                    // raft-rs would pass it on in the name of its sender, which the leader refuses. The sender
                    // repeats it as soon as it knows the leader.
                    return;
                }
                self.discount_lost_entries(&mut message);
                // raft-rs rejects only stale responses and unknown peers, which are harmless.
                let _ = self.raw.step(message);
                self.set_election_timeout();
            }
            Err(reason) => {
                self.drop_message(reason);
                if reason == DropReason::CommitOutOfRange {
                    self.report_lost_entries(message);
                }
            }
        }
    }

    fn conf_state(&self) -> ConfState {
        self.raw.raft.prs().conf().to_conf_state()
    }

    fn drop_message(&mut self, reason: DropReason) {
        let count = self.dropped.entry(reason).or_default();
        *count += 1;
        if *count > 1 {
            return;
        }
        if reason == DropReason::UnknownSender {
            // A removed controller keeps calling until it is stopped.
            tracing::info!(node = %self.config.node_id, "dropped a message from a controller that is not a member");
        } else {
            tracing::warn!(node = %self.config.node_id, reason = reason.name(), "dropped a raft message");
        }
    }

    /// Proposes an entry. `term` is the term in which the caller made its decision. In a later term the log may contain
    /// entries of other leaders, so the proposal is refused. The outcome comes through [`Outbox::proposed`]. An error
    /// here means that nothing was written.
    pub fn propose(&mut self, term: u64, data: Bytes) -> Result<ProposalId, ProposeError> {
        if data.len() > self.config.tuning.proposal_bytes_max {
            return Err(ProposeError::TooLarge {
                bytes_max: self.config.tuning.proposal_bytes_max,
            });
        }
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader || raft.term != term || raft.lead_transferee.is_some() {
            let leader = RaftId::from_raft(raft.leader_id).filter(|leader| *leader != self.id);
            return Err(ProposeError::NotLeader {
                leader: leader.and_then(RaftId::node),
            });
        }
        if self.proposals.len() >= self.config.tuning.proposals_pending_max {
            return Err(ProposeError::Overloaded);
        }
        match self.raw.propose(Vec::new(), data.into()) {
            Ok(()) => Ok(self
                .proposals
                .add(self.raw.raft.raft_log.last_index(), self.raw.raft.term)),
            Err(_) => Err(ProposeError::Overloaded),
        }
    }

    /// Requests an index that covers everything acknowledged before now on any member. The answer comes through
    /// [`Outbox::read_ready`], once the index is applied here.
    pub fn read_index(&mut self) -> Result<ReadId, ReadError> {
        self.reads.enqueue(self.now)
    }

    pub fn report_unreachable(&mut self, peer: RaftId) {
        self.raw.report_unreachable(peer.get());
    }

    /// Must be called for every snapshot given to the outbox. Otherwise raft never sends anything to that peer again.
    pub fn report_snapshot(&mut self, peer: RaftId, delivered: bool) {
        let status = if delivered {
            SnapshotStatus::Finish
        } else {
            SnapshotStatus::Failure
        };
        self.raw.report_snapshot(peer.get(), status);
    }

    /// Starts to transfer the leadership to `node`. Raft gives up if that takes longer than an election timeout.
    pub fn transfer_leadership(&mut self, node: NodeId) -> Result<(), TransferError> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            let leader = RaftId::from_raft(raft.leader_id).and_then(RaftId::node);
            return Err(TransferError::NotLeader { leader });
        }
        let voters = self.conf_state().voters;
        // If the node's disk was replaced, both members may be voters. The newest one has the highest id.
        let target = voters
            .into_iter()
            .filter(|id| RaftId::from_raft(*id).and_then(RaftId::node) == Some(node))
            .max();
        let target = target.ok_or(TransferError::NotAVoter(node))?;
        if target != self.id.get() {
            self.raw.transfer_leader(target);
        }
        Ok(())
    }

    /// Ends the leadership, if another voter responds. This takes longer than a transfer, but needs no answer in time, and the
    /// election goes to a voter with fast links to a majority.
    pub fn step_down(&mut self) {
        if self.successor().is_some() {
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, raft::INVALID_ID);
            self.timeouts.use_longest((term, StateRole::Follower));
            self.set_election_timeout();
        }
    }

    pub fn machine(&self) -> &S {
        &self.machine
    }

    pub fn id(&self) -> RaftId {
        self.id
    }

    /// The node and cluster that the storage belongs to.
    pub fn identity(&self) -> Option<&StorageIdentity> {
        self.raw.store().header().identity.as_ref()
    }

    /// Fails all waiting proposals and reads, for example at a shutdown. The outcome of the proposals is unknown.
    pub fn abandon(&mut self, out: &mut impl Outbox) {
        self.proposals.abandon(out);
        self.reads.abandon(out);
    }

    /// Replaces the random election timeout of raft-rs with a repeatable one.
    fn set_election_timeout(&mut self) {
        let key = (self.raw.raft.term, self.raw.raft.state);
        let timeout = self.timeouts.current(key);
        self.raw.raft.set_randomized_election_timeout(timeout);
    }
}
