//! Linearizable reads by raft's ReadIndex. raft-rs may drop a request silently, so requests are retried until a
//! deadline.

use std::collections::{BTreeMap, VecDeque};

use raft::{RawNode, ReadState, Storage};

use crate::driver::DriverConfig;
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
}

#[derive(Debug)]
struct ReadRequest {
    sent_at: u64,
    reads: Vec<PendingRead>,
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
    pending: usize,
    queued: Vec<PendingRead>,
    /// Whether reads were queued, or time has passed, since the last request to raft.
    has_unsent: bool,
    requests: BTreeMap<u64, ReadRequest>,
    /// Confirmed reads, which wait until their index is applied.
    confirmed: BTreeMap<u64, Vec<PendingRead>>,
    expired: VecDeque<ReadId>,
    now: u64,
}

impl PendingReads {
    pub(super) fn new(member: RaftId, config: &DriverConfig) -> Self {
        PendingReads {
            member,
            incarnation: config.incarnation,
            retry_ticks: config.tuning.read_retry_ticks,
            ticks_max: config.tuning.read_ticks_max,
            pending_max: config.tuning.reads_pending_max,
            next_id: 0,
            next_request: 0,
            pending: 0,
            queued: Vec::new(),
            has_unsent: false,
            requests: BTreeMap::new(),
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
        self.queued.push(PendingRead {
            id,
            deadline: now + self.ticks_max,
        });
        Ok(id)
    }

    pub(super) fn tick(&mut self, now: u64) {
        self.now = now;
        let late: Vec<u64> = self
            .requests
            .iter()
            .filter(|(_, request)| request.sent_at + self.retry_ticks <= now)
            .map(|(number, _)| *number)
            .collect();
        for number in late {
            if let Some(request) = self.requests.remove(&number) {
                self.queued.extend(request.reads);
            }
        }
        let (alive, dead): (Vec<PendingRead>, Vec<PendingRead>) = std::mem::take(&mut self.queued)
            .into_iter()
            .partition(|read| read.deadline > now);
        self.queued = alive;
        self.has_unsent = !self.queued.is_empty();
        self.expired.extend(dead.into_iter().map(|read| read.id));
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

    /// Passes the queued reads to raft. They stay queued if raft drops the request, which happens on a leader that has
    /// not committed in its term yet and on a follower without a leader.
    pub(super) fn issue<T: Storage>(&mut self, raw: &mut RawNode<T>) {
        self.has_unsent = false;
        if self.queued.is_empty() || raw.raft.leader_id == raft::INVALID_ID {
            return;
        }
        let number = self.next_request;
        let before = (
            raw.raft.pending_read_count(),
            raw.raft.ready_read_count(),
            raw.raft.msgs.len(),
        );
        raw.read_index(self.context(number));
        let after = (
            raw.raft.pending_read_count(),
            raw.raft.ready_read_count(),
            raw.raft.msgs.len(),
        );
        if before == after {
            return;
        }
        self.next_request += 1;
        self.requests.insert(
            number,
            ReadRequest {
                sent_at: self.now,
                reads: std::mem::take(&mut self.queued),
            },
        );
    }

    fn context(&self, number: u64) -> Vec<u8> {
        [self.member.get(), self.incarnation, number]
            .iter()
            .flat_map(|part| part.to_be_bytes())
            .collect()
    }

    pub(super) fn confirm(&mut self, states: Vec<ReadState>) {
        for state in states {
            let Some((prefix, number)) = state.request_ctx.split_last_chunk::<8>() else {
                continue;
            };
            let number = u64::from_be_bytes(*number);
            if *prefix != *self.context(number).split_at(16).0 {
                continue;
            }
            if let Some(request) = self.requests.remove(&number) {
                self.confirmed
                    .entry(state.index)
                    .or_default()
                    .extend(request.reads);
            }
        }
    }

    /// Completes the reads whose index is applied, and those that have expired.
    pub(super) fn complete(&mut self, applied: u64, out: &mut impl Outbox) {
        while let Some(first) = self.confirmed.first_entry()
            && *first.key() <= applied
        {
            let (index, reads) = first.remove_entry();
            for read in reads {
                self.pending -= 1;
                out.read_ready(read.id, Ok(index));
            }
        }
        for id in std::mem::take(&mut self.expired) {
            self.pending -= 1;
            out.read_ready(id, Err(ReadError::Unavailable));
        }
    }

    pub(super) fn abandon(&mut self, out: &mut impl Outbox) {
        let in_flight = std::mem::take(&mut self.requests)
            .into_values()
            .flat_map(|request| request.reads);
        let confirmed = std::mem::take(&mut self.confirmed).into_values().flatten();
        let queued = std::mem::take(&mut self.queued);
        let waiting = in_flight.chain(confirmed).chain(queued).map(|read| read.id);
        for id in waiting.chain(std::mem::take(&mut self.expired)) {
            out.read_ready(id, Err(ReadError::ShuttingDown));
        }
        self.pending = 0;
    }
}
