//! Parses and prints `host:port`.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::machine_name::machine_name;

/// A host and a port. IPv6 addresses are stored without brackets.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct HostPort {
    pub host: String,
    pub port: u16,
}

impl HostPort {
    /// Replaces a missing host or a wildcard address with the name of this machine, because other machines cannot
    /// connect to a wildcard address.
    #[must_use]
    pub fn or_machine(&self) -> Self {
        let host = Some(self.host.clone()).filter(|host| !is_wildcard(host));
        HostPort {
            host: host.unwrap_or_else(machine_name),
            port: self.port,
        }
    }
}

impl FromStr for HostPort {
    type Err = AddressError;

    /// Parses `host:port`, `[ipv6]:port` or `:port`.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        parse_host_port(text).ok_or_else(|| AddressError(text.to_owned()))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0:?} is not of the form host:port")]
pub struct AddressError(String);

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

pub(crate) fn is_wildcard(host: &str) -> bool {
    ["", "0.0.0.0", "::"].contains(&host)
}

/// Parses `host:port`, `[ipv6]:port` or `:port`.
pub(crate) fn parse_host_port(text: &str) -> Option<HostPort> {
    let (host, port) = text.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    if host.chars().any(|letter| letter.is_whitespace() || letter == '/') {
        return None;
    }
    Some(HostPort {
        host: host.to_owned(),
        port: port.parse().ok()?,
    })
}
