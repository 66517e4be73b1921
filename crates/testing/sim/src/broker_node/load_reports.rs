//! Reports to the balancer. Each batch counts as one byte.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;

use super::BrokerNode;
use crate::clock::SECOND;
use crate::message::{Addr, Body, ControllerRequest};
use crate::node_context::NodeContext;
use crate::scenario::Scenario;

const CAPACITY: u64 = 1_000_000;

impl BrokerNode {
    /// Until the healing, the brokers take turns to have a full disk.
    pub(super) fn report_load(&self, ctx: &mut NodeContext) {
        let Some(process) = self
            .process
            .as_ref()
            .filter(|_| ctx.scenario == Scenario::Balancer)
        else {
            return;
        };
        if !ctx.rng.one_in(3) {
            return;
        }
        let replicas = self.disk.logs.iter().map(|(key, log)| v1::ReplicaSize {
            topic_id: topic_id_bytes(key.topic_id),
            partition: key.partition,
            bytes: log.end().abs_diff(log.start()),
            is_catching_up: process
                .image
                .partition(*key)
                .is_none_or(|state| !state.isr.contains(&self.id())),
            is_damaged: false,
        });
        let replicas: Vec<v1::ReplicaSize> = replicas.collect();
        let turn = usize::try_from(ctx.now / (2 * SECOND) % 8).unwrap_or(0);
        let is_full = !ctx.healed && self.addr() == Addr::Broker(turn);
        let other_bytes = if is_full { CAPACITY / 10 * 9 } else { 0 };
        let used_bytes = other_bytes + replicas.iter().map(|replica| replica.bytes).sum::<u64>();
        let request = ControllerRequest::Load(v1::ReportLoadRequest {
            broker_id: self.id().get(),
            broker_epoch: process.epoch_number(),
            directories: vec![v1::DirectoryLoad {
                index: 0,
                used_bytes,
                usable_bytes: CAPACITY.saturating_sub(used_bytes),
                replicas,
            }],
            ..Default::default()
        });
        let (to, call) = (Addr::at(process.controller_session.search.target()), ctx.number());
        if ctx.connect(self.addr(), to).is_some() {
            ctx.send(self.addr(), to, Body::ControllerRequest { call, request });
        }
    }
}
