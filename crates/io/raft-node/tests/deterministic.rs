//! Tests of the deterministic core, without threads, clocks and sockets.

#![allow(clippy::field_reassign_with_default, reason = "raft's messages are generated")]

mod crash;
mod hostile;
mod members;
mod null_outbox;
mod refusals;
mod scenarios;
mod simulation;
mod world;
