//! Linearizable reads by raft's ReadIndex. raft-rs may drop a request silently, so requests are retried until a
//! deadline.

use std::collections::{BTreeMap, VecDeque};

use raft::{RawNode, ReadState, Storage};

use crate::config::Tuning;
use crate::driver::outbox::Outbox;
use crate::error::ReadError;
use crate::identity::RaftId;

/// Identifies a read between [`crate::Driver::read_index`] and its outcome.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadId(pub u64);

#[derive(Clone, Copy, Debug)]
struct PendingRead {
    id: ReadId,
    deadline: u64,
    /// The answer to this request, or to any later one, confirms the read. So a slow quorum confirms it despite retries.
    first_request: u64,
}

/// Reads that arrive together share one request. Its context is unique across members and restarts.
#[derive(Debug)]
pub(super) struct PendingReads {
    member: RaftId,
    incarnation: u64,
    retry_ticks: u64,
    ticks_max: u64,
    pending_max: usize,
    next_id: u64,
    next_request: u64,
    sent_at: u64,
    pending: usize,
    /// In the order of their arrival.
    unconfirmed: VecDeque<PendingRead>,
    /// Whether a request is due, and raft has not dropped one since the last read or tick.
    has_unsent: bool,
    /// Confirmed reads, which wait until their index is applied.
    confirmed: BTreeMap<u64, Vec<ReadId>>,
    expired: VecDeque<ReadId>,
    now: u64,
}

impl PendingReads {
    pub(super) fn new(member: RaftId, incarnation: u64, tuning: &Tuning) -> Self {
        PendingReads {
            member,
            incarnation,
            retry_ticks: tuning.read_retry_ticks,
            ticks_max: tuning.read_ticks_max,
            pending_max: tuning.reads_pending_max,
            next_id: 0,
            next_request: 0,
            sent_at: 0,
            pending: 0,
            unconfirmed: VecDeque::new(),
            has_unsent: false,
            confirmed: BTreeMap::new(),
            expired: VecDeque::new(),
            now: 0,
        }
    }

    pub(super) fn enqueue(&mut self, now: u64) -> Result<ReadId, ReadError> {
        if self.pending >= self.pending_max {
            return Err(ReadError::Overloaded);
        }
        let id = ReadId(self.next_id);
        self.next_id += 1;
        self.pending += 1;
        self.has_unsent = true;
        self.unconfirmed.push_back(PendingRead {
            id,
            deadline: now + self.ticks_max,
            first_request: self.next_request,
        });
        Ok(id)
    }

    pub(super) fn tick(&mut self, now: u64) {
        self.now = now;
        let dead = self.unconfirmed.partition_point(|read| read.deadline <= now);
        self.expired
            .extend(self.unconfirmed.drain(..dead).map(|read| read.id));
        self.has_unsent = self.is_request_due();
    }

    fn is_request_due(&self) -> bool {
        let is_late = self.sent_at + self.retry_ticks <= self.now;
        let last = self.unconfirmed.back();
        last.is_some_and(|read| is_late || read.first_request == self.next_request)
    }

    /// Whether a turn is needed even if raft-rs has nothing to do.
    pub(super) fn needs_turn(&self, applied: u64) -> bool {
        self.has_unsent
            || !self.expired.is_empty()
            || self
                .confirmed
                .first_key_value()
                .is_some_and(|(index, _)| *index <= applied)
    }

    /// Sends a request if one is due. It stays due if raft drops it, which happens on a leader that has not committed in
    /// its term yet and on a follower without a leader.
    pub(super) fn issue<T: Storage>(&mut self, raw: &mut RawNode<T>) {
        self.has_unsent = false;
        if !self.is_request_due() || raw.raft.leader_id == raft::INVALID_ID {
            return;
        }
        let state = |raw: &RawNode<T>| {
            let raft = &raw.raft;
            (
                raft.pending_read_count(),
                raft.ready_read_count(),
                raft.msgs.len(),
            )
        };
        let before = state(raw);
        raw.read_index(self.context(self.next_request));
        if state(raw) != before {
            (self.next_request, self.sent_at) = (self.next_request + 1, self.now);
        }
    }

    fn context(&self, number: u64) -> Vec<u8> {
        [self.member.get(), self.incarnation, number]
            .iter()
            .flat_map(|part| part.to_be_bytes())
            .collect()
    }

    pub(super) fn confirm(&mut self, states: Vec<ReadState>) {
        for state in states {
            let Some((_, number)) = state.request_ctx.split_last_chunk::<8>() else {
                continue;
            };
            let number = u64::from_be_bytes(*number);
            let count = self
                .unconfirmed
                .partition_point(|read| read.first_request <= number);
            if count > 0 && number < self.next_request && state.request_ctx == self.context(number) {
                let reads = self.unconfirmed.drain(..count).map(|read| read.id);
                self.confirmed.entry(state.index).or_default().extend(reads);
            }
        }
    }

    /// Completes the reads whose index is applied, and those that have expired.
    pub(super) fn complete(&mut self, applied: u64, out: &mut impl Outbox) {
        while let Some(first) = self.confirmed.first_entry()
            && *first.key() <= applied
        {
            let (index, reads) = first.remove_entry();
            for id in reads {
                self.pending -= 1;
                out.read_ready(id, Ok(index));
            }
        }
        for id in std::mem::take(&mut self.expired) {
            self.pending -= 1;
            out.read_ready(id, Err(ReadError::Unavailable));
        }
    }

    pub(super) fn abandon(&mut self, out: &mut impl Outbox) {
        let unconfirmed = self.unconfirmed.drain(..).map(|read| read.id);
        let confirmed = std::mem::take(&mut self.confirmed).into_values().flatten();
        for id in confirmed.chain(unconfirmed).chain(self.expired.drain(..)) {
            out.read_ready(id, Err(ReadError::ShuttingDown));
        }
        self.pending = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_answer_confirms_the_reads_that_began_before_its_request() {
        let tuning = Tuning::default();
        let mut reads = PendingReads::new(RaftId::from_raft(1).unwrap(), 7, &tuning);
        let early = reads.enqueue(0).unwrap();
        reads.next_request += 1;
        assert!(!reads.is_request_due());
        reads.tick(tuning.read_retry_ticks);
        assert!(reads.is_request_due());
        reads.enqueue(tuning.read_retry_ticks).unwrap();
        reads.next_request += 1;
        let request_ctx = reads.context(0);
        reads.confirm(vec![ReadState {
            index: 5,
            request_ctx,
        }]);
        assert_eq!(reads.confirmed, BTreeMap::from([(5, vec![early])]));
    }
}
