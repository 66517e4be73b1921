//! Moves replicas between brokers, for `strom broker drain` and `strom cluster rebalance`.

mod planned;
mod waiting;

pub(crate) use self::planned::{PlannedMove, confirm_moves};
pub(crate) use self::waiting::MoveWait;
pub(crate) use strom_operations::reassign::{Move, Plan, Rounds, Survey, Throttle, drain, rebalance, survey};
