//! The history of client operations and their results, which the checker evaluates.

use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

/// An operation of a client, or a result that it received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A producer sends a value. `ordered` = with idempotence, so without duplicates and in order.
    Send {
        key: TopicIdPartition,
        id: u64,
        ordered: bool,
        /// Sent with acks=all.
        all: bool,
        /// The transaction's number.
        transaction: Option<u64>,
    },
    Acked {
        key: TopicIdPartition,
        id: u64,
        offset: Offset,
    },
    /// A definite error: the value was not written.
    Refused {
        key: TopicIdPartition,
        id: u64,
    },
    /// The outcome is unknown: the value may have been written.
    Unknown {
        key: TopicIdPartition,
        id: u64,
    },
    /// An idempotent producer got an error that it cannot recover from.
    Broken {
        key: TopicIdPartition,
        id: u64,
        why: String,
    },
    /// A consumer continues at this offset, after an assignment or because the log begins later.
    Seek {
        key: TopicIdPartition,
        offset: Offset,
    },
    Poll {
        key: TopicIdPartition,
        offset: Offset,
        id: u64,
    },
    /// A consumer reads committed transactions only.
    ReadCommitted,
    /// A consumer skipped a marker or a record of an aborted transaction.
    Pass {
        key: TopicIdPartition,
        offset: Offset,
        id: u64,
    },
    /// The value will be produced from this source record.
    Made {
        id: u64,
        from: TopicIdPartition,
        offset: Offset,
    },
    /// A transaction will commit this offset of a group.
    CommitInTransaction {
        transaction: u64,
        group: String,
        partition: i32,
        offset: Offset,
    },
    /// A transaction has ended. `committed` is its outcome, if the producer knows it.
    Ended {
        transaction: u64,
        committed: Option<bool>,
    },
    /// A consumer's log diverges from the broker's, or its position is past the end.
    LostPosition {
        key: TopicIdPartition,
        offset: Offset,
    },
    /// The result of ListOffsets for the latest offset.
    Latest {
        key: TopicIdPartition,
        epoch: LeaderEpoch,
        offset: Offset,
    },
    /// A group member's commit was acknowledged.
    Committed {
        group: String,
        partition: i32,
        offset: Offset,
    },
    /// A commit was sent.
    Commit {
        group: String,
        partition: i32,
        offset: Offset,
    },
    /// A group member requests committed offsets. `asked` identifies the request.
    AskCommitted {
        asked: u64,
    },
    FoundCommitted {
        asked: u64,
        group: String,
        partition: i32,
        offset: Offset,
    },
    ProducerId(i64),
}

#[derive(Clone, Debug)]
pub struct Event {
    pub at: u64,
    pub client: usize,
    pub operation: Operation,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    pub events: Vec<Event>,
    pub acked: u64,
    pub polled: u64,
    pub committed: u64,
    pub transactions: u64,
}

impl History {
    pub fn push(&mut self, at: u64, client: usize, operation: Operation) {
        match operation {
            Operation::Acked { .. } => self.acked += 1,
            Operation::Poll { .. } => self.polled += 1,
            Operation::Committed { .. } => self.committed += 1,
            Operation::Ended {
                committed: Some(true),
                ..
            } => self.transactions += 1,
            _ => {}
        }
        self.events.push(Event {
            at,
            client,
            operation,
        });
    }
}
