//! The planner's inputs and outputs.

use std::collections::BTreeMap;

use strom_types::TopicPartition;

#[derive(Clone, Debug)]
pub struct Broker {
    pub id: i32,
    pub rack: Option<String>,
    /// Whether it can get more replicas: it is up, not cordoned and not drained.
    pub takes_replicas: bool,
    /// It gets a replica that has to move only if no other broker can take it.
    pub is_last_resort: bool,
    /// New replicas must together be smaller than this. Replicas that leave do not add to it, because they leave later.
    pub room: u64,
    /// The last bytes of `room`. A replica that has to move uses them only if no broker in an equally good rack has others.
    pub reserve: u64,
}

/// What a plan may change. Replicas in [`Partition::leaving`] move in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mobility {
    Free,
    /// Only the order of the replicas.
    LeaderOnly,
    Pinned,
}

#[derive(Clone, Debug)]
pub struct Partition {
    pub key: TopicPartition,
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    /// The replicas that have to move to other brokers.
    pub leaving: Vec<i32>,
    /// A partition without a leader has no replica to copy from.
    pub has_leader: bool,
    pub mobility: Mobility,
    /// Size of one replica.
    pub bytes: u64,
}

/// New replicas for a partition, or the same replicas in another order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub key: TopicPartition,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// Number of bytes to copy.
    pub bytes: u64,
}

/// Why a replica cannot leave its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    NoLeader,
    NoBroker,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The largest first, since they take longest.
    pub moves: Vec<Move>,
    pub stuck: BTreeMap<TopicPartition, Obstacle>,
}
