//! Share groups (KIP-932) at the leaders of their partitions: gateways fetch and acknowledge records here for their
//! consumers.
//!
//! `strom-share-partitions` decides which records a consumer gets. This module keeps its state machines: one
//! [`LedSharePartition`](led::LedSharePartition) for each group and partition, as long as the group has a share session
//! on this broker. Their durable state is with the group's coordinator (`delivery_state.rs`).

mod acknowledge;
mod batch_pieces;
mod batches;
mod call_queue;
mod context;
mod coordinators;
mod dead_letter_batches;
mod dead_letters;
mod deadlines;
mod delivery_state;
mod fetch;
mod fetch_lock;
mod group;
mod groups;
mod led;
mod metrics;
mod pending_reply;
mod producers;
mod session;
mod settings;
mod stream;
mod stream_replies;

pub(crate) use groups::{ShareGroupParts, ShareGroups};
pub(crate) use metrics::ShareMetrics;
