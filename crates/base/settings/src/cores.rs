//! Determines how many cores this process may use.

use std::num::NonZero;
use std::thread::available_parallelism;

/// The number of cores within the process's affinity and its container's CPU limit. At least 1.
pub fn cores() -> usize {
    available_parallelism().map_or(1, NonZero::get)
}
