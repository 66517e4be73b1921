//! What the tasks of a process share: the clock, the shutdown, their supervisor, and random ids.
//!
//! - If a task with [`OnFailure::Shutdown`] fails or panics, the process shuts down in order, and [`Supervisor::run`]
//!   returns the failure.
//! - A stage may use two thirds of the remaining time, so that a hanging stage leaves time for the next ones.

mod clock;
mod join;
mod lazy_sleep;
mod random_id;
mod shutdown;
mod supervisor;

pub use clock::{Clock, ManualClock};
pub use join::join;
pub use lazy_sleep::LazySleep;
pub use random_id::random_id;
pub use shutdown::{Shutdown, listen_for_signals};
pub use supervisor::{OnFailure, Supervisor, SupervisorError, TaskGroup};
