//! The entities and keys of quotas.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use thiserror::Error;

pub(super) const USER: &str = "user";
pub(super) const CLIENT_ID: &str = "client-id";
pub(super) const IP: &str = "ip";

/// A specific name, or the default for all names without their own quota.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum QuotaName {
    Default,
    Named(Arc<str>),
}

/// A user, a client id, both together, or an IP address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct QuotaEntity {
    pub(super) user: Option<QuotaName>,
    pub(super) client_id: Option<QuotaName>,
    pub(super) ip: Option<QuotaName>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum QuotaKey {
    /// Bytes per second.
    ProducerByteRate,
    /// Bytes per second.
    ConsumerByteRate,
    /// Percentage of one thread's time.
    RequestPercentage,
    /// Created and deleted partitions per second.
    ControllerMutationRate,
    /// New connections per second from an IP address.
    ConnectionCreationRate,
}

/// The error code is INVALID_REQUEST.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum InvalidQuota {
    #[error("Invalid empty client quota entity")]
    NoEntity,
    #[error("Unhandled client quota entity type: {0}")]
    EntityType(String),
    #[error("client quota entity type {0} is given twice")]
    Duplicate(&'static str),
    #[error("Empty {0} not supported")]
    EmptyName(&'static str),
    #[error("a quota for an IP address cannot have a user or client id")]
    IpWithOthers,
    #[error("match type {0} is unknown or does not fit its match")]
    MatchType(i8),
    #[error("{0} is not a valid IP address")]
    Ip(String),
    #[error("Invalid configuration key {0}")]
    Key(String),
    #[error("Configuration {0} must not be {1}")]
    Value(QuotaKey, String),
}

impl QuotaName {
    pub(super) fn from_protocol(name: Option<&str>) -> Self {
        name.map_or(QuotaName::Default, |name| QuotaName::Named(name.into()))
    }

    /// The name in Kafka's messages. `None` means the default.
    pub fn as_deref(&self) -> Option<&str> {
        match self {
            QuotaName::Default => None,
            QuotaName::Named(name) => Some(name),
        }
    }
}

impl QuotaEntity {
    /// Creates an entity from types and names, such as `("user", Some("alice"))`. `None` means the default.
    pub fn from_parts<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, InvalidQuota> {
        let mut entity = QuotaEntity {
            user: None,
            client_id: None,
            ip: None,
        };
        for (entity_type, name) in parts {
            let (entity_type, part) = match entity_type {
                USER => (USER, &mut entity.user),
                CLIENT_ID => (CLIENT_ID, &mut entity.client_id),
                IP => (IP, &mut entity.ip),
                other => return Err(InvalidQuota::EntityType(other.to_owned())),
            };
            if name == Some("") {
                return Err(InvalidQuota::EmptyName(entity_type));
            }
            if part.replace(QuotaName::from_protocol(name)).is_some() {
                return Err(InvalidQuota::Duplicate(entity_type));
            }
        }
        match (&entity.ip, entity.user.is_some() || entity.client_id.is_some()) {
            (None, false) => Err(InvalidQuota::NoEntity),
            (Some(_), true) => Err(InvalidQuota::IpWithOthers),
            (Some(QuotaName::Named(ip)), false) => {
                let address: IpAddr = ip.parse().map_err(|_| InvalidQuota::Ip(ip.to_string()))?;
                Ok(QuotaEntity::of_ip(address))
            }
            _ => Ok(entity),
        }
    }

    pub(super) fn of_client(user: Option<QuotaName>, client_id: Option<QuotaName>) -> Self {
        QuotaEntity {
            user,
            client_id,
            ip: None,
        }
    }

    /// Uses the canonical text of the address.
    pub(super) fn of_ip(address: IpAddr) -> Self {
        QuotaEntity {
            user: None,
            client_id: None,
            ip: Some(QuotaName::Named(address.to_canonical().to_string().into())),
        }
    }

    /// The inverse of `from_parts`.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let parts = [(USER, &self.user), (CLIENT_ID, &self.client_id), (IP, &self.ip)];
        parts
            .into_iter()
            .filter_map(|(entity_type, name)| Some((entity_type, name.as_ref()?.as_deref())))
    }

    /// Checks whether this quota can be set for this entity.
    pub fn validate(&self, key: QuotaKey, value: f64) -> Result<(), InvalidQuota> {
        if (key == QuotaKey::ConnectionCreationRate) != self.ip.is_some() {
            return Err(InvalidQuota::Key(key.to_string()));
        }
        if !value.is_finite() || value < 0.0 || (key.is_whole() && value.fract() != 0.0) {
            return Err(InvalidQuota::Value(key, value.to_string()));
        }
        Ok(())
    }
}

impl QuotaKey {
    pub const VALUES: &'static [Self] = &[
        QuotaKey::ProducerByteRate,
        QuotaKey::ConsumerByteRate,
        QuotaKey::RequestPercentage,
        QuotaKey::ControllerMutationRate,
        QuotaKey::ConnectionCreationRate,
    ];

    pub fn name(self) -> &'static str {
        match self {
            QuotaKey::ProducerByteRate => "producer_byte_rate",
            QuotaKey::ConsumerByteRate => "consumer_byte_rate",
            QuotaKey::RequestPercentage => "request_percentage",
            QuotaKey::ControllerMutationRate => "controller_mutation_rate",
            QuotaKey::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Result<Self, InvalidQuota> {
        let key = Self::VALUES.iter().copied().find(|key| key.name() == name);
        key.ok_or_else(|| InvalidQuota::Key(name.to_owned()))
    }

    fn is_whole(self) -> bool {
        !matches!(
            self,
            QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate
        )
    }
}

impl fmt::Display for QuotaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
