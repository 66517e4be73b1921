//! Settings with values for all listeners (`VALUE`) or for one listener (`LISTENER:VALUE`).

use std::str::FromStr;

use strom_settings::Settings;

#[derive(Debug)]
pub struct PerListener<T>(Vec<(Option<String>, T)>);

impl<T: FromStr> PerListener<T> {
    /// The error is the invalid entry.
    pub(super) fn from_settings(settings: &Settings, key: &str) -> Result<Self, String> {
        let parse = |entry: String| -> Result<_, String> {
            let (listener, value) = match entry.split_once(':') {
                Some((listener, value)) => (Some(listener.to_ascii_uppercase()), value),
                None => (None, entry.as_str()),
            };
            let value = value.parse().map_err(|_| entry.clone())?;
            Ok((listener, value))
        };
        let entries = settings.list(key).into_iter();
        Ok(PerListener(entries.map(parse).collect::<Result<_, _>>()?))
    }

    pub(crate) fn of(&self, listener: &str) -> Option<&T> {
        let matches = |name: &Option<String>| name.as_deref().is_none_or(|name| name == listener);
        self.0
            .iter()
            .find(|(name, _)| matches(name))
            .map(|(_, value)| value)
    }
}
