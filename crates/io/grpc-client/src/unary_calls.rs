//! Opens as many connections for unary calls to a server as the calls in flight need.
//!
//! A server accepts a limited number of concurrent calls on one HTTP/2 connection, and further calls queue. Some
//! calls wait for a long time, for example a JoinGroup for the other members, or an offset commit for slow replicas.
//! Heartbeats must not queue behind them.

use std::sync::Arc;

use tonic::transport::Channel;

use crate::EndpointError;

/// Half of the concurrent calls that Strom's servers accept on one connection.
const CALLS_PER_CONNECTION: usize = 512;

/// The connections to one server.
#[derive(Default)]
pub(crate) struct UnaryConnections {
    open: Vec<Connection>,
}

struct Connection {
    channel: Channel,
    /// Each call on the connection holds a clone.
    calls: Arc<()>,
}

/// A call's slot on its connection, held until the reply arrives.
#[derive(Clone)]
pub struct CallSlot {
    _call: Arc<()>,
}

impl Connection {
    fn calls(&self) -> usize {
        Arc::strong_count(&self.calls) - 1
    }

    fn slot(&self) -> (Channel, CallSlot) {
        let slot = CallSlot {
            _call: self.calls.clone(),
        };
        (self.channel.clone(), slot)
    }
}

impl UnaryConnections {
    /// Returns a slot on the first connection with a free one, or on a new connection.
    pub(crate) fn slot(
        &mut self,
        connect: impl FnOnce() -> Result<Channel, EndpointError>,
    ) -> Result<(Channel, CallSlot), EndpointError> {
        let has_free_slot = |connection: &Connection| connection.calls() < CALLS_PER_CONNECTION;
        if let Some(first) = self.open.iter().position(has_free_slot) {
            // Close unused connections that a burst has left.
            while self.open.len() > first + 1 && self.open.last().is_some_and(|last| last.calls() == 0) {
                self.open.pop();
            }
            if let Some(connection) = self.open.get(first) {
                return Ok(connection.slot());
            }
        }
        let connection = Connection {
            channel: connect()?,
            calls: Arc::default(),
        };
        let slot = connection.slot();
        self.open.push(connection);
        Ok(slot)
    }
}

#[cfg(test)]
mod tests {
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test]
    async fn connections_are_opened_and_closed_as_needed() {
        let mut connections = UnaryConnections::default();
        let connect = || Ok(Endpoint::from_static("http://127.0.0.1:1").connect_lazy());
        let mut calls: Vec<_> = (0..=2 * CALLS_PER_CONNECTION)
            .map(|_| connections.slot(connect).unwrap().1)
            .collect();
        assert_eq!(connections.open.len(), 3);
        calls.truncate(1);
        drop(connections.slot(connect).unwrap());
        assert_eq!(connections.open.len(), 1, "unused connections are closed");
    }
}
