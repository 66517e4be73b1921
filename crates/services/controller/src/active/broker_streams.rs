//! The streams on which brokers take part in restore points.

use std::collections::BTreeMap;

use strom_metadata::BrokerCommand;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId};
use tokio::sync::mpsc;
use tonic::Status;

pub(crate) type CommandSender = mpsc::Sender<Result<v1::RestorePointCommand, Status>>;

/// A broker has opened a stream.
pub(crate) struct NewBrokerStream {
    pub(crate) broker: BrokerId,
    pub(crate) epoch: BrokerEpoch,
    pub(crate) commands: CommandSender,
}

/// The current stream of each broker.
#[derive(Default)]
pub(super) struct BrokerStreams {
    streams: BTreeMap<BrokerId, CommandSender>,
}

impl BrokerStreams {
    /// A broker that connects again replaces its old stream.
    pub(super) fn add(&mut self, stream: NewBrokerStream) {
        self.streams.insert(stream.broker, stream.commands);
    }

    /// Returns `false` if the broker has another stream by now.
    pub(super) fn remove(&mut self, broker: BrokerId, commands: &CommandSender) -> bool {
        let is_current = |current: &CommandSender| current.same_channel(commands);
        let is_known = self.streams.get(&broker).is_some_and(is_current);
        if is_known {
            self.streams.remove(&broker);
        }
        is_known
    }

    /// A broker that has not read its last commands misses this one, and the restore point fails.
    pub(super) fn send(&self, command: BrokerCommand) {
        if let Some(stream) = self.streams.get(&command.broker) {
            let _ = stream.try_send(Ok(command.command));
        }
    }
}
