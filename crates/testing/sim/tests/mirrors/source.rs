//! The source cluster behind a network that loses and delays requests and replies.

use std::ops::Range;
use std::time::Duration;

use strom_datadriven::Random;
use strom_mirror::ForwardedWrite;
use strom_types::{ErrorCode, Mono, Offset, ProducerBatch};

use crate::mirrors::log::{Batch, Log};
use crate::mirrors::producers::Write;

/// A request that has timed out can still arrive within this many milliseconds.
const LATE_MS: u64 = 10_000;

#[derive(Clone, Debug)]
pub(crate) enum Request {
    Fetch(Offset),
    Offsets,
    Forward(ForwardedWrite, Write),
    Locate {
        known_end: Offset,
    },
    /// Pipelined batches of the reverse copy, with their offsets in the other cluster.
    Append(Vec<Batch>),
    Fill(Range<Offset>),
}

#[derive(Clone, Debug)]
pub(crate) struct Answer {
    /// The result of a write.
    pub(crate) written: Result<Offset, ErrorCode>,
    pub(crate) end: Offset,
    /// The fetched batches, the last one, or those that were appended at other offsets.
    pub(crate) batches: Vec<Batch>,
}

/// What a leader learns of its request. Without an answer, the outcome is unknown.
pub(crate) struct Reply {
    pub(crate) leader_epoch: i32,
    pub(crate) request: Request,
    pub(crate) answer: Option<Answer>,
}

#[derive(Default)]
pub(crate) struct Source {
    pub(crate) log: Log,
    /// The number of requests in a thousand that fail.
    pub(crate) fault_rate: u64,
    /// Requests with their arrival, and the leader epoch that waits for the answer.
    requests: Vec<(Mono, Option<i32>, Request)>,
    replies: Vec<(Mono, Reply)>,
}

fn after(now: Mono, random: &mut Random, ms_max: u64) -> Mono {
    now + Duration::from_millis(random.below(ms_max))
}

impl Source {
    pub(crate) fn send(&mut self, now: Mono, random: &mut Random, leader_epoch: i32, request: Request) {
        if random.below(1_000) >= self.fault_rate {
            let ms_max = if random.chance(2) { 300 } else { 15 };
            return self
                .requests
                .push((after(now, random, ms_max), Some(leader_epoch), request));
        }
        let answer = match random.below(4) {
            0 => None,
            1 => Some(Answer {
                written: Err(ErrorCode::NotEnoughReplicas),
                end: 0,
                batches: Vec::new(),
            }),
            kind => {
                let arrival = after(now, random, if kind == 2 { 15 } else { LATE_MS });
                self.requests.push((arrival, None, request.clone()));
                None
            }
        };
        let reply = Reply {
            leader_epoch,
            answer: answer.filter(|_| matches!(request, Request::Forward(..))),
            request,
        };
        self.replies.push((after(now, random, 100), reply));
    }

    /// Handles the requests that have arrived. Returns the replies that have.
    pub(crate) fn advance(&mut self, now: Mono, random: &mut Random) -> Vec<Reply> {
        let arrived: Vec<_> = self.requests.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, leader_epoch, request) in arrived {
            let answer = Some(self.answer(&request));
            let reply = leader_epoch.map(|leader_epoch| Reply {
                leader_epoch,
                request,
                answer,
            });
            self.replies
                .extend(reply.map(|reply| (after(now, random, 15), reply)));
        }
        let arrived = self.replies.extract_if(.., |(at, _)| *at <= now);
        arrived.map(|(_, reply)| reply).collect()
    }

    fn answer(&mut self, request: &Request) -> Answer {
        let (mut written, mut batches) = (Ok(0), Vec::new());
        match request {
            Request::Fetch(offset) => batches = self.log.since(*offset).to_vec(),
            Request::Offsets => {}
            Request::Locate { .. } => batches.extend(self.log.batches.last()),
            Request::Forward(_, (_, batch)) => written = self.log.append(*batch),
            Request::Append(pipeline) => {
                for batch in pipeline {
                    let appended = self.log.append(*batch);
                    batches.extend(appended.is_ok_and(|base| base != batch.base).then_some(*batch));
                    written = written.and(appended);
                }
            }
            Request::Fill(offsets) => {
                for offset in offsets.clone() {
                    let marker = Batch {
                        base: 0,
                        records: 1,
                        producer: Some(ProducerBatch::of_reverse_copy(offset)),
                        value: None,
                    };
                    written = written.and(self.log.append(marker));
                }
            }
        }
        Answer {
            written,
            end: self.log.end(),
            batches,
        }
    }
}
