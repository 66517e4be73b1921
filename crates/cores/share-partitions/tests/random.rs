//! Random consumers, writes that fail or arrive late, failovers, compaction and retention, beside a simple model. After
//! a quiet period, every record must be finished. `SEED=n cargo test random::` runs one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_datadriven::Random;
use strom_share_partitions::{
    AcknowledgeRequest, AcknowledgementBatch, AcquireMode, AcquireRequest, AcquiredRecords, Config,
    DeliveryState, Effect, FetchPlan, LogOffsets, PartitionState, RequestId, SessionEnd, SessionId,
    SharePartition,
};
use strom_types::{ErrorCode, Mono, Offset};

use crate::harness::log::Log;
use crate::harness::model::{Entry, Model};

const MEMBERS: usize = 4;

struct Member {
    session: SessionId,
    is_waiting: bool,
}

/// A write that is under way, and the acknowledgements in it.
struct Write {
    state: PartitionState,
    acknowledged: Vec<Offset>,
    requests: Vec<RequestId>,
    /// No session has begun since the write has, so deliveries continue if it succeeds.
    ends_pause: bool,
}

struct World {
    rng: Random,
    now: Mono,
    config: Config,
    log: Log,
    partition: SharePartition,
    model: Model,
    /// What the coordinator has.
    stored: PartitionState,
    needs_write: bool,
    /// Deliveries may wait for a write, because a session has begun.
    may_pause: bool,
    write: Option<Write>,
    /// Writes whose leader believes that they have failed.
    late: Vec<PartitionState>,
    members: Vec<Member>,
    fetch: Option<(usize, SessionId, FetchPlan)>,
    /// Acknowledged since the last write has begun.
    acknowledged: Vec<Offset>,
    /// Requests that wait for a write, with the records that they finish.
    requests: BTreeMap<RequestId, Vec<Offset>>,
    next_id: u64,
    dead_letters: Vec<(Offset, Offset)>,
    /// Records that a member has tried to finish.
    attempted: BTreeSet<Offset>,
    /// Records that a member knows to be finished.
    finished: BTreeSet<Offset>,
    deliveries: BTreeMap<Offset, u16>,
    /// Where the group begins.
    begin: Offset,
}

fn random_config(rng: &mut Random) -> Config {
    Config {
        lock_duration: Duration::from_millis(1_000 + rng.below(5_000)),
        delivery_count_limit: u16::try_from(2 + rng.below(6)).expect("small"),
        record_locks_max: [3, 10, 40][rng.index(3)],
        renew_enabled: rng.chance(80),
        dead_letters_enabled: rng.chance(40),
        redelivery_backoff: Duration::from_millis(if rng.chance(50) { 0 } else { 400 }),
        redelivery_backoff_max: Duration::from_millis(3_000),
        key_order: rng.chance(40),
    }
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Random(seed);
        let mut log = Log::default();
        for _ in 0..rng.below(4) {
            log.append(&mut rng);
        }
        let begin = if rng.chance(50) { 0 } else { log.end };
        let config = random_config(&mut rng);
        let stored = PartitionState::default();
        let offsets = LogOffsets {
            start: begin,
            end: log.end,
        };
        let now = Mono(1_000_000_000);
        let mut effects = Vec::new();
        let partition = SharePartition::load(now, config.clone(), &stored, offsets, &mut effects);
        let member = |index| Member {
            session: SessionId(index),
            is_waiting: false,
        };
        let mut world = World {
            rng,
            now,
            config,
            log,
            partition: partition.expect("a valid state"),
            model: Model::load(&stored, begin),
            stored,
            needs_write: false,
            may_pause: false,
            write: None,
            late: Vec::new(),
            members: (0..).take(MEMBERS).map(member).collect(),
            fetch: None,
            acknowledged: Vec::new(),
            requests: BTreeMap::new(),
            next_id: 100,
            dead_letters: Vec::new(),
            attempted: BTreeSet::new(),
            finished: BTreeSet::new(),
            deliveries: BTreeMap::new(),
            begin,
        };
        world.carry_out(effects);
        world
    }

    fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        assert!(effects.len() <= 4 + self.requests.len(), "{effects:?}");
        for effect in effects {
            match effect {
                Effect::Reply(id, error) => {
                    let records = self.requests.remove(&id).expect("a waiting request");
                    if error.is_none() {
                        self.finished.extend(records);
                    }
                }
                Effect::WriteNeeded => {
                    assert!(!self.needs_write && self.write.is_none(), "one write at a time");
                    self.needs_write = true;
                }
                Effect::Wake => self.wake(),
                Effect::CopyDeadLetters(letters) => {
                    let stored = Model::load(&self.stored, 0);
                    for letters in letters {
                        for offset in letters.first_offset..=letters.last_offset {
                            let entry = stored.get(offset).entry;
                            assert_eq!(entry, Entry::Ended(DeliveryState::Archiving), "{offset}");
                        }
                        self.dead_letters
                            .push((letters.first_offset, letters.last_offset));
                    }
                }
                Effect::Fenced => panic!("nobody has fenced the leader"),
            }
        }
        self.check();
    }

    fn wake(&mut self) {
        for member in &mut self.members {
            member.is_waiting = false;
        }
    }

    /// What must hold after every call.
    fn check(&mut self) {
        let start = self.partition.progress().start_offset;
        for (offset, _) in self.log.records() {
            let is_passed = offset >= self.model.start && offset < start;
            let entry = self.model.get(offset).entry;
            let is_finished = matches!(
                entry,
                Entry::Ended(DeliveryState::Acknowledged | DeliveryState::Archived)
            );
            assert!(
                !is_passed || is_finished,
                "the start offset {start} has passed {offset}, which is {entry:?}"
            );
        }
        self.model.forget_below(start);
        let due = self.partition.next_deadline();
        assert!(
            due.is_none_or(|due| due > self.now),
            "a deadline has passed: {due:?}"
        );
    }

    fn pass_time(&mut self, duration: Duration) {
        self.now = self.now + duration;
        self.model.expire(&self.config, self.now);
        let mut effects = Vec::new();
        if self.partition.next_deadline().is_some_and(|due| due <= self.now) {
            self.partition.tick(self.now, &mut effects);
        }
        self.carry_out(effects);
    }

    fn begin_fetch(&mut self, index: usize) {
        self.report_log_start();
        let session = self.members[index].session;
        match self.partition.begin_fetch(self.log.end, 12) {
            Some(plan) => {
                assert!(self.fetch.is_none(), "one fetch at a time");
                self.fetch = Some((index, session, plan));
            }
            None => {
                self.check_refusal();
                self.members[index].is_waiting = true;
            }
        }
    }

    /// Only record locks and the order of keys may hold an available record back.
    fn check_refusal(&self) {
        // Before the first delivery, the start offset may not be stored yet.
        let is_ready = !self.deliveries.is_empty() && self.fetch.is_none() && !self.may_pause;
        if !is_ready || self.config.key_order || self.model.locks() >= self.config.record_locks_max {
            return;
        }
        for (offset, _) in self
            .log
            .records()
            .filter(|(offset, _)| *offset >= self.model.start)
        {
            let entry = self.model.get(offset).entry;
            assert!(
                !matches!(entry, Entry::Waiting(from) if from <= self.now),
                "{offset} is available, and no fetch begins"
            );
        }
    }

    fn end_fetch(&mut self) {
        let Some((index, session, plan)) = self.fetch.take() else {
            return;
        };
        let mut effects = Vec::new();
        if self.members[index].session != session || self.rng.chance(10) {
            // The client gets an error or an empty response, and tries again.
            self.partition.cancel_fetch(self.now, &mut effects);
            return self.carry_out(effects);
        }
        let batches_max = 1 + self.rng.index(4);
        let fetched = self.log.read(plan.offset, batches_max, plan.keys_from);
        if fetched.is_empty() {
            assert!(
                self.log.start > plan.offset,
                "a fetch at {} finds nothing",
                plan.offset
            );
            self.partition.cancel_fetch(self.now, &mut effects);
            return self.carry_out(effects);
        }
        let request = AcquireRequest {
            session,
            mode: match self.rng.chance(50) {
                true => AcquireMode::BatchOptimized,
                false => AcquireMode::RecordLimit,
            },
            records_max: 1 + u32::try_from(self.rng.below(12)).expect("small"),
            batch_size: 1 + u32::try_from(self.rng.below(12)).expect("small"),
        };
        let acquired = self.partition.acquire(self.now, &request, &fetched, &mut effects);
        let records = acquired.iter().map(|a| a.last_offset - a.first_offset + 1).sum();
        if request.mode == AcquireMode::RecordLimit {
            assert!(i64::from(request.records_max) >= records, "{acquired:?}");
            let free_locks = self.config.record_locks_max.saturating_sub(self.model.locks());
            assert!(i64::from(free_locks) >= records, "{acquired:?}");
        }
        self.check_delivery(&acquired, self.config.key_order);
        self.model
            .acquire(&acquired, session, &self.config, self.now, &self.log);
        self.carry_out(effects);
    }

    fn check_delivery(&mut self, acquired: &[AcquiredRecords], has_order: bool) {
        let offsets = acquired.iter().flat_map(|a| a.first_offset..=a.last_offset);
        let offsets: BTreeSet<Offset> = offsets.collect();
        for offset in &offsets {
            assert!(
                !self.finished.contains(offset),
                "{offset} is delivered again after its member finished it"
            );
            self.deliveries
                .insert(*offset, self.model.get(*offset).deliveries + 1);
            let Some(Some(key)) = self.log.record(*offset).filter(|_| has_order) else {
                continue;
            };
            let same_key = self.log.records().filter(|(_, other)| *other == Some(key));
            for (other, _) in same_key.filter(|(other, _)| *other >= self.model.start) {
                let entry = self.model.get(other).entry;
                assert!(
                    !matches!(entry, Entry::Held(..) | Entry::Pending(..)),
                    "{offset} has the same key as {other}, which is {entry:?}"
                );
                assert!(
                    other >= *offset || offsets.contains(&other) || matches!(entry, Entry::Ended(_)),
                    "{offset} has the same key as {other}, which is not finished"
                );
            }
        }
    }

    fn acknowledge(&mut self, index: usize) {
        let session = self.members[index].session;
        let is_renew = self.rng.chance(15);
        let mut batches: Vec<AcknowledgementBatch> = Vec::new();
        for offset in self.model.held(session) {
            if self.rng.chance(30) {
                continue;
            }
            let id = match self.rng.below(20) {
                _ if self.log.record(offset).is_none() => 0,
                0..12 => 1,
                12..16 => 2,
                16..18 => 3,
                _ if is_renew => 4,
                _ => 1,
            };
            match batches.last_mut() {
                Some(batch) if batch.last_offset + 1 == offset => {
                    batch.last_offset = offset;
                    batch.acknowledge_types.push(id);
                }
                _ => batches.push(AcknowledgementBatch {
                    first_offset: offset,
                    last_offset: offset,
                    acknowledge_types: vec![id],
                }),
            }
        }
        for batch in &mut batches {
            // One type for all records.
            batch.acknowledge_types.dedup();
            if batch.acknowledge_types.len() > 1 {
                let records = usize::try_from(batch.last_offset - batch.first_offset + 1).expect("small");
                let types = (0..records).map(|_| if self.rng.chance(70) { 1 } else { 2 });
                batch.acknowledge_types = types.collect();
            }
        }
        if self.rng.chance(8) {
            self.spoil(&mut batches);
        }
        let request = AcknowledgeRequest {
            session,
            is_renew,
            batches,
        };
        self.send(&request);
    }

    /// Makes a request invalid, or acknowledges records that the member does not hold.
    fn spoil(&mut self, batches: &mut Vec<AcknowledgementBatch>) {
        let first_offset = self.log.start + i64::try_from(self.rng.below(60)).expect("small");
        let batch = AcknowledgementBatch {
            first_offset,
            last_offset: first_offset + i64::try_from(self.rng.below(5)).expect("small") - 1,
            acknowledge_types: vec![i8::try_from(self.rng.below(6)).expect("small"); 1 + self.rng.index(3)],
        };
        let at = self.rng.index(batches.len() + 1);
        batches.insert(at, batch);
    }

    fn send(&mut self, request: &AcknowledgeRequest) {
        let id = RequestId(self.next_id());
        let before: BTreeMap<Offset, Entry> = self
            .model
            .records
            .iter()
            .map(|(offset, record)| (*offset, record.entry))
            .collect();
        let expected = self.model.acknowledge(request, &self.config, self.now);
        let changes = self
            .model
            .records
            .iter()
            .filter(|(offset, record)| before.get(offset) != Some(&record.entry));
        let (mut acknowledged, mut ending) = (Vec::new(), Vec::new());
        for (offset, record) in changes {
            if let Entry::Pending(state, ..) = record.entry {
                acknowledged.push(*offset);
                if state != DeliveryState::Available {
                    ending.push(*offset);
                }
            }
        }
        self.acknowledged.extend(acknowledged);
        self.attempted.extend(&ending);
        self.requests.insert(id, ending);
        let mut effects = Vec::new();
        self.partition.acknowledge(self.now, id, request, &mut effects);
        let reply = effects.iter().find_map(|effect| match effect {
            Effect::Reply(to, error) if *to == id => Some(*error),
            _ => None,
        });
        assert_eq!(reply, expected, "{request:?}");
        self.carry_out(effects);
    }

    fn begin_write(&mut self) {
        if !self.needs_write {
            return;
        }
        self.needs_write = false;
        let state = self.partition.begin_write().expect("a needed write");
        assert!(self.partition.begin_write().is_none(), "one write at a time");
        self.model.check_state(&state, &self.log);
        self.write = Some(Write {
            state,
            acknowledged: std::mem::take(&mut self.acknowledged),
            requests: self.requests.keys().copied().collect(),
            ends_pause: true,
        });
    }

    fn end_write(&mut self, may_fail: bool) {
        let Some(write) = self.write.take() else {
            return;
        };
        let outcome = match self.rng.below(100) {
            0..10 if may_fail => ErrorCode::NotCoordinator,
            10..15 if may_fail => {
                self.store(write.state);
                ErrorCode::RequestTimedOut
            }
            15..25 if may_fail => {
                self.late.push(write.state);
                ErrorCode::RequestTimedOut
            }
            _ => {
                self.store(write.state);
                ErrorCode::None
            }
        };
        self.may_pause &= !(write.ends_pause && outcome.is_none());
        self.model
            .written(&write.acknowledged, outcome.is_none(), &self.config, self.now);
        let mut effects = Vec::new();
        self.partition.written(self.now, outcome, &mut effects);
        for request in write.requests {
            let is_reply = |effect: &Effect| match effect {
                Effect::Reply(to, error) => *to == request && error.is_none() == outcome.is_none(),
                _ => false,
            };
            assert!(effects.iter().any(is_reply), "{request:?} gets no reply");
        }
        self.carry_out(effects);
    }

    fn store(&mut self, state: PartitionState) {
        if state.version > self.stored.version {
            self.stored = state;
        }
    }

    fn copy_dead_letters(&mut self) {
        if self.dead_letters.is_empty() {
            return;
        }
        let (first, last) = self.dead_letters.remove(self.rng.index(self.dead_letters.len()));
        for (_, record) in self.model.records.range_mut(first..=last) {
            if record.entry == Entry::Ended(DeliveryState::Archiving) {
                record.entry = Entry::Ended(DeliveryState::Archived);
            }
        }
        let mut effects = Vec::new();
        self.partition
            .dead_letters_done(self.now, first, last, &mut effects);
        self.carry_out(effects);
    }

    fn end_session(&mut self, index: usize) {
        let session = self.members[index].session;
        let mut effects = Vec::new();
        let end = [SessionEnd::Consumer, SessionEnd::Restart, SessionEnd::Failure][self.rng.index(3)];
        self.model.end_session(session, end, &self.config);
        self.partition.end_session(self.now, session, end, &mut effects);
        self.partition.begin_session(self.now, &mut effects);
        self.may_pause = true;
        if let Some(write) = &mut self.write {
            write.ends_pause = false;
        }
        self.members[index].session = SessionId(self.next_id());
        self.members[index].is_waiting = false;
        self.carry_out(effects);
    }

    fn delete_records(&mut self) {
        let to = self.log.start + i64::try_from(self.rng.below(12)).expect("small");
        self.log.delete_below(to.min(self.log.end));
        self.report_log_start();
    }

    fn report_log_start(&mut self) {
        let mut effects = Vec::new();
        self.partition
            .log_start_moved(self.now, self.log.start, &mut effects);
        self.carry_out(effects);
    }

    fn reconfigure(&mut self) {
        let config = Config {
            delivery_count_limit: self.config.delivery_count_limit,
            ..random_config(&mut self.rng)
        };
        self.config = config.clone();
        let mut effects = Vec::new();
        self.partition.reconfigure(self.now, config, &mut effects);
        self.carry_out(effects);
    }

    fn fail_over(&mut self) {
        let mut effects = Vec::new();
        self.partition.close(&mut effects);
        let is_reply = |effect: &Effect| matches!(effect, Effect::Reply(_, ErrorCode::NotLeaderOrFollower));
        assert!(effects.iter().all(is_reply) && effects.len() == self.requests.len());
        self.requests.clear();
        self.acknowledged.clear();
        if let Some(write) = self.write.take()
            && self.rng.chance(50)
        {
            self.store(write.state);
        }
        self.late.clear();
        self.fetch = None;
        self.needs_write = false;
        self.dead_letters.clear();
        for index in 0..MEMBERS {
            self.members[index].session = SessionId(self.next_id());
        }
        self.wake();
        let mut offsets = self.log.offsets();
        if self.stored.start_offset.is_none() {
            assert!(self.deliveries.is_empty(), "the start offset is not stored");
            self.begin = self.log.end;
            offsets.start = self.begin;
        }
        let loaded = SharePartition::load(self.now, self.config.clone(), &self.stored, offsets, &mut effects);
        effects.retain(|effect| !is_reply(effect));
        self.partition = loaded.expect("a valid state");
        let start = self.stored.start_offset.unwrap_or(self.begin).max(self.log.start);
        // Deleted records can still wait for their dead letters.
        let start = start.min(self.partition.progress().start_offset);
        self.model = Model::load(&self.stored, start);
        for offset in self.finished.range(start..) {
            let entry = self.model.get(*offset).entry;
            assert!(
                matches!(entry, Entry::Ended(_)),
                "{offset} was finished, and is {entry:?}"
            );
        }
        self.carry_out(effects);
    }

    fn step(&mut self) {
        let index = self.rng.index(MEMBERS);
        match self.rng.below(100) {
            0..12 => {
                self.log.append(&mut self.rng);
                self.wake();
            }
            12..40 if !self.members[index].is_waiting => self.begin_fetch(index),
            12..45 => self.end_fetch(),
            45..62 => self.acknowledge(index),
            62..72 => self.begin_write(),
            72..82 => self.end_write(true),
            82..91 => {
                let ms = self.rng.below(2_000);
                self.pass_time(Duration::from_millis(ms));
            }
            91 => self.end_session(index),
            92 => self.log.compact(&mut self.rng),
            93 if self.rng.chance(50) => self.delete_records(),
            94 if self.rng.chance(50) => self.fail_over(),
            95 if self.rng.chance(30) => self.reconfigure(),
            96 if !self.late.is_empty() => {
                let state = self.late.remove(self.rng.index(self.late.len()));
                self.store(state);
            }
            _ => self.copy_dead_letters(),
        }
    }

    /// Without failures, every record must be delivered and finished soon.
    fn settle(&mut self) {
        self.end_fetch();
        for _ in 0..2_000 {
            let progress = self.partition.progress();
            if progress.start_offset == self.log.end && self.partition.is_idle() {
                return;
            }
            for index in 0..MEMBERS {
                if !self.members[index].is_waiting {
                    self.begin_fetch(index);
                    self.end_fetch();
                }
                let session = self.members[index].session;
                let batches = self
                    .model
                    .held(session)
                    .into_iter()
                    .map(|offset| AcknowledgementBatch {
                        first_offset: offset,
                        last_offset: offset,
                        acknowledge_types: vec![1],
                    });
                let request = AcknowledgeRequest {
                    session,
                    is_renew: false,
                    batches: batches.collect(),
                };
                self.send(&request);
            }
            self.end_write(false);
            self.begin_write();
            self.copy_dead_letters();
            self.pass_time(Duration::from_millis(100));
        }
        panic!(
            "records are stuck: {:?}, the log ends at {}",
            self.partition.progress(),
            self.log.end
        );
    }
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    for _ in 0..400 {
        world.step();
    }
    world.settle();
    assert_eq!(world.stored.start_offset, Some(world.log.end));
    assert_eq!(world.stored.batches, []);
    let limit = world.config.delivery_count_limit;
    for (offset, _) in world.log.records().filter(|(offset, _)| *offset >= world.begin) {
        let deliveries = world.deliveries.get(&offset).copied().unwrap_or(0);
        assert!(
            world.attempted.contains(&offset) || deliveries >= limit,
            "{offset} is lost after {deliveries} deliveries"
        );
    }
}

#[test]
fn random_consumers_finish_every_record() {
    if let Some(seed) = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()) {
        return run(seed);
    }
    for seed in 0..2_000 {
        if let Err(panic) = std::panic::catch_unwind(|| run(seed)) {
            eprintln!("failed with SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}
