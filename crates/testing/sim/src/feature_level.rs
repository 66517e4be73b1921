//! The feature level of a run, which decides whether leases are long or short.

use strom_metadata::LINKS_LEVEL;

/// Of this many seeds, two begin with long leases.
const SEEDS_IN_CYCLE: u64 = 13;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FeatureLevel {
    /// Short leases from the start.
    Current,
    /// Long leases. The controllers reply to heartbeats like those of the previous release.
    Previous,
    /// Long leases, until the operator raises the level during the faults.
    Raised,
}

impl FeatureLevel {
    pub(crate) fn of(seed: u64) -> Self {
        match seed % SEEDS_IN_CYCLE {
            4 => FeatureLevel::Previous,
            7 => FeatureLevel::Raised,
            _ => FeatureLevel::Current,
        }
    }

    /// The level of the new cluster.
    pub(crate) fn first(self) -> i32 {
        match self {
            FeatureLevel::Current => LINKS_LEVEL,
            FeatureLevel::Previous | FeatureLevel::Raised => LINKS_LEVEL - 1,
        }
    }
}
