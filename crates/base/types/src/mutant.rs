//! Safeguards that the chaos tests switch off in whole processes, to prove that they notice a missing one.

/// A process without one of its safeguards. Only builds with debug assertions can become one.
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
    /// Whether the environment names this mutant. The answer never changes in a process, so cores may depend on it.
    #[cfg(debug_assertions)]
    pub fn is_active(self) -> bool {
        use std::sync::LazyLock;

        static ACTIVE: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("CHAOS_MUTANT").ok());
        let name = match self {
            ProcessMutant::NoLineage => "lineage",
            ProcessMutant::NoSafeMode => "safe-mode",
            ProcessMutant::NoClusterSettings => "cluster-settings",
            ProcessMutant::NoClusterTime => "cluster-time",
            ProcessMutant::NoStoreId => "store-id",
            ProcessMutant::NoManifestId => "manifest-id",
        };
        ACTIVE.as_deref() == Some(name)
    }

    /// Release builds have all safeguards.
    #[cfg(not(debug_assertions))]
    #[inline]
    pub fn is_active(self) -> bool {
        false
    }
}
