//! The identity of a service in its certificate.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::BrokerId;

const SCHEME: &str = "strom://";

/// A role of a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Role {
    Controller,
    Broker,
    Gateway,
}

impl Role {
    pub const ALL: [Role; 3] = [Role::Controller, Role::Broker, Role::Gateway];

    /// As in `process.roles`.
    pub const fn name(self) -> &'static str {
        match self {
            Role::Controller => "controller",
            Role::Broker => "broker",
            Role::Gateway => "gateway",
        }
    }
}

/// A role, with the id for brokers. Its text form is also a URI in the subject alternative names of a certificate:
/// `strom://controller`, `strom://broker/3` or `strom://gateway`. A process with several roles has several identities.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Identity {
    Controller,
    Broker(BrokerId),
    Gateway,
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0:?} is not strom://controller, strom://broker/ID or strom://gateway")]
pub struct UnknownIdentity(pub String);

impl Identity {
    pub fn role(self) -> Role {
        match self {
            Identity::Controller => Role::Controller,
            Identity::Broker(_) => Role::Broker,
            Identity::Gateway => Role::Gateway,
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Identity::Controller => write!(f, "{SCHEME}controller"),
            Identity::Broker(id) => write!(f, "{SCHEME}broker/{id}"),
            Identity::Gateway => write!(f, "{SCHEME}gateway"),
        }
    }
}

impl FromStr for Identity {
    type Err = UnknownIdentity;

    /// Accepts only the output of [`Display`](fmt::Display), so that each identity has one spelling.
    fn from_str(text: &str) -> Result<Self, UnknownIdentity> {
        let identity = match text.strip_prefix(SCHEME) {
            Some("controller") => Some(Identity::Controller),
            Some("gateway") => Some(Identity::Gateway),
            Some(path) => path
                .strip_prefix("broker/")
                .and_then(|id| id.parse().ok())
                .filter(|id| *id >= 0)
                .map(|id| Identity::Broker(BrokerId(id))),
            None => None,
        };
        identity
            .filter(|identity| identity.to_string() == text)
            .ok_or_else(|| UnknownIdentity(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_has_one_spelling() {
        for identity in [
            Identity::Controller,
            Identity::Gateway,
            Identity::Broker(BrokerId(0)),
            Identity::Broker(BrokerId(i32::MAX)),
        ] {
            assert_eq!(identity.to_string().parse(), Ok(identity));
        }
        for other in [
            "",
            "controller",
            "strom://",
            "strom://Controller",
            "strom://controller/",
            "strom://broker",
            "strom://broker/",
            "strom://broker/-1",
            "strom://broker/+1",
            "strom://broker/01",
            "strom://broker/2147483648",
            "strom://broker/1/2",
            "spiffe://broker/1",
        ] {
            assert_eq!(other.parse::<Identity>(), Err(UnknownIdentity(other.into())));
        }
    }
}
