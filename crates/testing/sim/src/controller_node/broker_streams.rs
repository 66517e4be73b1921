//! The streams on which brokers take part in restore points, as in
//! `crates/services/controller/src/active/broker_streams.rs`.

use std::collections::BTreeMap;

use strom_metadata::BrokerCommand;
use strom_types::BrokerId;

use crate::broker_node::broker_index;
use crate::message::{Addr, Body, ControllerReply};
use crate::network::Link;
use crate::node_context::NodeContext;

/// The current stream of each broker.
#[derive(Default)]
pub(super) struct BrokerStreams {
    open: BTreeMap<BrokerId, Link>,
}

impl BrokerStreams {
    /// A broker that connects again replaces its old stream.
    pub(super) fn add(&mut self, ctx: &NodeContext, own: Addr, broker: BrokerId) {
        let link = ctx.connect(own, Addr::Broker(broker_index(broker)));
        self.open.extend(link.map(|link| (broker, link)));
    }

    /// Removes the streams that have broken, and returns their brokers.
    pub(super) fn remove_broken(&mut self, ctx: &NodeContext) -> Vec<BrokerId> {
        let broken = self.open.extract_if(.., |_, link| ctx.is_broken(*link));
        broken.map(|(broker, _)| broker).collect()
    }

    pub(super) fn send(&self, ctx: &mut NodeContext, command: BrokerCommand) {
        let link = self.open.get(&command.broker).copied();
        // The stream may have broken unnoticed. Then the command is lost.
        if let Some(link) = link.filter(|link| ctx.is_open(*link)) {
            let reply = ControllerReply::RestorePoint(command.command);
            ctx.send(link.from, link.to, Body::ControllerReply { call: 0, reply });
        }
    }
}
