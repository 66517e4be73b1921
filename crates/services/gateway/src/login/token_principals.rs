//! Gives tokens their principals. People can often choose their name at the identity provider, so a token must not get
//! the rights of another user with the same name.

use std::collections::BTreeSet;

use itertools::Itertools;
use strom_metadata::Image;
use strom_proto::v1::node_problem::Kind;
use strom_security::Principal;
use strom_security::authorizer::parse_super_users;
use strom_security::scram::ScramMechanism;

use super::jaas_users;
use super::token_keys::URL as KEYS_URL;
use crate::listener_settings::ListenerSettings;
use crate::unsafe_settings::{UnsafeSetting, examples};

pub(super) const RESERVED_USERS: &str = "strom.oauthbearer.reserved.users";

pub(super) struct TokenPrincipals {
    prefix: String,
    reserved: BTreeSet<Principal>,
    /// The SCRAM users in the cluster's metadata that are reserved too. `None` stands for all of them.
    reserved_scram_users: Option<BTreeSet<Principal>>,
    /// `None` if the operator has chosen the reserved users, or if all users have the same rights.
    unreserved_check: Option<UnreservedCheck>,
}

/// What is needed to report the users with a password that a token can log in as.
struct UnreservedCheck {
    listener: String,
    key: String,
    jaas_users: BTreeSet<Principal>,
}

impl TokenPrincipals {
    /// `settings` = the settings of the mechanism.
    pub(super) fn from_settings(settings: &ListenerSettings<'_>) -> Self {
        let users = configured_users(settings);
        let is_chosen = settings
            .setting_of_process(&settings.name(RESERVED_USERS))
            .is_some();
        let unreserved_check = (has_authorizer(settings) && !is_chosen).then(|| UnreservedCheck {
            listener: settings.listener().to_owned(),
            key: settings.name(KEYS_URL),
            jaas_users: &users - &BTreeSet::from([Principal::anonymous()]),
        });
        let (reserved, reserved_scram_users) = match settings.text(RESERVED_USERS).as_deref() {
            Some("none") => (BTreeSet::new(), Some(BTreeSet::new())),
            Some("password_users") => (users, None),
            _ => {
                let super_users = super_users(settings);
                (&users & &super_users, Some(super_users))
            }
        };
        TokenPrincipals {
            prefix: settings
                .text("strom.oauthbearer.principal.prefix")
                .unwrap_or_default(),
            reserved,
            reserved_scram_users,
            unreserved_check,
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

    pub(super) fn unreserved_users(&self, image: &Image) -> Option<UnsafeSetting> {
        let check = self.unreserved_check.as_ref()?;
        let of_cluster = image.scram_users().map(|(name, _)| name.as_str());
        let users = check.jaas_users.iter().map(Principal::name).chain(of_cluster);
        let unreserved = users.filter(|user| {
            let name = user.strip_prefix(&self.prefix);
            name.is_some_and(|name| self.of(name, image).is_some())
        });
        Some(UnsafeSetting {
            kind: Kind::UnreservedUsers,
            key: check.key.clone(),
            problem: format!(
                "on the listener {}, a token can get the rights of a user with a password, such as {}",
                check.listener,
                examples(unreserved.unique())?
            ),
            remedy: format!("set {RESERVED_USERS}=password_users"),
        })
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

fn has_authorizer(settings: &ListenerSettings<'_>) -> bool {
    settings.text_of_process("authorizer.class.name").is_some()
}

/// Without an authorizer, there are no super users. The authorizer reports invalid names.
fn super_users(settings: &ListenerSettings<'_>) -> BTreeSet<Principal> {
    let names = settings
        .text_of_process("super.users")
        .filter(|_| has_authorizer(settings));
    parse_super_users(&names.unwrap_or_default()).unwrap_or_default()
}
