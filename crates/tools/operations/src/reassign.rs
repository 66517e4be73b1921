//! Plans that move replicas to drain or rebalance brokers.

mod cordon;
mod survey;

pub use strom_planner::{Broker, Move, Obstacle, Partition, Plan, drain, rebalance};

pub use self::cordon::{CORDONED, cordon, uncordon};
pub use self::survey::{Survey, survey};

/// Number of partitions that move at the same time. The next ones start when half of them are done.
pub const ROUND: usize = 100;
