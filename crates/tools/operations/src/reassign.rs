//! Drains and rebalances brokers: through the controller from feature level 10 on, and otherwise in rounds.

mod broker_drain;
mod cordon;
mod requests;
mod rounds;
mod survey;
mod throttle;

pub use strom_replica_planner::{Broker, Move, Obstacle, Partition, Plan, drain, rebalance};

pub use self::broker_drain::{BrokerDrain, DrainState, stuck_reasons};
pub use self::cordon::{CORDONED, cordon, uncordon};
pub use self::requests::{cancel_requests, draining_broker, move_requests, request_rebalance};
pub use self::rounds::Rounds;
pub use self::survey::{Survey, survey};
pub use self::throttle::Throttle;
