//! Share partitions on the leaders, as in `crates/services/broker-core/src/share`. Fetches do not wait for records.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_groups::{self as groups, Reply, ShareGroupRequest};
use strom_share_partitions::{
    AcknowledgeRequest, AcknowledgementBatch, AcquireMode, AcquireRequest, AcquiredRecords, BatchContent,
    Config, DeadLetters, DeliveryState, Effect, FetchedBatch, LogOffsets, PartitionState, RecordKey,
    RequestId, SessionEnd, SessionId, SharePartition, StateBatch,
};
use strom_types::{ErrorCode, GROUP_METADATA_TOPIC, LeaderEpoch, Mono, Offset, TopicIdPartition};

use super::answer_checks::AnswerChecker;
use super::peers::PeerCallPurpose;
use super::request_handler::RequestHandler;
use super::{BrokerNode, BrokerProcess, coordinator_of};
use crate::disk::ModelLog;
use crate::message::{Addr, Answer, GroupRequest, Request, SHARE_GROUP, ShareRequest};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

const FETCH_RECORDS_MAX: usize = 20;
/// Number of different keys.
const KEYS: u64 = 5;
/// Shorter than a client's absence.
const LOCK_DURATION: Duration = Duration::from_millis(600);

/// A share partition in one epoch of its leader.
pub(super) struct LedSharePartition {
    epoch: LeaderEpoch,
    /// `None` until the coordinator has returned the stored state.
    partition: Option<SharePartition>,
    /// Acknowledgements that have no answer yet.
    waiting: BTreeMap<RequestId, PendingAcknowledgement>,
    next_request: u64,
    /// The number of each record's last delivery by this leader.
    deliveries: BTreeMap<Offset, u16>,
    /// Records that are being copied to the dead-letter topic.
    copying: Vec<DeadLetters>,
}

struct PendingAcknowledgement {
    caller: (Addr, u64),
    finished: Vec<Offset>,
    /// The released records, and the numbers of their deliveries.
    released: Vec<(Offset, u16)>,
}

/// A call to the group's coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ShareStateCall {
    Read,
    Write,
}

/// Each topic has other settings, which are the same on all brokers.
fn config(key: TopicIdPartition) -> Config {
    let [first, second, third, ..] = *key.topic_id.as_bytes();
    Config {
        lock_duration: LOCK_DURATION,
        key_order: first.is_multiple_of(2),
        dead_letters_enabled: second.is_multiple_of(2),
        redelivery_backoff: match third.is_multiple_of(2) {
            true => Duration::from_millis(40),
            false => Duration::ZERO,
        },
        ..Config::default()
    }
}

/// Acts for one share partition in a running broker process.
pub(super) struct ShareLeader<'a> {
    process: &'a mut BrokerProcess,
    log: Option<&'a ModelLog>,
    ctx: &'a mut NodeContext,
    key: TopicIdPartition,
}

impl<'a> ShareLeader<'a> {
    /// `None` while the broker is down.
    pub(super) fn new(
        node: &'a mut BrokerNode,
        ctx: &'a mut NodeContext,
        key: TopicIdPartition,
    ) -> Option<Self> {
        Some(ShareLeader {
            process: node.process.as_mut()?,
            log: node.disk.logs.get(&key),
            ctx,
            key,
        })
    }

    fn led(&mut self) -> Option<&mut LedSharePartition> {
        self.process.shares.get_mut(&self.key)
    }

    /// Changes the share partition and carries out the effects. `None` = it is not loaded.
    fn change<T>(
        &mut self,
        change: impl FnOnce(&mut SharePartition, Mono, &mut Vec<Effect>) -> T,
    ) -> Option<T> {
        let now = self.ctx.mono(self.process.addr());
        let partition = self.led()?.partition.as_mut()?;
        let mut effects = Vec::new();
        let result = change(partition, now, &mut effects);
        self.carry_out(effects);
        Some(result)
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        let (own, key) = (self.process.addr(), self.key);
        for effect in effects {
            let Some(led) = self.process.shares.get_mut(&key) else {
                return;
            };
            match effect {
                Effect::Reply(id, code) => {
                    let Some(pending) = led.waiting.remove(&id) else {
                        continue;
                    };
                    if code.is_none() {
                        let facts = &mut self.ctx.invariants.shares;
                        for offset in pending.finished {
                            facts.finish(key, offset, led.epoch);
                        }
                        for (offset, count) in pending.released {
                            facts.release(key, offset, led.epoch, count);
                        }
                    }
                    let answer = match code {
                        ErrorCode::None => Answer::Done,
                        code => Answer::error(code),
                    };
                    self.ctx.answer(own, pending.caller, answer);
                }
                Effect::WriteNeeded => self.write(),
                Effect::Fenced => drop(self.process.shares.remove(&key)),
                Effect::CopyDeadLetters(letters) => led.copying.extend(letters),
                // Clients repeat their fetches.
                Effect::Wake => {}
            }
        }
    }

    fn write(&mut self) {
        let Some(led) = self.led() else { return };
        let Some(state) = led.partition.as_mut().and_then(SharePartition::begin_write) else {
            return;
        };
        let epoch = led.epoch;
        let request = ShareGroupRequest::WriteStates(vec![(self.key, stored(&state, epoch))]);
        self.call_coordinator(epoch, ShareStateCall::Write, request);
        if self.ctx.is_without(Mutant::ShareWrites) {
            self.change(|partition, now, effects| {
                partition.written(now, ErrorCode::None, effects);
            });
        }
    }

    fn call_coordinator(&mut self, epoch: LeaderEpoch, call: ShareStateCall, request: ShareGroupRequest) {
        let image = &self.process.image;
        let coordinator = coordinator_of(image, GROUP_METADATA_TOPIC, SHARE_GROUP);
        let broker = coordinator.and_then(|coordinator| image.partition(coordinator)?.leader);
        let request = Request::Group {
            group: SHARE_GROUP.to_owned(),
            request: GroupRequest::Share(request),
        };
        let key = self.key;
        let purpose = PeerCallPurpose::ShareState { key, epoch, call };
        self.process
            .call_peer(self.ctx, broker.map(|broker| (broker, request)), purpose);
    }

    /// A call to the coordinator has ended.
    pub(super) fn state_answered(
        &mut self,
        epoch: LeaderEpoch,
        call: ShareStateCall,
        answer: Result<&Answer, ErrorCode>,
    ) {
        if self.led().is_none_or(|led| led.epoch != epoch) {
            return;
        }
        match call {
            ShareStateCall::Read => self.load(state_of(answer)),
            ShareStateCall::Write => {
                let outcome = match answer {
                    Ok(Answer::Group(Reply::ShareErrors(Ok(codes)))) => codes.first().copied(),
                    Ok(Answer::Group(Reply::ShareErrors(Err(code))) | Answer::Error { code, .. }) => {
                        Some(*code)
                    }
                    Ok(_) => None,
                    Err(code) => Some(code),
                };
                let outcome = outcome.unwrap_or(ErrorCode::UnknownServerError);
                self.change(|partition, now, effects| {
                    partition.written(now, outcome, effects);
                });
            }
        }
    }

    /// Records for the checker where the log begins on the disk. The share partition may skip the records before.
    fn record_log_start(&mut self) {
        if let Some(log) = self.log {
            self.ctx.invariants.shares.serve_from(self.key, log.start());
        }
    }

    fn load(&mut self, state: Result<PartitionState, ErrorCode>) {
        if state.is_ok() {
            self.record_log_start();
        }
        let (now, key) = (self.ctx.mono(self.process.addr()), self.key);
        let log = self.log.map(|log| LogOffsets {
            start: log.start(),
            end: log.end(),
        });
        let mut effects = Vec::new();
        let loaded = state
            .ok()
            .zip(log)
            .map(|(state, log)| SharePartition::load(now, config(key), &state, log, &mut effects));
        match (loaded, self.process.shares.get_mut(&key)) {
            (Some(Ok(partition)), Some(led)) => led.partition = Some(partition),
            (Some(Err(error)), _) => self.ctx.invariants.fail(format!("{key}: {error}")),
            // The next request reads the state again.
            _ => drop(self.process.shares.remove(&key)),
        }
        self.carry_out(effects);
    }

    /// Returns whether the share partition is loaded. Otherwise it is being loaded now.
    fn open(&mut self, epoch: LeaderEpoch) -> bool {
        if let Some(led) = self.led().filter(|led| led.epoch == epoch) {
            return led.partition.is_some();
        }
        self.end();
        let led = LedSharePartition {
            epoch,
            partition: None,
            waiting: BTreeMap::new(),
            next_request: 0,
            deliveries: BTreeMap::new(),
            copying: Vec::new(),
        };
        self.process.shares.insert(self.key, led);
        let request = ShareGroupRequest::ReadStates(vec![(self.key, epoch)]);
        self.call_coordinator(epoch, ShareStateCall::Read, request);
        false
    }

    /// Ends the share partition together with the leadership.
    pub(super) fn end(&mut self) {
        self.change(|partition, _, effects| partition.close(effects));
        self.process.shares.remove(&self.key);
    }

    /// Releases expired locks, and completes copies for the dead-letter topic.
    fn run(&mut self) {
        let copied = self.led().and_then(|led| led.copying.pop());
        self.change(|partition, now, effects| {
            if let Some(letters) = copied {
                partition.dead_letters_done(now, letters.first_offset, letters.last_offset, effects);
            }
            if partition.next_deadline().is_some_and(|due| due <= now) {
                partition.tick(now, effects);
            }
        });
    }

    /// Acquires records between the log start and the high watermark for a member.
    fn fetch(&mut self, session: SessionId, (start, end): (Offset, Offset)) -> Vec<Offset> {
        let records_max = 1 + u32::try_from(self.ctx.rng.index(10)).unwrap_or(0);
        let request = AcquireRequest {
            session,
            mode: AcquireMode::RecordLimit,
            records_max,
            batch_size: records_max,
        };
        self.record_log_start();
        let plan = self.change(|partition, now, effects| {
            partition.log_start_moved(now, start, effects);
            partition.begin_fetch(end, records_max)
        });
        let keys_from = plan.flatten().and_then(|plan| plan.keys_from);
        let read = plan.flatten().zip(self.log);
        let read = read.map(|(plan, log)| log.read(plan.offset, end, FETCH_RECORDS_MAX));
        let batches = read.iter().flatten().map(|(offset, _)| FetchedBatch {
            base_offset: *offset,
            last_offset: *offset,
            content: match keys_from.is_some_and(|from| *offset >= from) {
                true => BatchContent::Keys(vec![RecordKey {
                    offset: *offset,
                    key_hash: Some(offset.unsigned_abs() % KEYS),
                }]),
                false => BatchContent::Records,
            },
        });
        let batches: Vec<_> = batches.collect();
        let acquired =
            self.change(|partition, now, effects| partition.acquire(now, &request, &batches, effects));
        self.deliver(&acquired.unwrap_or_default())
    }

    /// Checks what a member gets, and returns the offsets.
    fn deliver(&mut self, acquired: &[AcquiredRecords]) -> Vec<Offset> {
        let (key, limit) = (self.key, config(self.key).delivery_count_limit);
        let mut offsets = Vec::new();
        let Some(led) = self.process.shares.get_mut(&key) else {
            return offsets;
        };
        for range in acquired {
            for offset in range.first_offset..=range.last_offset {
                let (facts, count) = (&mut self.ctx.invariants.shares, range.delivery_count);
                let result = facts.deliver(key, offset, led.epoch, count, limit);
                self.ctx.invariants.check(key, result);
                led.deliveries.insert(offset, count);
                offsets.push(offset);
            }
        }
        offsets
    }

    /// The caller gets its answer when the new state is stored.
    fn acknowledge(&mut self, caller: (Addr, u64), session: SessionId, records: &[(Offset, i8)]) {
        let batches = records.iter().map(|(offset, kind)| AcknowledgementBatch {
            first_offset: *offset,
            last_offset: *offset,
            acknowledge_types: vec![*kind],
        });
        let request = AcknowledgeRequest {
            session,
            is_renew: false,
            batches: batches.collect(),
        };
        let Some(led) = self.led() else { return };
        let progress = led.partition.as_ref().map(SharePartition::progress);
        let start = progress.unwrap_or_default().start_offset;
        // Below the start offset, acknowledgements change nothing.
        let current = records.iter().copied().filter(|(offset, _)| *offset >= start);
        let (released, finished): (Vec<_>, Vec<_>) =
            current.partition(|(_, kind)| *kind == ShareRequest::RELEASE);
        let counted = |(offset, _): (Offset, i8)| Some((offset, *led.deliveries.get(&offset)?));
        let pending = PendingAcknowledgement {
            caller,
            finished: finished.into_iter().map(|(offset, _)| offset).collect(),
            released: released.into_iter().filter_map(counted).collect(),
        };
        let id = RequestId(led.next_request);
        led.next_request += 1;
        led.waiting.insert(id, pending);
        self.change(|partition, now, effects| {
            partition.acknowledge(now, id, &request, effects);
        });
    }
}

impl BrokerNode {
    /// Does what is due for the share partitions.
    pub(super) fn run_shares(&mut self, ctx: &mut NodeContext) {
        let process = self.process.iter();
        let keys = process.flat_map(|process| process.shares.keys().copied());
        for key in keys.collect::<Vec<_>>() {
            if let Some(mut share) = ShareLeader::new(self, ctx, key) {
                share.run();
            }
        }
    }

    /// The first offset that the share group has not finished.
    pub(crate) fn share_start(&self, key: TopicIdPartition) -> Option<Offset> {
        let led = self.process.as_ref()?.shares.get(&key)?;
        Some(led.partition.as_ref()?.progress().start_offset)
    }
}

impl RequestHandler<'_> {
    pub(super) fn serve_share(
        &mut self,
        key: TopicIdPartition,
        member: u64,
        request: ShareRequest,
    ) -> Result<(), ErrorCode> {
        let at = self.node.now_with_lease(self.ctx);
        let partition = self.node.partition(key)?;
        let bounds = partition.replica.admit_fetch(&at, None)?;
        let epoch = partition.replica.leader().1;
        let share = ShareLeader::new(self.node, self.ctx, key);
        let mut share = share.ok_or(ErrorCode::NotLeaderOrFollower)?;
        if !share.open(epoch) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let session = SessionId(member);
        match request {
            ShareRequest::Fetch => {
                let offsets = share.fetch(session, (bounds.log_start, bounds.high_watermark));
                AnswerChecker { node: self.node }.check_answer(self.ctx, key);
                self.answer(Answer::Shared(offsets));
            }
            ShareRequest::Acknowledge(records) => share.acknowledge(self.caller, session, &records),
            ShareRequest::EndSession => {
                let ends = [SessionEnd::Consumer, SessionEnd::Restart, SessionEnd::Failure];
                let end = ends[share.ctx.rng.index(ends.len())];
                share.change(|partition, now, effects| {
                    partition.end_session(now, session, end, effects);
                });
                self.answer(Answer::Done);
            }
        }
        Ok(())
    }
}

fn stored(state: &PartitionState, leader_epoch: LeaderEpoch) -> groups::SharePartitionState {
    let batch = |batch: &StateBatch| groups::ShareStateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        state: match batch.delivery_state {
            DeliveryState::Available => groups::DeliveryState::Available,
            DeliveryState::Acknowledged => groups::DeliveryState::Acknowledged,
            DeliveryState::Archiving => groups::DeliveryState::Archiving,
            DeliveryState::Archived => groups::DeliveryState::Archived,
        },
        delivery_count: i16::try_from(batch.delivery_count).unwrap_or(i16::MAX),
    };
    groups::SharePartitionState {
        state_epoch: state.state_epoch,
        leader_epoch,
        version: state.version,
        start_offset: state.start_offset.unwrap_or(-1),
        batches: state.batches.iter().map(batch).collect(),
    }
}

fn state_of(answer: Result<&Answer, ErrorCode>) -> Result<PartitionState, ErrorCode> {
    let states = match answer? {
        Answer::Group(Reply::ShareStates(states)) => states.as_ref().map_err(|code| *code)?,
        Answer::Error { code, .. } => return Err(*code),
        _ => return Err(ErrorCode::UnknownServerError),
    };
    let state = states.first().ok_or(ErrorCode::UnknownServerError)?;
    let state = state.as_ref().map_err(|code| *code)?;
    let batch = |batch: &groups::ShareStateBatch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: match batch.state {
            groups::DeliveryState::Available => DeliveryState::Available,
            groups::DeliveryState::Acknowledged => DeliveryState::Acknowledged,
            groups::DeliveryState::Archiving => DeliveryState::Archiving,
            groups::DeliveryState::Archived => DeliveryState::Archived,
        },
        delivery_count: u16::try_from(batch.delivery_count).unwrap_or(0),
    };
    Ok(PartitionState {
        state_epoch: state.state_epoch,
        version: state.version,
        start_offset: (state.start_offset >= 0).then_some(state.start_offset),
        batches: state.batches.iter().map(batch).collect(),
    })
}
