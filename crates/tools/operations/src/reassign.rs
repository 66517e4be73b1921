//! Plans that move replicas to drain or rebalance brokers.

mod cordon;
mod rounds;
mod survey;

pub use strom_replica_planner::{Broker, Move, Obstacle, Partition, Plan, drain, rebalance};

pub use self::cordon::{CORDONED, cordon, uncordon};
pub use self::rounds::{ROUND, next_round_size, start_moves};
pub use self::survey::{Survey, survey};
