//! The loaded static configuration: typed values, their sources, and the log output at the start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use strom_config::{BrokerLayers, ConfigMap, CorrectedValue, Effective, Scope, Verdict, judge, registry};

const NODE_ID: &str = "node.id";

/// A configured value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    pub value: String,
    /// A description of the source, such as `environment variable KAFKA_CFG_NODE_ID`.
    pub place: String,
}

/// The place of the values that a role sets itself.
pub(crate) const PRESET: &str = "the role";

/// The static configuration of a process. The typed methods return the default of the registry if a key is not set.
/// They panic if the key is not in the registry or has another type, which is a bug in the caller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    places: BTreeMap<String, String>,
    values: ConfigMap,
    unknown: BTreeMap<String, String>,
    corrected: Vec<CorrectedValue>,
}

impl Settings {
    /// `unknown` contains the unknown keys with a message for each.
    pub(crate) fn new(
        set: BTreeMap<String, Setting>,
        unknown: BTreeMap<String, String>,
        corrected: Vec<CorrectedValue>,
    ) -> Self {
        let mut settings = Settings {
            unknown,
            corrected,
            ..Settings::default()
        };
        for (key, Setting { value, place }) in set {
            settings.places.insert(key.clone(), place);
            settings.values.insert(key, value);
        }
        settings
    }

    /// The configured values without defaults. The dynamic configuration of the cluster overrides them.
    pub fn static_layer(&self) -> &ConfigMap {
        &self.values
    }

    /// Whether the value comes from the role, and not from the user.
    pub fn is_preset(&self, name: &str) -> bool {
        self.places.get(name).is_some_and(|place| place == PRESET)
    }

    /// The configured value with its source. `None` if the default applies.
    pub fn setting(&self, name: &str) -> Option<Setting> {
        Some(Setting {
            value: self.values.get(name)?.clone(),
            place: self.places.get(name).cloned().unwrap_or_default(),
        })
    }

    /// The effective broker configuration, without dynamic values.
    pub fn effective(&self) -> Effective<'_> {
        Effective::broker(BrokerLayers::of_static(&self.values))
    }

    pub fn bool(&self, name: &str) -> bool {
        self.effective().bool(name)
    }

    /// For keys of the type INT, SHORT or LONG. -1 if the value is null.
    pub fn int(&self, name: &str) -> i64 {
        self.effective().int(name)
    }

    pub fn opt_int(&self, name: &str) -> Option<i64> {
        self.effective().opt_int(name)
    }

    pub fn double(&self, name: &str) -> f64 {
        self.effective().double(name)
    }

    pub fn text(&self, name: &str) -> Option<String> {
        self.effective().text(name)
    }

    pub fn list(&self, name: &str) -> Vec<String> {
        self.effective().list(name)
    }

    /// For a number of milliseconds. `None` if the value is null or negative, which means "no limit" in Kafka.
    pub fn millis(&self, name: &str) -> Option<Duration> {
        let value = self.opt_int(name)?;
        u64::try_from(value).ok().map(Duration::from_millis)
    }

    /// For a size or count. `usize::MAX` if the value is null or negative, which means "no limit" in Kafka.
    pub fn size(&self, name: &str) -> usize {
        let value = self.opt_int(name);
        value
            .and_then(|value| usize::try_from(value).ok())
            .unwrap_or(usize::MAX)
    }

    /// `node.id` or its older name `broker.id`. -1 means that it is not set.
    pub fn node_id(&self) -> Option<i32> {
        let id = |name| i32::try_from(self.opt_int(name)?).ok().filter(|id| *id >= 0);
        id(NODE_ID).or_else(|| id("broker.id"))
    }

    /// Sets `node.id` if it is not configured. `place` describes where the id comes from.
    pub fn set_node_id(&mut self, id: i32, place: &str) {
        self.values.insert(NODE_ID.to_owned(), id.to_string());
        self.places.insert(NODE_ID.to_owned(), place.to_owned());
    }

    /// `log.dirs`, or `log.dir` if that is not set.
    pub fn log_dirs(&self) -> Vec<PathBuf> {
        let dirs = match self.list("log.dirs") {
            dirs if dirs.is_empty() => self.list("log.dir"),
            dirs => dirs,
        };
        dirs.into_iter().map(PathBuf::from).collect()
    }

    /// The configured keys that have no effect in this version, with the reasons.
    pub fn without_effect(&self) -> Vec<(&str, &'static str)> {
        let idle = |(name, value): (&'_ String, &String)| match judge(name, value) {
            Verdict::WithoutEffect(why) => Some(why),
            _ => None,
        };
        let values = self.values.iter();
        values
            .filter_map(|entry| Some((entry.0.as_str(), idle(entry)?)))
            .collect()
    }

    /// The messages about unknown keys.
    pub fn unknown(&self) -> impl Iterator<Item = &str> {
        self.unknown.values().map(String::as_str)
    }

    /// The values that were corrected, because they contradict other keys.
    pub fn corrected(&self) -> &[CorrectedValue] {
        &self.corrected
    }

    /// Returns one line per configured value: `name = value (from place)`. Secrets are hidden.
    pub fn summary(&self) -> Vec<String> {
        self.values
            .iter()
            .map(|(name, value)| {
                let shown = if is_secret(name) { "[hidden]" } else { value };
                let place = self.places.get(name).map_or("", String::as_str);
                format!("{name} = {shown} (from {place})")
            })
            .collect()
    }

    /// Logs the summary, and a warning for each key that is unknown, has no effect or was corrected. Called once at the
    /// start.
    pub fn log(&self) {
        for line in self.summary() {
            tracing::info!(target: "strom::config", "{line}");
        }
        for (key, why) in self.without_effect() {
            tracing::warn!(target: "strom::config", key, why, "this configuration key has no effect");
        }
        for value in self.corrected() {
            let CorrectedValue {
                key,
                configured,
                corrected,
                bound,
            } = value;
            tracing::warn!(target: "strom::config", key, configured, corrected, bound, "this value contradicts another key, so it was corrected");
        }
        for problem in self.unknown() {
            tracing::warn!(target: "strom::config", "{problem}: ignored");
        }
    }
}

/// Whether a value must not be shown, because it is a secret or the key is unknown, such as that of a plugin.
pub fn is_secret(name: &str) -> bool {
    registry()
        .get(Scope::Broker, name)
        .is_none_or(|key| key.is_sensitive())
}
