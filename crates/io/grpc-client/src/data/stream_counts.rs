//! How many streams a gateway has to one broker. A stream and its connection are opened at their first use.

use crate::ConnectionBudget;

/// A stream carries its messages one after the other, so a large one delays the clients on the same stream.
const STREAMS_MIN: usize = 4;

/// All numbers are at least 1.
#[derive(Clone, Copy, Debug)]
pub struct StreamCounts {
    /// Of each kind: for producers, and for lagging consumers.
    connections: usize,
    /// For consumers that have caught up. Each has its own connection.
    pub(super) tail: usize,
}

impl StreamCounts {
    /// The counts for a cluster with this number of brokers.
    pub fn new(budget: ConnectionBudget, brokers: usize) -> Self {
        let connections = budget.per_broker(brokers);
        StreamCounts {
            connections,
            // Their small replies are cheaper when many share a write.
            tail: (connections.min(budget.cores) / 2).max(1),
        }
    }

    /// The number of each stream's connection, for the streams of producers or those of lagging consumers.
    pub(super) fn bulk(self) -> impl ExactSizeIterator<Item = usize> {
        (0..self.connections.max(STREAMS_MIN)).map(move |stream| self.connection_of(stream))
    }

    /// Streams share connections only in large clusters and in small containers.
    pub(super) fn connection_of(self, stream: usize) -> usize {
        stream % self.connections
    }
}
