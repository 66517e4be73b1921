//! Moves replicas between brokers, for `strom broker drain` and `strom cluster rebalance`.

mod planned;
mod rounds;
mod throttle;

pub(crate) use self::planned::{PlannedMove, confirm_moves};
pub(crate) use self::rounds::{End, Rounds};
pub(crate) use self::throttle::Throttle;
pub(crate) use strom_operations::reassign::{Move, Obstacle, Plan, ROUND, Survey, drain, rebalance, survey};
