//! Tests that need the services and tasks of a broker around its core.

mod brokers;
mod groups;
