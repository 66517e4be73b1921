//! Calls to other brokers: they verify transactions with the coordinator, and write transaction markers at leaders.

use std::sync::Arc;

use strom_broker_core::transactions::TransactionCore;
use strom_groups::TxnOffsetCommit;
use strom_transactions::{Event, MarkerOutcome, MarkerToken, Reply, TopicPartition};
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, Mono, TopicIdPartition};

use super::request_handler::{Batch, RequestHandler};
use super::shares::{ShareLeader, ShareStateCall};
use super::{BrokerNode, BrokerProcess, broker_index};
use crate::message::{Addr, Answer, Body, Request};
use crate::network::Link;
use crate::node_context::NodeContext;

pub(super) struct PeerCall {
    deadline: Mono,
    /// `None` if the call was not sent.
    link: Option<Link>,
    purpose: PeerCallPurpose,
}

/// What happens with the outcome of a call.
pub(super) enum PeerCallPurpose {
    /// Verifies a transaction before its first batch in a partition is written.
    VerifyBatch { caller: (Addr, u64), batch: Batch },
    /// Verifies a transaction before its offsets are committed to a group.
    VerifyOffsets {
        caller: (Addr, u64),
        key: TopicIdPartition,
        commit: TxnOffsetCommit,
    },
    WriteMarker {
        coordinator: TopicIdPartition,
        transactional_id: Arc<str>,
        token: MarkerToken,
        partition: TopicPartition,
    },
    /// Reads or writes the delivery state of a share partition.
    ShareState {
        key: TopicIdPartition,
        epoch: LeaderEpoch,
        call: ShareStateCall,
    },
}

fn outcome(answer: &Answer) -> Result<(), ErrorCode> {
    let code = match answer {
        Answer::Error { code, .. } => *code,
        Answer::Transaction(Reply::AddPartitionsToTxn(codes)) => {
            codes.first().copied().unwrap_or(ErrorCode::UnknownServerError)
        }
        _ => ErrorCode::None,
    };
    match code {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

impl BrokerProcess {
    /// Sends a request to another broker. If `request` is `None`, the call fails in the next turn.
    pub(super) fn call_peer(
        &mut self,
        ctx: &mut NodeContext,
        request: Option<(BrokerId, Request)>,
        purpose: PeerCallPurpose,
    ) {
        let (now, own, call) = (ctx.mono(self.addr()), self.addr(), ctx.number());
        let deadline = now + ctx.times.peer_call_max;
        let link = request.and_then(|(broker, request)| {
            let link = ctx.connect(own, Addr::Broker(broker_index(broker)))?;
            ctx.send(own, link.to, Body::Request { call, request });
            Some(link)
        });
        self.calls.insert(
            call,
            PeerCall {
                deadline,
                link,
                purpose,
            },
        );
    }
}

impl BrokerNode {
    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: &Answer) {
        let process = self.process.as_mut();
        match process.and_then(|process| process.calls.remove(&call)) {
            Some(PeerCall {
                purpose: PeerCallPurpose::ShareState { key, epoch, call },
                ..
            }) => {
                if let Some(mut share) = ShareLeader::new(self, ctx, key) {
                    share.state_answered(epoch, call, Ok(answer));
                }
            }
            Some(call) => self.conclude_call(ctx, call.purpose, outcome(answer)),
            None => {}
        }
    }

    /// Fails the calls that got no answer in time, or whose connection has broken.
    pub(super) fn expire_calls(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.addr());
        let Some(process) = &mut self.process else { return };
        let late = process.calls.extract_if(.., |_, call| {
            call.deadline <= now || call.link.is_none_or(|link| ctx.is_broken(link))
        });
        for (_, call) in late.collect::<Vec<_>>() {
            self.conclude_call(ctx, call.purpose, Err(ErrorCode::NetworkException));
        }
    }

    fn conclude_call(
        &mut self,
        ctx: &mut NodeContext,
        purpose: PeerCallPurpose,
        outcome: Result<(), ErrorCode>,
    ) {
        match purpose {
            PeerCallPurpose::ShareState { key, epoch, call } => {
                let code = outcome.err().unwrap_or(ErrorCode::UnknownServerError);
                if let Some(mut share) = ShareLeader::new(self, ctx, key) {
                    share.state_answered(epoch, call, Err(code));
                }
            }
            PeerCallPurpose::VerifyBatch { caller, batch } => {
                RequestHandler::new(self, ctx, caller).write_batch(&batch, outcome);
            }
            PeerCallPurpose::VerifyOffsets { caller, key, commit } => {
                RequestHandler::new(self, ctx, caller).commit_verified(key, commit, outcome);
            }
            PeerCallPurpose::WriteMarker {
                coordinator,
                transactional_id,
                token,
                partition,
            } => {
                let outcome = outcome.map_or_else(MarkerOutcome::Failed, |()| MarkerOutcome::Written);
                let event = Event::MarkersWritten {
                    transactional_id,
                    token,
                    partitions: vec![(partition, outcome)],
                };
                self.notify::<TransactionCore>(ctx, coordinator, event);
            }
        }
    }
}
