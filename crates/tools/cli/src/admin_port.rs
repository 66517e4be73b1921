//! Fetches metrics and reports from the admin ports of nodes.

pub(crate) mod gateway_reports;
pub(crate) mod processes;
pub(crate) mod servers;
pub(crate) mod token;
