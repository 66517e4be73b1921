//! Warns once about each configuration key that is set but has no effect.

use std::collections::BTreeSet;

use strom_config::{Effect, Scope, registry};
use strom_locks::Mutex;
use tracing::warn;

#[derive(Default)]
pub(crate) struct IgnoredConfigs {
    warned: Mutex<BTreeSet<(Scope, &'static str)>>,
}

impl IgnoredConfigs {
    /// Warns about the ignored keys among `names`. The registry bounds how many are remembered.
    pub(crate) fn warn_of_ignored<'a>(&self, scope: Scope, names: impl Iterator<Item = &'a str>) {
        for name in names {
            let idle = match registry().get(scope, name) {
                Some(key) if key.effect == Effect::Honoured => None,
                Some(key) => Some(key.name),
                None => registry().retired(scope, name).map(|retired| retired.name),
            };
            if let Some(key) = idle
                && self.warned.lock().insert((scope, key))
            {
                warn!(key, ?scope, "a configuration key was set that has no effect");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_reported_once() {
        let idle = IgnoredConfigs::default();
        let honoured = registry()
            .topic_keys()
            .find(|key| key.effect == Effect::Honoured)
            .map(|key| key.name);
        let without = registry()
            .topic_keys()
            .find(|key| key.effect != Effect::Honoured)
            .map(|key| key.name);
        let names = || honoured.into_iter().chain(without).chain(["no.such.key"]);
        idle.warn_of_ignored(Scope::Topic, names());
        idle.warn_of_ignored(Scope::Topic, names());
        assert_eq!(idle.warned.lock().len(), without.iter().len());
    }
}
