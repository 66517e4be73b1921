//! Share groups (KIP-932) at the leaders of their partitions: gateways fetch and acknowledge records here for their
//! consumers.
//!
//! `strom-share-partitions` decides which records a consumer gets. This module keeps its state machines: one
//! [`LedSharePartition`](led::LedSharePartition) for each group and partition, as long as the group has a share session
//! on this broker. Their durable state is with the group's coordinator (`group/delivery_state.rs`).
//!
//! The files depend on each other in one direction: `context` ← `led` ← `group` ← `open_groups` ← `session` ← `fetch` ←
//! `stream` ← `groups`.

mod acknowledge;
mod batch_pieces;
mod batch_reader;
mod batches;
mod context;
mod coordinators;
mod deadlines;
mod fetch;
mod fetch_lock;
mod group;
mod groups;
mod led;
mod metrics;
mod open_groups;
mod pending_reply;
mod producers;
mod session;
mod settings;
mod stream;
mod stream_replies;

pub use groups::{ShareGroupParts, ShareGroups};
pub use metrics::ShareMetrics;
