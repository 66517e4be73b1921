//! Tests of the deterministic core, without threads, clocks and sockets.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
#![allow(clippy::field_reassign_with_default, reason = "raft's messages are generated")]

mod crash;
mod hostile;
mod members;
mod null_outbox;
mod refusals;
mod scenarios;
mod simulation;
mod world;
