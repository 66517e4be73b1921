//! A client that only writes transactions. Several of them may share a transactional id. Then each writes until it is
//! fenced, and takes the id back later. A writer may also use a new id for each transaction, as Flink's sinks do.

use std::time::Duration;

use strom_types::Mono;

use super::transactions::{Record, Transactions};
use super::{Caller, Keys};
use crate::message::{Answer, TransactionalId};
use crate::node_context::NodeContext;
use crate::scenario::Scenario;

pub(crate) struct Writer {
    caller: Caller,
    transactions: Transactions,
    /// Transactional ids, which it uses in turn.
    ids: &'static [TransactionalId],
    turn: usize,
    keys: Keys,
    /// When it takes its transactional id back. `None` while it has the id.
    back_at: Option<Mono>,
    pub load: bool,
    /// The simulated time of its last commit.
    pub(super) committed_at: u64,
}

impl Writer {
    pub(crate) fn new(
        ctx: &mut NodeContext,
        index: usize,
        gateways: usize,
        ids: &'static [TransactionalId],
        keys: &Keys,
    ) -> Self {
        Writer {
            caller: Caller::new(ctx, index, gateways),
            transactions: Transactions::new(ids.first().copied().unwrap_or_default()),
            ids,
            turn: 0,
            keys: keys.clone(),
            back_at: None,
            load: true,
            committed_at: 0,
        }
    }

    pub(crate) fn committed(&self) -> u64 {
        self.transactions.committed
    }

    /// Whether no transaction is open.
    pub(crate) fn is_idle(&self) -> bool {
        self.transactions.is_out() || self.transactions.is_ready()
    }

    pub(crate) fn describe(&self) -> String {
        format!("\nwriter {} {}", self.caller.index, self.transactions.describe())
    }

    pub(crate) fn crash(&mut self, ctx: &mut NodeContext) {
        self.transactions.crash(ctx, self.caller.index);
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        if !self.load && self.is_idle() {
            return;
        }
        if self.transactions.is_out() {
            let pause = Duration::from_millis(ctx.rng.range(50, 1000));
            if *self.back_at.get_or_insert(now + pause) <= now {
                self.back_at = None;
                self.transactions.initialize(ctx);
            }
        } else if self.transactions.is_ready() && (ctx.scenario == Scenario::LateEndTxn || ctx.rng.one_in(5))
        {
            let most = if ctx.scenario == Scenario::LateEndTxn {
                6
            } else {
                3
            };
            let records = 1 + ctx.rng.index(most);
            let records = (0..records).filter_map(|_| Some((ctx.rng.pick(&self.keys)?, Vec::new())));
            let records: Vec<Record> = records.collect();
            self.transactions.begin(ctx, self.caller.index, &records, None);
        }
        self.transactions.advance(ctx, &mut self.caller);
    }

    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: &Answer) {
        let before = self.committed();
        let is_over = self
            .transactions
            .handle_answer(ctx, &self.caller, call, answer)
            .is_some();
        if self.committed() > before {
            self.committed_at = ctx.now;
        }
        if is_over && self.ids.len() > 1 {
            self.turn += 1;
            if let Some(next) = self.ids.get(self.turn % self.ids.len()) {
                self.transactions.change_id(next);
            }
        }
        self.wake(ctx);
    }
}
