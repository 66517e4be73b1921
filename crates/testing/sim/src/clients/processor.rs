//! A stream processor with exactly-once semantics: each transaction contains the results of some source records and
//! commits the offset after them.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_groups::{OffsetCommit, OffsetCommitPartition, RequestedOffset};
use strom_types::{LeaderEpoch, Mono, Offset, TopicId, TopicIdPartition};

use super::membership::Membership;
use super::transactions::{Record, Transactions};
use super::{Caller, Connection, Keys, TIMEOUT, TOPIC};
use crate::disk::Entries;
use crate::history::Operation;
use crate::message::{Answer, GroupRequest, Request, TransactionalId};
use crate::node_context::NodeContext;

const GROUP: &str = "h";

pub(crate) struct Processor {
    caller: Caller,
    to: Keys,
    membership: Membership,
    transactions: Transactions,
    /// The next offset to process in each assigned partition, if it is known.
    positions: BTreeMap<TopicIdPartition, Offset>,
    /// The source partition of the current transaction, and the offset that it commits.
    processing: Option<(TopicIdPartition, Offset)>,
    finding: Option<(u64, Mono)>,
    fetching: Option<(u64, TopicIdPartition, Mono)>,
    connection: Connection,
    pause_until: Mono,
    turn: usize,
}

impl Processor {
    pub(crate) fn new(
        ctx: &mut NodeContext,
        index: usize,
        gateways: usize,
        id: TransactionalId,
        to: &Keys,
    ) -> Self {
        Processor {
            caller: Caller::new(ctx, index, gateways),
            to: to.clone(),
            membership: Membership::new(ctx, GROUP, TOPIC),
            transactions: Transactions::new(id),
            positions: BTreeMap::new(),
            processing: None,
            finding: None,
            fetching: None,
            connection: Connection::default(),
            pause_until: Mono(0),
            turn: 0,
        }
    }

    /// Assigned partitions and the offsets up to which they are processed.
    pub(crate) fn progress(&self) -> impl Iterator<Item = (TopicIdPartition, Offset)> + '_ {
        let owned = self.membership.owned.iter();
        let is_idle = self.processing.is_none();
        let known = owned.filter(move |_| is_idle);
        known.filter_map(|key| Some((*key, *self.positions.get(key)?)))
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "\nprocessor {} {} epoch {} at {:?} of {:?}, processing {:?}; {}",
            self.caller.index,
            self.membership.member_id,
            self.membership.epoch,
            self.positions,
            self.membership.owned,
            self.processing,
            self.transactions.describe()
        )
    }

    /// The process ends, with or without leaving the group.
    pub(crate) fn crash(&mut self, ctx: &mut NodeContext) {
        if ctx.rng.one_in(2) {
            self.membership.leave(ctx, &self.caller);
        }
        self.transactions.crash(ctx, self.caller.index);
        self.membership = Membership::new(ctx, GROUP, TOPIC);
        self.positions.clear();
        self.processing = None;
        self.finding = None;
        self.fetching = None;
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        let asked = self.finding.or(self.fetching.map(|(call, _, at)| (call, at)));
        if asked.is_some_and(|(_, at)| now.since(at) > TIMEOUT) {
            self.caller.reconnect(ctx);
        }
        if self.caller.connection(ctx) != self.connection {
            self.connection = self.caller.connection(ctx);
            self.finding = None;
            self.fetching = None;
            self.membership.lost_connection();
        }
        self.membership.advance(ctx, &mut self.caller);
        if self.transactions.is_out() {
            self.transactions.initialize(ctx);
        }
        self.transactions.advance(ctx, &mut self.caller);
        if now >= self.pause_until && self.processing.is_none() && self.transactions.is_ready() {
            self.read(ctx, now);
        }
    }

    /// Requests the committed offsets, then fetches records from there.
    fn read(&mut self, ctx: &mut NodeContext, now: Mono) {
        let owned: Vec<_> = self.membership.owned.iter().copied().collect();
        if owned.is_empty() || self.finding.is_some() || self.fetching.is_some() {
            return;
        }
        if owned.iter().any(|key| !self.positions.contains_key(key)) {
            let partition = |key: &TopicIdPartition| RequestedOffset {
                topic: TOPIC.to_owned(),
                topic_id: key.topic_id,
                partition: key.partition,
            };
            let request = GroupRequest::StableOffsets {
                partitions: owned.iter().map(partition).collect(),
                member: (self.membership.member_id.clone(), self.membership.epoch),
            };
            let group = GROUP.to_owned();
            let call = self.caller.send_request(ctx, Request::Group { group, request });
            self.finding = Some((call, now));
            ctx.record(self.caller.index, Operation::AskCommitted { asked: call });
            return;
        }
        self.turn += 1;
        let next = owned.get(self.turn % owned.len()).copied();
        if let Some((key, offset)) = next.and_then(|key| Some((key, *self.positions.get(&key)?))) {
            let request = Request::Fetch {
                key,
                offset,
                epoch: None,
                last_epoch: LeaderEpoch::NONE,
                read_committed: true,
            };
            self.fetching = Some((self.caller.send_request(ctx, request), key, now));
        }
    }

    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: Answer) {
        let now = ctx.mono(self.caller.addr());
        if self.membership.handle_answer(ctx, &self.caller, call, &answer) {
            self.drop_revoked();
        } else if self.finding.take_if(|(asked, _)| *asked == call).is_some() {
            match answer {
                Answer::Offsets(found) => self.handle_offsets(ctx, call, &found),
                _ => self.pause_until = now + Duration::from_millis(ctx.rng.range(5, 40)),
            }
        } else if let Some((_, key, _)) = self.fetching.take_if(|(asked, ..)| *asked == call) {
            match answer {
                Answer::Fetched { entries, .. } if !entries.is_empty() => self.process(ctx, key, &entries),
                _ => self.pause_until = now + Duration::from_millis(ctx.rng.range(5, 40)),
            }
        } else if let Some(committed) = self.transactions.handle_answer(ctx, &self.caller, call, &answer)
            && let Some((key, next)) = self.processing.take()
        {
            // If the outcome is unknown, the next read starts from the group's committed offset.
            self.positions.remove(&key);
            if committed && self.membership.owned.contains(&key) {
                self.positions.insert(key, next);
            }
        }
        self.wake(ctx);
    }

    /// Forgets revoked partitions.
    fn drop_revoked(&mut self) {
        let owned = &self.membership.owned;
        self.positions.retain(|key, _| owned.contains(key));
        if self.processing.is_some_and(|(key, _)| !owned.contains(&key)) {
            self.transactions.abort();
        }
    }

    fn handle_offsets(&mut self, ctx: &mut NodeContext, asked: u64, found: &[(i32, Offset)]) {
        let owned: Vec<_> = self.membership.owned.iter().copied().collect();
        for (partition, offset) in found {
            let operation = Operation::FoundCommitted {
                asked,
                group: GROUP.to_owned(),
                partition: *partition,
                offset: *offset,
            };
            ctx.record(self.caller.index, operation);
            if let Some(key) = owned.iter().find(|key| key.partition == *partition) {
                self.positions.insert(*key, (*offset).max(0));
            }
        }
    }

    fn process(&mut self, ctx: &mut NodeContext, from: TopicIdPartition, entries: &Entries) {
        let is_current = self.processing.is_none() && self.transactions.is_ready();
        let position = self.positions.get(&from).copied();
        let first = entries.first().map(|(offset, _)| *offset);
        if !is_current || position.is_none() || position != first {
            return;
        }
        let Some((last, _)) = entries.last() else { return };
        let sources = entries.len().div_ceil(self.to.len().max(1));
        let records = self.to.iter().zip(entries.chunks(sources.max(1)));
        let records = records.map(|(to, sources)| {
            let sources = sources.iter().map(|(offset, _)| (from, *offset));
            (*to, sources.collect())
        });
        let records: Vec<Record> = records.collect();
        let next = last + 1;
        let commit = OffsetCommit {
            group_id: GROUP.to_owned(),
            member_id: self.membership.member_id.clone(),
            generation: self.membership.epoch,
            partitions: vec![OffsetCommitPartition {
                topic: TOPIC.to_owned(),
                topic_id: TopicId::ZERO,
                partition: from.partition,
                offset: next,
                leader_epoch: LeaderEpoch::NONE,
                metadata: String::new(),
            }],
            retention_ms: -1,
            ..OffsetCommit::default()
        };
        self.processing = Some((from, next));
        self.transactions
            .begin(ctx, self.caller.index, &records, Some(commit));
    }
}
