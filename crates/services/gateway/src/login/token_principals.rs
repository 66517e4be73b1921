//! Gives tokens their principals. People can often choose their name at the identity provider, so a token must not get
//! the rights of another user with the same name.

use std::collections::BTreeSet;

use strom_metadata::Image;
use strom_security::Principal;
use strom_security::authorizer::parse_super_users;
use strom_security::scram::ScramMechanism;

use super::jaas_users;
use crate::listener_settings::ListenerSettings;

pub(super) const RESERVED_USERS: &str = "strom.oauthbearer.reserved.users";

pub(super) struct TokenPrincipals {
    prefix: String,
    reserved: BTreeSet<Principal>,
    /// The SCRAM users in the cluster's metadata that are reserved too. `None` stands for all of them.
    reserved_scram_users: Option<BTreeSet<Principal>>,
}

impl TokenPrincipals {
    /// `settings` = the settings of the mechanism.
    pub(super) fn from_settings(settings: &ListenerSettings<'_>) -> Self {
        let (reserved, reserved_scram_users) = match settings.text(RESERVED_USERS).as_deref() {
            Some("none") => (BTreeSet::new(), Some(BTreeSet::new())),
            Some("password_users") => (configured_users(settings), None),
            _ => {
                let super_users = super_users(settings);
                (&configured_users(settings) & &super_users, Some(super_users))
            }
        };
        TokenPrincipals {
            prefix: settings
                .text("strom.oauthbearer.principal.prefix")
                .unwrap_or_default(),
            reserved,
            reserved_scram_users,
        }
    }

    /// The principal for the name in a token. `None` if it is reserved.
    pub(super) fn of(&self, name: &str, image: &Image) -> Option<Principal> {
        let principal = Principal::user(&format!("{}{name}", self.prefix));
        let has_password =
            |mechanism: &ScramMechanism| image.scram_credential(*mechanism, principal.name()).is_some();
        let scram_users = self.reserved_scram_users.as_ref();
        let is_reserved = self.reserved.contains(&principal)
            || scram_users.is_none_or(|users| users.contains(&principal))
                && ScramMechanism::VALUES.iter().any(has_password);
        (!is_reserved).then_some(principal)
    }
}

/// The anonymous user, and the JAAS users of all listeners, because principals are the same on all of them.
fn configured_users(own: &ListenerSettings<'_>) -> BTreeSet<Principal> {
    let addresses = own.setting_of_process("listeners").unwrap_or_default();
    let listeners = addresses
        .split(',')
        .filter_map(|address| address.trim().split_once("://"));
    let listeners: BTreeSet<&str> = listeners.map(|(name, _)| name).chain([own.listener()]).collect();
    let mut users = BTreeSet::from([Principal::anonymous()]);
    for listener in listeners {
        let settings = own.of_listener(listener);
        for mechanism in settings.list("sasl.enabled.mechanisms") {
            if mechanism == "PLAIN" || ScramMechanism::from_name(&mechanism).is_some() {
                // The listener itself reports an invalid configuration.
                let found =
                    jaas_users::read(&settings.of_mechanism(&mechanism), &mechanism).unwrap_or_default();
                users.extend(found.keys().map(|name| Principal::user(name)));
            }
        }
    }
    users
}

/// Without an authorizer, there are no super users. The authorizer reports invalid names.
fn super_users(settings: &ListenerSettings<'_>) -> BTreeSet<Principal> {
    let authorizer = settings.text_of_process("authorizer.class.name");
    let names = authorizer.and(settings.text_of_process("super.users"));
    parse_super_users(&names.unwrap_or_default()).unwrap_or_default()
}
