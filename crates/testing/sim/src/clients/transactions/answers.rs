//! How a transactional producer handles answers.

use std::time::Duration;

use strom_groups::Reply as GroupReply;
use strom_transactions::Reply;
use strom_types::ErrorCode;

use super::{Batch, Phase, Transactions};
use crate::clients::Caller;
use crate::history::Operation;
use crate::message::Answer;
use crate::node_context::NodeContext;
use crate::scenario::Scenario;

impl Transactions {
    /// Handles an answer to one of its requests. If that ends a transaction, returns whether it is certainly committed.
    pub(in crate::clients) fn handle_answer(
        &mut self,
        ctx: &mut NodeContext,
        client: &Caller,
        call: u64,
        answer: &Answer,
    ) -> Option<bool> {
        let is_answered = |batch: &&mut Batch| batch.sent.is_some_and(|(sent, _)| sent == call);
        if let Some(batch) = self.batches.iter_mut().find(is_answered) {
            batch.sent = None;
            if let Answer::Produced { offset, .. } = answer {
                batch.is_acked = true;
                let (key, id, offset) = (batch.key, batch.id, *offset);
                ctx.record(client.index, Operation::Acked { key, id, offset });
            } else if let (Answer::Error { code, .. }, Phase::Writing) = (answer, self.phase) {
                return self.refused(ctx, client, *code);
            }
            return None;
        }
        self.asked.take_if(|(asked, _)| *asked == call)?;
        let code = match (self.phase, answer) {
            (Phase::Initializing, Answer::Transaction(Reply::InitProducerId(Ok(producer)))) => {
                self.producer = Some(*producer);
                self.phase = Phase::Ready;
                return None;
            }
            (Phase::Ending(committed), Answer::Transaction(Reply::EndTxn(Ok(next)))) => {
                let again = ctx.scenario == Scenario::LateEndTxn || ctx.rng.one_in(3);
                self.late = self
                    .producer
                    .filter(|_| again)
                    .map(|old| self.end(old, committed));
                self.producer = Some(*next);
                self.phase = Phase::Ready;
                return Some(self.conclude(ctx, client.index, Some(committed)));
            }
            (Phase::Writing, Answer::Group(GroupReply::OffsetCommit(codes))) => {
                let failed = codes.iter().find(|code| !code.is_none());
                match failed {
                    Some(code) => *code,
                    None => {
                        self.offsets = None;
                        return None;
                    }
                }
            }
            (_, Answer::Transaction(Reply::InitProducerId(Err(code)) | Reply::EndTxn(Err(code)))) => *code,
            (_, Answer::Error { code, .. }) => *code,
            _ => ErrorCode::UnknownServerError,
        };
        self.refused(ctx, client, code)
    }

    fn refused(&mut self, ctx: &mut NodeContext, client: &Caller, code: ErrorCode) -> Option<bool> {
        let now = ctx.mono(client.addr());
        self.pause_until = now + Duration::from_millis(ctx.rng.range(5, 40));
        match self.phase {
            _ if code.is_retriable() => None,
            // The next attempt registers as a new producer.
            Phase::Initializing => {
                self.producer = None;
                None
            }
            Phase::Writing => {
                self.abort();
                None
            }
            Phase::Ending(committed) => {
                if committed && code == ErrorCode::InvalidTxnState {
                    let what = format!("its coordinator does not know of transaction {}", self.number);
                    ctx.invariants.fail(format!("LostTransaction: {what}"));
                }
                self.phase = Phase::Out;
                // An earlier attempt may have committed it before another producer took over.
                let outcome = (!committed || self.ends_sent == 1).then_some(false);
                Some(self.conclude(ctx, client.index, outcome))
            }
            Phase::Out | Phase::Ready => None,
        }
    }

    /// Records the end of the transaction. `committed` is its outcome, if it is known.
    pub(super) fn conclude(&mut self, ctx: &mut NodeContext, client: usize, committed: Option<bool>) -> bool {
        let transaction = self.number;
        ctx.record(
            client,
            Operation::Ended {
                transaction,
                committed,
            },
        );
        let is_committed = committed == Some(true);
        self.committed += u64::from(is_committed);
        self.batches.clear();
        self.offsets = None;
        self.ends_sent = 0;
        is_committed
    }
}
