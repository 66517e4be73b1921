//! Reads records and offsets, alone or as a member of a group.

pub mod fetch;
mod isolation;
pub mod leader_offsets;
pub mod membership;
pub mod offsets;
mod range_assignor;
pub mod stable_offsets;
mod stored_batches;
