//! A share partition with its log, its stored state and its members.

pub(crate) mod log;
pub(crate) mod model;
