//! Grows the volumes of brokers, and replaces those that are lost together with their node.
//!
//! `survey` reads Kubernetes and the cluster. `growth` and `replacement` decide without I/O, and `control_loop` carries
//! their decisions out. Only timers live in memory, so a restart of the operator can delay a step, but not repeat one.

mod broker_pod;
mod control_loop;
mod event;
mod growth;
mod quantity;
mod replacement;
mod survey;
mod timers;

use std::time::Duration;

pub(crate) use self::control_loop::VolumeLoop;
pub use self::quantity::{InvalidQuantity, Quantity};

/// Which volumes the operator looks after, and what it may do to them.
#[derive(Clone, Debug)]
pub struct VolumePolicy {
    pub namespace: String,
    /// The brokers' StatefulSet. Its claim template is named `data`.
    pub stateful_set: String,
    /// The id of the broker in pod 0.
    pub first_broker_id: i32,
    /// `None` = volumes do not grow.
    pub size_max: Option<Quantity>,
    /// How long a volume must be lost and unneeded before it is replaced. `None` = never.
    pub replace_after: Option<Duration>,
}
