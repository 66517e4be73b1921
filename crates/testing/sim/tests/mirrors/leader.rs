//! One leadership of the mirrored partition: drives the production cores as a broker does.

use strom_mirror::{
    CopyPosition, ForwardOutcome, LATE_WRITE_MAX, MirrorCopy, MirrorEffect, MirrorGoal, MirrorRules,
    ReverseCopy, ReverseEnd, ReverseReply, ReverseRequest, SourceExtent, SourceLeader, SourceRecords,
    SourceSequences, WriteQueue, WriteRoute,
};
use strom_types::{ErrorCode, Mono, OUTCOME_UNKNOWN, Offset, ProducerBatch};

use crate::mirrors::log::{Batch, Log};
use crate::mirrors::producers::Write;
use crate::mirrors::source::{Answer, Request};

const SOURCE_LEADER: SourceLeader = SourceLeader { broker: 1, epoch: 0 };
const TRY_AGAIN: ErrorCode = ErrorCode::NotEnoughReplicas;

/// The partition's state in the metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Copying,
    Promoting,
    Promoted(Offset),
    Reverting(Offset),
    /// Failed or diverged.
    Ended,
}

/// The replicas of the partition.
#[derive(Default)]
pub(crate) struct Replicas {
    pub(crate) log: Log,
    pub(crate) high_watermark: Offset,
}

/// What the leader has sent.
#[derive(Default)]
pub(crate) struct Outbox {
    pub(crate) requests: Vec<Request>,
    pub(crate) outcomes: Vec<(Write, Result<Offset, ErrorCode>)>,
    pub(crate) reports: Vec<State>,
}

pub(crate) struct Leader {
    pub(crate) state: State,
    pub(crate) out: Outbox,
    copy: MirrorCopy,
    reverse: Option<ReverseCopy>,
    sequences: SourceSequences,
    queue: WriteQueue<Write>,
    /// Writes that are acknowledged when the high watermark has passed them.
    replicating: Vec<(Write, Offset)>,
    is_fetching: bool,
    requests_offsets: bool,
    late_writes_until: Mono,
    rules: MirrorRules,
}

impl Replicas {
    fn position(&self) -> CopyPosition {
        CopyPosition {
            start: 0,
            end: self.log.end(),
            high_watermark: self.high_watermark,
            stable_end: self.high_watermark,
            has_open_transaction: false,
        }
    }

    fn new_copy(&self, now: Mono, late_writes_until: Mono, rules: MirrorRules) -> MirrorCopy {
        let last = self.log.batches.last().map(Batch::identity);
        let copy = MirrorCopy::new(now, MirrorGoal::Copy, last);
        copy.forwarding(late_writes_until).with_rules(rules)
    }
}

impl Leader {
    pub(crate) fn new(now: Mono, is_first: bool, here: &Replicas, rules: MirrorRules) -> Self {
        let late_writes_until = if is_first { now } else { now + LATE_WRITE_MAX };
        Leader {
            state: State::Copying,
            out: Outbox::default(),
            copy: here.new_copy(now, late_writes_until, rules),
            reverse: None,
            sequences: SourceSequences::default(),
            queue: WriteQueue::default().with_rules(rules),
            replicating: Vec::new(),
            is_fetching: false,
            requests_offsets: false,
            late_writes_until,
            rules,
        }
    }

    pub(crate) fn follow_metadata(&mut self, now: Mono, state: State, here: &Replicas) {
        self.state = state;
        match state {
            State::Promoted(offset) | State::Reverting(offset) => {
                self.copy.set_goal(MirrorGoal::Watch(offset));
                let new = ReverseCopy::new(now, offset, self.late_writes_until).with_rules(self.rules);
                let reverts = matches!(state, State::Reverting(_));
                self.reverse.get_or_insert(new).set_reverting(reverts);
            }
            State::Copying | State::Promoting => {
                if self.reverse.take().is_some() {
                    self.copy = here.new_copy(now, self.late_writes_until, self.rules);
                }
                let promotes = state == State::Promoting;
                self.copy.set_goal(if promotes {
                    MirrorGoal::Promote
                } else {
                    MirrorGoal::Copy
                });
            }
            State::Ended => {}
        }
    }

    /// Whether clients' records go to the log here.
    pub(crate) fn appends(&self) -> bool {
        self.reverse
            .as_ref()
            .is_some_and(|reverse| !reverse.holds_writes())
    }

    pub(crate) fn produce(&mut self, write: Write) {
        self.queue.push(write.1.producer, write);
    }

    fn complete(&mut self, write: Write, outcome: Result<Offset, ErrorCode>) {
        self.queue
            .complete(write.1.producer, outcome.err().unwrap_or(ErrorCode::None));
        match outcome {
            Ok(offset) => self.replicating.push((write, offset)),
            Err(code) => {
                self.queue.fail(write.1.producer, code);
                self.out.outcomes.push((write, outcome));
            }
        }
    }

    /// Ends the leadership. Returns the writes that it has not forwarded and not acknowledged.
    pub(crate) fn resign(mut self) -> Vec<Write> {
        let replicating = self.replicating.into_iter().map(|(write, _)| write);
        replicating.chain(self.queue.take_all()).collect()
    }

    pub(crate) fn tick(&mut self, now: Mono, here: &mut Replicas) {
        if self.appends() {
            for write in self.queue.take_all() {
                let is_refused = self.queue.follows_failed(write.1.producer);
                let appended = if is_refused {
                    Err(TRY_AGAIN)
                } else {
                    here.log.append(write.1)
                };
                self.complete(write, appended);
            }
        }
        let is_replicated = |((_, batch), offset): &mut (Write, Offset)| {
            *offset + i64::from(batch.records) <= here.high_watermark
        };
        let replicated = self.replicating.extract_if(.., is_replicated);
        self.out
            .outcomes
            .extend(replicated.map(|(write, offset)| (write, Ok(offset))));
        match self.reverse.is_some() {
            true => self.copy_back(now, here),
            false => self.copy(now, here),
        }
    }

    fn copy(&mut self, now: Mono, here: &mut Replicas) {
        let mut effects = Vec::new();
        self.copy.on_progress(now, &here.position(), &mut effects);
        self.carry_out(effects, &[], here);
        let route = self.copy.write_route(now);
        if route != WriteRoute::Hold {
            let (ready, refused) = self.queue.take_ready();
            self.out
                .outcomes
                .extend(refused.into_iter().map(|write| (write, Err(TRY_AGAIN))));
            for write in ready.into_iter().flatten() {
                match route {
                    WriteRoute::Forward => self.out.requests.push(Request::Forward(
                        self.copy.begin_forward(write.1.producer.is_some()),
                        write,
                    )),
                    _ => self.complete(write, Err(TRY_AGAIN)),
                }
            }
        }
        if self.copy.needs_offsets(now) && !std::mem::replace(&mut self.requests_offsets, true) {
            self.out.requests.push(Request::Offsets);
        }
        if let Some(offset) = self.copy.next_fetch(now, &here.position(), SOURCE_LEADER)
            && !std::mem::replace(&mut self.is_fetching, true)
        {
            self.out.requests.push(Request::Fetch(offset));
        }
    }

    fn carry_out(&mut self, effects: Vec<MirrorEffect>, fetched: &[Batch], here: &mut Replicas) {
        for effect in effects {
            match effect {
                MirrorEffect::Append { from } => {
                    for batch in fetched.iter().filter(|batch| batch.base >= from) {
                        here.log.batches.push(*batch);
                        self.copy.appended(batch.identity());
                    }
                }
                MirrorEffect::Promote { offset } => {
                    let uncopied = self.replicating.extract_if(.., |(_, at)| *at >= offset);
                    self.out
                        .outcomes
                        .extend(uncopied.map(|(write, _)| (write, Err(OUTCOME_UNKNOWN))));
                    self.out.reports.push(State::Promoted(offset));
                }
                MirrorEffect::Fail(_) => self.out.reports.push(State::Ended),
                other => panic!("{other:?} without retention and transactions at the source"),
            }
        }
    }

    fn copy_back(&mut self, now: Mono, here: &Replicas) {
        let (Some(reverse), position) = (&mut self.reverse, here.position()) else {
            return;
        };
        let end = reverse.on_progress(now, &position);
        let request = match reverse.next_request(now, &position) {
            None => None,
            Some(ReverseRequest::Locate { known_end }) => Some(Request::Locate { known_end }),
            Some(ReverseRequest::Write {
                offset,
                batches_max,
                keeps_producer,
            }) => {
                let stored = here.log.since(offset).iter();
                let committed = stored.take_while(|batch| batch.base < here.high_watermark);
                let mut pipeline = Vec::new();
                for batch in committed
                    .take(batches_max)
                    .take_while(|batch| batch.value.is_some())
                {
                    let own = ProducerBatch::of_reverse_copy(batch.base);
                    let keeps_producer = self.sequences.keeps_producer(batch.producer, keeps_producer);
                    let producer = batch.producer.filter(|_| keeps_producer).unwrap_or(own);
                    let is_expected = self.sequences.is_expected(producer);
                    if is_expected || pipeline.is_empty() {
                        self.sequences.advance(producer, batch.records);
                        pipeline.push(Batch {
                            producer: Some(producer),
                            ..*batch
                        });
                    }
                    if !is_expected {
                        break;
                    }
                }
                Some(match pipeline.is_empty() {
                    true => Request::Fill(offset..here.log.since(offset)[0].end()),
                    false => Request::Append(pipeline),
                })
            }
        };
        self.out.requests.extend(request);
        self.report(end);
    }

    fn report(&mut self, end: Option<ReverseEnd>) {
        self.out.reports.extend(end.map(|end| match end {
            ReverseEnd::Reverted => State::Copying,
            ReverseEnd::Diverged(..) => State::Ended,
        }));
    }

    pub(crate) fn on_reply(
        &mut self,
        now: Mono,
        request: Request,
        answer: Option<Answer>,
        here: &mut Replicas,
    ) {
        let (position, mut effects) = (here.position(), Vec::new());
        self.is_fetching &= !matches!(request, Request::Fetch(_));
        self.requests_offsets &= !matches!(request, Request::Offsets);
        match (request, answer) {
            (Request::Forward(forwarded, write), answer) => {
                let written = answer.map_or(Err(OUTCOME_UNKNOWN), |answer| answer.written);
                let outcome = match written {
                    Ok(base) => ForwardOutcome::Written(base..Batch { base, ..write.1 }.end()),
                    Err(OUTCOME_UNKNOWN) => ForwardOutcome::Unknown,
                    Err(_) => ForwardOutcome::Refused,
                };
                let may_acknowledge = self.copy.end_forward(now, forwarded, outcome);
                self.complete(
                    write,
                    if may_acknowledge {
                        written
                    } else {
                        Err(OUTCOME_UNKNOWN)
                    },
                );
            }
            (Request::Fetch(_) | Request::Offsets, None) => self.copy.on_unavailable(now, "lost".into()),
            (Request::Fetch(offset), Some(Answer { end, batches, .. })) => {
                let fetched = SourceRecords {
                    leader: SOURCE_LEADER,
                    extent: SourceExtent { start: 0, end },
                    first: batches.first().map(Batch::identity),
                    may_be_left_out: false,
                    next_offset: batches.last().map_or(offset, Batch::end),
                };
                self.copy.on_fetched(now, &position, &fetched, &mut effects);
                self.carry_out(effects, &batches, here);
            }
            (Request::Offsets, Some(Answer { end, .. })) => {
                let extent = SourceExtent { start: 0, end };
                self.copy
                    .on_offsets(now, &position, SOURCE_LEADER, extent, &mut effects);
                self.carry_out(effects, &[], here);
            }
            (request, answer) => {
                let reply = reverse_reply(request, answer, &here.log);
                if let ReverseReply::Failed { .. } | ReverseReply::OutOfSequence = reply {
                    self.sequences.forget_sent();
                }
                let end = self
                    .reverse
                    .as_mut()
                    .and_then(|reverse| reverse.on_reply(now, &position, reply));
                self.report(end);
            }
        }
    }
}

fn reverse_reply(request: Request, answer: Option<Answer>, log: &Log) -> ReverseReply {
    match (request, answer.map(|answer| (answer.written, answer))) {
        (Request::Locate { known_end }, Some((_, Answer { end, batches, .. }))) => {
            let last = batches.first().filter(|_| end > known_end);
            let here = |last: &Batch| log.since(last.base).first().map(Batch::identity);
            ReverseReply::Located {
                extent: SourceExtent { start: 0, end },
                is_own: last.is_none_or(|last| last.identity().is_copied_back(here(last).as_ref())),
            }
        }
        (Request::Append(_), Some((_, answer))) if !answer.batches.is_empty() => ReverseReply::Misplaced,
        (Request::Append(pipeline), Some((Ok(_), _))) => ReverseReply::Appended {
            end: pipeline[pipeline.len() - 1].end(),
        },
        (Request::Append(pipeline), Some(_)) if pipeline.len() == 1 => ReverseReply::OutOfSequence,
        (Request::Fill(offsets), Some((Ok(_), _))) => ReverseReply::Filled { end: offsets.end },
        (request, _) => ReverseReply::Failed {
            problem: "lost".into(),
            may_be_late: match request {
                Request::Append(pipeline) => pipeline.len() > 1,
                request => matches!(request, Request::Fill(_)),
            },
        },
    }
}
