//! A turn processes one `Ready` of raft-rs. It sends, writes and applies in the only safe order:
//!
//! 1. Send a leader's messages. They do not depend on its own write, since a leader counts itself only after that.
//! 2. Write snapshot, entries and hard state as one synced batch.
//! 3. Send the messages that depend on this write: votes and acknowledgements of entries.
//! 4. Apply the committed entries.
//! 5. Call `advance`, and process the commit index, messages and entries of its `LightReady` in the same way.
//!
//! The types [`UnpersistedReady`] and [`PersistedReady`] enforce this order: the messages of step 3 are available only
//! after the write.

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{Entry, EntryType, Message, MessageType, Snapshot};
use raft::{LightReady, RawNode, ReadState, Ready, StateRole};

use strom_proto::v1::RaftEnvelope;

use super::error::{apply, restore};
use super::{Driver, DriverError};
use crate::driver::outbox::{Outbox, OutgoingSnapshot};
use crate::identity::RaftId;
use crate::state_machine::StateMachine;
use crate::store::{SnapshotMeta, Store, StoreError, Transaction};

/// An envelope that has reached this size gets no further messages.
const ENVELOPE_BYTES: usize = 1 << 20;

/// A `Ready` that is not written yet.
#[must_use = "a Ready that is not written and advanced leaves raft stuck"]
struct UnpersistedReady(Ready);

/// A `Ready` that is on disk.
#[must_use = "a Ready that is not advanced leaves raft stuck"]
struct PersistedReady(Ready);

impl UnpersistedReady {
    /// Also returns the messages that may be sent before the write.
    fn begin<St: Store>(raw: &mut RawNode<St>) -> (Vec<Message>, UnpersistedReady) {
        let mut ready = raw.ready();
        (ready.take_messages(), UnpersistedReady(ready))
    }

    fn snapshot(&self) -> Option<&Snapshot> {
        Some(self.0.snapshot()).filter(|snapshot| !snapshot.is_empty())
    }

    fn write<St: Store>(
        mut self,
        store: &mut St,
        installed: Option<(SnapshotMeta, raft::eraftpb::ConfState)>,
    ) -> Result<PersistedReady, StoreError> {
        let mut transaction = Transaction::new();
        if let Some((meta, conf_state)) = installed {
            transaction = transaction.install_snapshot(meta, conf_state);
        }
        let transaction = transaction
            .append(self.0.take_entries())
            .hard_state(self.0.hs().cloned());
        if !transaction.is_empty() {
            store.commit(transaction)?;
        }
        Ok(PersistedReady(self.0))
    }
}

impl PersistedReady {
    fn take_persisted_messages(&mut self) -> Vec<Message> {
        self.0.take_persisted_messages()
    }

    fn take_read_states(&mut self) -> Vec<ReadState> {
        self.0.take_read_states()
    }

    fn take_committed(&mut self) -> Vec<Entry> {
        self.0.take_committed_entries()
    }

    fn advance<St: Store>(self, raw: &mut RawNode<St>) -> LightReady {
        raw.advance(self.0)
    }
}

impl<S: StateMachine, St: Store> Driver<S, St> {
    /// Whether a turn has anything to do.
    pub fn has_ready(&self) -> bool {
        !self.outgoing.is_empty()
            || self.reads.needs_turn(self.applied)
            || (self.admission.is_complete() && (self.raw.has_ready() || self.snapshot_due()))
    }

    /// Runs one turn. The node must stop after an error, because nothing may be sent or applied after a failed write.
    pub fn on_ready(&mut self, out: &mut impl Outbox) -> Result<(), DriverError> {
        let mut unsent = Vec::new();
        for (to, envelope) in std::mem::take(&mut self.outgoing) {
            // A lost hello is sent again later.
            let _ = out.send(to, envelope);
        }
        self.reads.issue(&mut self.raw);
        if self.admission.is_complete() && self.raw.has_ready() {
            self.turn(out, &mut unsent)?;
        }
        self.incoming = None;
        for peer in unsent {
            self.report_unreachable(peer);
        }
        let leads = self.raw.raft.state == StateRole::Leader;
        self.proposals.end_unless_leading(leads, self.raw.raft.term, out);
        self.reads.complete(self.applied, out);
        if self.members_changed {
            self.leave_joint();
        }
        if self.snapshot_due() {
            self.make_snapshot()?;
        }
        self.set_election_timeout();
        Ok(())
    }

    fn turn(&mut self, out: &mut impl Outbox, unsent: &mut Vec<RaftId>) -> Result<(), DriverError> {
        let (messages, unwritten) = UnpersistedReady::begin(&mut self.raw);
        self.send(messages, out, unsent);
        let installed = match unwritten.snapshot().cloned() {
            None => None,
            Some(snapshot) => Some(self.restore_incoming(&snapshot)?),
        };
        let mut written = unwritten.write(self.raw.mut_store(), installed)?;
        self.reads.confirm(written.take_read_states());
        let messages = written.take_persisted_messages();
        self.send(messages, out, unsent);
        self.apply(written.take_committed(), out)?;

        let mut light = written.advance(&mut self.raw);
        if light.commit_index().is_some() {
            let hard_state = Some(self.raw.raft.hard_state());
            self.raw
                .mut_store()
                .commit(Transaction::new().hard_state(hard_state))?;
        }
        self.send(light.take_messages(), out, unsent);
        self.apply(light.take_committed_entries(), out)?;
        self.raw.advance_apply();
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>, out: &mut impl Outbox, unsent: &mut Vec<RaftId>) {
        let mut by_peer: Vec<(RaftId, Vec<Bytes>)> = Vec::new();
        for message in messages {
            let Some(to) = RaftId::from_raft(message.to).filter(|_| !self.vote_floor.bars(&message)) else {
                continue;
            };
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.send_snapshot(to, &message, out);
                continue;
            }
            let Some(bytes) = encode(&message) else { continue };
            match by_peer.iter_mut().rev().find(|(peer, _)| *peer == to) {
                Some((_, batch)) if batch.iter().map(Bytes::len).sum::<usize>() < ENVELOPE_BYTES => {
                    batch.push(bytes);
                }
                _ => by_peer.push((to, vec![bytes])),
            }
        }
        for (to, messages) in by_peer {
            let envelope = RaftEnvelope {
                messages,
                ..self.envelope(to)
            };
            if out.send(to, envelope).is_err() && !unsent.contains(&to) {
                unsent.push(to);
            }
        }
    }

    fn send_snapshot(&mut self, to: RaftId, message: &Message, out: &mut impl Outbox) {
        let mut envelope = self.envelope(to);
        envelope.messages = encode(message).into_iter().collect();
        if let Some(source) = self.raw.store().snapshot_source() {
            tracing::info!(node = %self.config.node_id, ?to, index = source.meta().index, "sending a snapshot");
            out.send_snapshot(OutgoingSnapshot { to, envelope, source });
        }
    }

    /// Restores the state machine first, because a snapshot that it rejects must not replace the stored one.
    fn restore_incoming(
        &mut self,
        snapshot: &Snapshot,
    ) -> Result<(SnapshotMeta, raft::eraftpb::ConfState), DriverError> {
        let metadata = snapshot.get_metadata();
        let chunks = match self.incoming.take() {
            Some((index, chunks)) if index == metadata.index => chunks,
            _ => return Err(DriverError::SnapshotLost(metadata.index)),
        };
        restore(&mut self.machine, metadata.index, chunks.clone())?;
        self.applied = metadata.index;
        self.applied_bytes = 0;
        self.members_since = metadata.index;
        let meta = self
            .raw
            .mut_store()
            .stage_snapshot(metadata.index, metadata.term, &chunks)?;
        Ok((meta, metadata.get_conf_state().clone()))
    }

    fn apply(&mut self, entries: Vec<Entry>, out: &mut impl Outbox) -> Result<(), DriverError> {
        for entry in entries {
            match entry.get_entry_type() {
                EntryType::EntryNormal if entry.data.is_empty() => {}
                EntryType::EntryNormal => apply(&mut self.machine, entry.index, &entry.data)?,
                EntryType::EntryConfChangeV2 => self.apply_member_change(&entry)?,
                EntryType::EntryConfChange => return Err(DriverError::MembershipChange(entry.index)),
            }
            self.applied = entry.index;
            self.applied_term = entry.term;
            self.applied_bytes += u64::try_from(entry.data.len()).unwrap_or(u64::MAX);
            self.proposals.applied(entry.index, entry.term, out);
        }
        Ok(())
    }

    fn snapshot_due(&self) -> bool {
        let last = self.raw.store().header().snapshot.map_or(0, |meta| meta.index);
        let tuning = &self.config.tuning;
        let behind = self.applied.saturating_sub(last);
        behind > 0
            && (self.members_changed
                || last < self.machine.snapshot_needed_at()
                || behind >= tuning.snapshot_every_entries
                || self.applied_bytes >= tuning.snapshot_every_bytes)
    }

    /// Writes the chunks first. Then one batch switches to the new snapshot, compacts the log and stores a commit index
    /// that covers both.
    fn make_snapshot(&mut self) -> Result<(), DriverError> {
        let (index, term) = (self.applied, self.raw.raft.raft_log.term(self.applied)?);
        let chunks = self.machine.snapshot();
        let compacted_index = index
            .saturating_sub(self.config.tuning.keep_entries)
            .max(self.raw.store().first_index()? - 1);
        let compacted = (compacted_index, self.raw.store().term(compacted_index)?);
        let (hard_state, conf_state) = (self.raw.raft.hard_state(), self.conf_state());
        let store = self.raw.mut_store();
        let meta = store.stage_snapshot(index, term, &chunks)?;
        store.commit(
            Transaction::new()
                .own_snapshot(meta, conf_state, compacted)
                .hard_state(Some(hard_state)),
        )?;
        self.applied_bytes = 0;
        self.members_changed = false;
        tracing::debug!(node = %self.config.node_id, index, bytes = meta.bytes, compacted = compacted.0, "took a snapshot");
        Ok(())
    }
}

/// Encodes a raft message for an envelope.
fn encode(message: &Message) -> Option<Bytes> {
    message.write_to_bytes().ok().map(Bytes::from)
}
