//! Finds few moves that drain, relieve or rebalance brokers. The tools and the controller's balancer share it.
//!
//! The same cluster always gets the same plan. A plan never changes the number of a partition's replicas, and gives a
//! broker fewer bytes than its [`Broker::room`].

mod drain;
mod layout;
mod leaders;
mod model;
mod rebalance;
#[cfg(test)]
mod tests;

pub use drain::{FullDisk, drain, free_space, repair};
pub use model::{Broker, Mobility, Move, Obstacle, Partition, Plan};
pub use rebalance::{rebalance, rebalance_if_uneven};
