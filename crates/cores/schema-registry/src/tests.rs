//! Tests of the registry: scenarios in `scenarios/`, and random histories.

mod histories;
mod limits;
mod scenario;
mod topic;
