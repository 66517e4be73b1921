//! Notices that a restart has changed the broker's defaults for retention and cleanup.

use strom_trash::eviction::ROUTINE_MS;

use super::{Trash, names};

#[derive(Clone, Copy, Default)]
pub(super) struct RetentionDefaults {
    /// The checksum on the disk. A new one replaces it after an hour, so that another restart also notices the change.
    stored: Option<u32>,
    /// The checksum of this process, and the uptime at which it became known.
    current: Option<(u32, u64)>,
}

impl RetentionDefaults {
    /// Returns `false` for the name of any other file.
    pub(super) fn load(&mut self, name: &str) -> bool {
        let found = names::parse_defaults(name).filter(|_| self.stored.is_none());
        self.stored = self.stored.or(found);
        found.is_some()
    }

    pub(super) fn have_just_changed(&self, now: u64) -> bool {
        self.stored
            .zip(self.current)
            .is_some_and(|(stored, (current, since))| {
                stored != current && now.saturating_sub(since) < ROUTINE_MS
            })
    }
}

impl Trash {
    /// Called once, with a description of the defaults for retention and cleanup. If the last process had others, that
    /// counts as a [config change](Self::record_config_change) of all topics.
    pub fn record_defaults(&self, defaults: &str) {
        self.state.lock().defaults.current = Some((crc32c::crc32c(defaults.as_bytes()), self.uptime_ms()));
    }

    pub(super) fn store_defaults(&self, now: u64) {
        let defaults = self.state.lock().defaults;
        if let Some((current, _)) = defaults.current
            && defaults.stored != Some(current)
            && !defaults.have_just_changed(now)
            && self
                .set_marker(defaults.stored.map(names::defaults), &names::defaults(current))
                .is_ok()
        {
            self.state.lock().defaults.stored = Some(current);
        }
    }
}
