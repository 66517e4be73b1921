//! The settings of one listener. `listener.name.<listener>.<mechanism>.<key>` overrides
//! `listener.name.<listener>.<key>`, which overrides `<key>`.

#[cfg(test)]
use std::{cell::RefCell, collections::BTreeSet, rc::Rc};

use strom_settings::{SecurityProtocol, Settings};

#[derive(Clone)]
pub(crate) struct ListenerSettings<'a> {
    settings: &'a Settings,
    listener: &'a str,
    protocol: SecurityProtocol,
    /// The prefixes of the listener's keys, the most specific one first.
    prefixes: Vec<String>,
    /// Every name that was read, set or not.
    #[cfg(test)]
    pub(crate) read: Rc<RefCell<BTreeSet<String>>>,
}

impl<'a> ListenerSettings<'a> {
    pub(crate) fn new(settings: &'a Settings, listener: &'a str, protocol: SecurityProtocol) -> Self {
        ListenerSettings {
            settings,
            listener,
            protocol,
            prefixes: vec![format!("listener.name.{}.", listener.to_ascii_lowercase())],
            #[cfg(test)]
            read: Rc::default(),
        }
    }

    /// Returns the listener's settings for one SASL mechanism.
    pub(crate) fn of_mechanism(&self, mechanism: &str) -> Self {
        let listener = self.prefixes.iter();
        let own = listener.map(|prefix| format!("{prefix}{}.", mechanism.to_ascii_lowercase()));
        ListenerSettings {
            prefixes: own.chain(self.prefixes.iter().cloned()).collect(),
            ..self.clone()
        }
    }

    /// Returns the settings of another listener. The protocol stays that of this one.
    pub(crate) fn of_listener<'b>(&'b self, listener: &'b str) -> ListenerSettings<'b> {
        ListenerSettings::new(self.settings, listener, self.protocol)
    }

    pub(crate) fn listener(&self) -> &str {
        self.listener
    }

    pub(crate) fn protocol(&self) -> SecurityProtocol {
        self.protocol
    }

    /// Returns `None` for an empty value too, as Kafka does.
    pub(crate) fn text(&self, key: &str) -> Option<String> {
        self.text_of_process(&self.name(key))
    }

    /// Like [`Self::text`], for a key that has the same value for all listeners.
    pub(crate) fn text_of_process(&self, key: &str) -> Option<String> {
        self.settings.text(key).filter(|text| !text.trim().is_empty())
    }

    /// Returns the value for the process, which may be empty.
    pub(crate) fn setting_of_process(&self, key: &str) -> Option<String> {
        self.settings.setting(key).map(|setting| setting.value)
    }

    pub(crate) fn list(&self, key: &str) -> Vec<String> {
        self.settings.list(&self.name(key))
    }

    pub(crate) fn bool(&self, key: &str) -> bool {
        self.settings.bool(&self.name(key))
    }

    pub(crate) fn int(&self, key: &str) -> i64 {
        self.settings.int(&self.name(key))
    }

    /// Returns only a value with the most specific prefix.
    pub(crate) fn own_text(&self, key: &str) -> Option<String> {
        let name = self.names(key).next()?;
        self.settings
            .setting(&name)
            .map(|setting| setting.value.trim().to_owned())
    }

    /// Whether a value with the most specific prefix is set.
    pub(crate) fn has_own(&self, key: &str) -> bool {
        self.own_text(key).is_some_and(|text| !text.is_empty())
    }

    /// Returns the most specific name that is set, or the key itself.
    pub(crate) fn name(&self, key: &str) -> String {
        let mut names = self.names(key);
        names
            .find(|name| self.settings.setting(name).is_some())
            .unwrap_or_else(|| key.to_owned())
    }

    fn names(&self, key: &str) -> impl Iterator<Item = String> {
        self.prefixes.iter().map(move |prefix| {
            let name = format!("{prefix}{key}");
            #[cfg(test)]
            self.read.borrow_mut().insert(name.clone());
            name
        })
    }
}

/// Returns keys for listeners that do not exist. If a listener's name is misspelled or in capitals, the listener keeps
/// its defaults, which may be open to everyone. As in Kafka, keys have names in lower case.
pub(crate) fn keys_of_unknown_listeners<'a>(settings: &'a Settings, listeners: &[&str]) -> Vec<&'a str> {
    let is_of_nobody = |key: &&str| {
        let named = key
            .strip_prefix("listener.name.")
            .and_then(|rest| rest.split_once('.'));
        named.is_some_and(|(name, _)| !listeners.iter().any(|own| own.to_ascii_lowercase() == name))
    };
    let keys = settings.static_layer().keys().map(String::as_str);
    keys.filter(is_of_nobody).collect()
}

#[cfg(test)]
mod tests {
    use strom_settings::{Sources, load};

    use super::*;

    #[test]
    fn a_listeners_own_key_overrides_the_common_one() {
        let flags = [
            ("ssl.client.auth", "requested"),
            ("listener.name.inside.ssl.client.auth", "required "),
        ];
        let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let settings = load(&Sources {
            flags: flags.into(),
            ..Sources::default()
        })
        .unwrap();
        let of = |listener| ListenerSettings::new(&settings, listener, SecurityProtocol::Ssl);
        let key = "ssl.client.auth";
        assert_eq!(of("INSIDE").text(key).as_deref(), Some("required"));
        assert_eq!(of("OUTSIDE").text(key).as_deref(), Some("requested"));
        assert_eq!(of("INSIDE").own_text(key).as_deref(), Some("required"));
        assert_eq!(of("OUTSIDE").own_text(key), None);
        assert!(keys_of_unknown_listeners(&settings, &["OUTSIDE", "INSIDE"]).is_empty());
        assert_eq!(
            keys_of_unknown_listeners(&settings, &["OUTSIDE"]),
            ["listener.name.inside.ssl.client.auth"]
        );
    }
}
