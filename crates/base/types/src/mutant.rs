//! Safeguards that the chaos tests switch off in whole processes, to prove that they notice a missing one.

use std::sync::OnceLock;

static ACTIVE: OnceLock<ProcessMutant> = OnceLock::new();

/// A process without one of its safeguards. Only a debug binary with the feature `test-hooks` can become one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessMutant {
    NoLineage,
    NoSafeMode,
    NoClusterSettings,
    NoClusterTime,
    NoStoreId,
    NoManifestId,
}

impl ProcessMutant {
    /// Only `main` calls this, before anything else. Unknown names have no effect.
    pub fn activate(name: &str) {
        let mutant = match name {
            "lineage" => ProcessMutant::NoLineage,
            "safe-mode" => ProcessMutant::NoSafeMode,
            "cluster-settings" => ProcessMutant::NoClusterSettings,
            "cluster-time" => ProcessMutant::NoClusterTime,
            "store-id" => ProcessMutant::NoStoreId,
            "manifest-id" => ProcessMutant::NoManifestId,
            _ => return,
        };
        ACTIVE.get_or_init(|| mutant);
    }

    /// The answer never changes while a node runs, so cores may depend on it.
    #[inline]
    pub fn is_active(self) -> bool {
        cfg!(debug_assertions) && ACTIVE.get() == Some(&self)
    }
}
