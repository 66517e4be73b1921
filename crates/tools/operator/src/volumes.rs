//! Grows the volumes of brokers, and replaces those of brokers and controllers that are lost together with their node.
//!
//! `survey` reads Kubernetes and the cluster. `growth` and `replacement` decide without I/O, and `control_loop` carries
//! their decisions out. Only timers live in memory, so a restart of the operator can delay a step, but not repeat one.

mod control_loop;
mod event;
mod growth;
mod quantity;
mod replacement;
mod storage_pod;
mod survey;
mod timers;
mod voters;
mod zone;

use std::time::Duration;

pub(crate) use self::control_loop::VolumeLoop;
pub use self::quantity::{InvalidQuantity, Quantity};

/// What the pods of a StatefulSet run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StorageTier {
    #[default]
    Brokers,
    Controllers,
}

/// Which volumes the operator looks after, and what it may do to them.
#[derive(Clone, Debug)]
pub struct VolumePolicy {
    pub namespace: String,
    pub tier: StorageTier,
    /// Its claim template is named `data`.
    pub stateful_set: String,
    /// The id of the broker or controller in pod 0.
    pub first_id: i32,
    /// `None` = volumes do not grow.
    pub size_max: Option<Quantity>,
    /// How long a volume must be lost and unneeded before it is replaced. `None` = never.
    pub replace_after: Option<Duration>,
}
