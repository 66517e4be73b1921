//! Configuration errors, with Kafka's messages where Kafka has the same error.

use thiserror::Error;

use crate::scope::Scope;

/// All of these are INVALID_CONFIG errors, except those for which [`ConfigError::is_invalid_request`] is true.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ConfigError {
    #[error("{}: {name}{}", unknown(*scope), hint(*suggestion))]
    Unknown {
        scope: Scope,
        name: String,
        suggestion: Option<&'static str>,
    },
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    Invalid {
        name: String,
        value: String,
        reason: String,
    },
    /// A rule about the whole list is violated.
    #[error("Configuration '{name}' {reason}")]
    List { name: String, reason: String },
    /// Two configs contradict each other.
    #[error("{0}")]
    Conflict(String),
    #[error("Cannot update these configs dynamically: [{0}]")]
    NotDynamic(String),
    #[error("Cannot update these configs at default cluster level, broker id must be specified: [{0}]")]
    PerBrokerOnly(String),
    #[error(
        "These security configs can be dynamically updated only per-listener using the listener prefix: [{0}]"
    )]
    PerListenerOnly(String),
    #[error("Can't {op} to key {name} because its type is not LIST.")]
    NotAList { op: &'static str, name: String },
    #[error("{0}")]
    ClientMetrics(String),
}

impl ConfigError {
    pub(crate) fn invalid(name: &str, value: &str, reason: impl Into<String>) -> Self {
        ConfigError::Invalid {
            name: name.to_owned(),
            value: value.to_owned(),
            reason: reason.into(),
        }
    }

    /// Whether the error code is INVALID_REQUEST (42) instead of INVALID_CONFIG (40).
    pub const fn is_invalid_request(&self) -> bool {
        matches!(
            self,
            ConfigError::NotDynamic(_)
                | ConfigError::PerBrokerOnly(_)
                | ConfigError::PerListenerOnly(_)
                | ConfigError::ClientMetrics(_)
                | ConfigError::Unknown {
                    scope: Scope::ClientMetrics,
                    ..
                }
        )
    }
}

fn unknown(scope: Scope) -> &'static str {
    match scope {
        Scope::Topic => "Unknown topic config name",
        Scope::Broker => "Unknown broker config name",
        Scope::Group => "Unknown group config name",
        Scope::ClientMetrics => "Unknown client metrics configuration",
        Scope::UserClientQuota | Scope::IpQuota => "Unknown quota name",
    }
}

fn hint(suggestion: Option<&'static str>) -> String {
    suggestion.map_or_else(String::new, |name| format!("; did you mean {name}?"))
}
