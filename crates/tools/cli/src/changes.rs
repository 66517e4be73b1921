//! The steps that commands share when they change a cluster: plans, moves of replicas, and results.

pub(crate) mod config_plan;
pub(crate) mod outcome;
pub(crate) mod reassign;
pub(crate) mod restore;
