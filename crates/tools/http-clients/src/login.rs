//! The credentials that are sent to a service: its own, or those of the user's Kafka connections.

use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderValue, StatusCode};
use strom_kafka_client::ClientSecurity;
use strom_kafka_client::admin::schema_registry::RegistryListener;
use strom_types::root_cause;

use crate::error::{ErrorBody, RestError};

#[derive(Clone)]
pub(crate) enum Login {
    /// The `Authorization` header from the settings of the service.
    Configured(Option<HeaderValue>),
    /// For the cluster's built-in registry.
    KafkaUser(ClientSecurity, RegistryListener),
}

impl Login {
    /// The `Authorization` header for the next request. A token may have been renewed since the last one.
    pub(crate) fn header(&self) -> Result<Option<HeaderValue>, RestError> {
        match self {
            Login::Configured(header) => Ok(header.clone()),
            Login::KafkaUser(_, listener) if !listener.has_sasl => Ok(None),
            Login::KafkaUser(security, listener) => match kafka_user_header(security, listener) {
                Ok(header) => Ok(Some(header)),
                Err(reason) => Err(RestError::KafkaLoginFailed(reason.to_owned())),
            },
        }
    }

    /// Whether the built-in registry has ended the TLS handshake. With TLS 1.3, clients only notice this after they have
    /// sent their request.
    pub(crate) fn tls_refusal(&self, error: &reqwest::Error) -> Option<RestError> {
        let cause = root_cause(error).to_string();
        let is_refusal = matches!(self, Login::KafkaUser(..)) && cause.contains("received fatal alert");
        is_refusal.then(|| {
            RestError::KafkaLoginFailed(format!(
                "it may need a client certificate that it trusts ({cause})"
            ))
        })
    }

    /// The error for a response that is not a success.
    pub(crate) fn refusal(&self, status: StatusCode, body: ErrorBody) -> RestError {
        match (self, status) {
            (Login::KafkaUser(..), StatusCode::UNAUTHORIZED) => RestError::KafkaLoginFailed(body.message),
            (Login::KafkaUser(..), StatusCode::FORBIDDEN) => RestError::AclMissing(body.message),
            _ => RestError::Refused(status, body),
        }
    }
}

fn kafka_user_header(
    security: &ClientSecurity,
    listener: &RegistryListener,
) -> Result<HeaderValue, &'static str> {
    let header = match (security.credentials(), security.token()) {
        (None, None) => {
            return Err("it needs a password or a token, and the connection to Kafka has neither");
        }
        _ if security.tls_config().is_some() && !listener.has_tls => {
            return Err("its listener has no TLS, so the password or token was not sent");
        }
        (Some((user, _)), _) if user.contains(':') => {
            return Err("HTTP Basic authentication does not allow a colon in a user name");
        }
        (Some((user, password)), _) => basic(&format!("{user}:{password}")),
        (None, Some(token)) => bearer(&token),
    };
    header.ok_or("the token contains invalid characters")
}

/// `user` is NAME:PASSWORD.
pub(crate) fn basic(user: &str) -> Option<HeaderValue> {
    sensitive(format!("Basic {}", BASE64_STANDARD.encode(user)))
}

/// `None` if the token contains invalid characters.
pub(crate) fn bearer(token: &str) -> Option<HeaderValue> {
    sensitive(format!("Bearer {token}"))
}

fn sensitive(text: String) -> Option<HeaderValue> {
    let mut value = HeaderValue::try_from(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}
