//! Thin adapters from gRPC to the broker, one per service.

mod control;
mod damage;
mod groups;
mod log_dirs;
mod mirrors;
mod transactions;
mod trash;
pub(crate) mod txn_markers;

pub(crate) use control::Control;
pub(crate) use groups::Groups;
pub(crate) use mirrors::Mirrors;
pub(crate) use transactions::Transactions;
