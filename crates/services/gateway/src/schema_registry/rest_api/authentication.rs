//! Finds out who sends a request: from the `Authorization` header if the listener has SASL, and from TLS otherwise.

use std::sync::Arc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use strom_locks::Mutex;
use strom_schema_registry::RegistryError;
use strom_security::authorizer::Client;
use strom_types::WallMs;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Gateway;
use crate::login::Sasl;
use crate::net::ConnectionInfo;

/// Checking a password takes milliseconds, so a connection keeps the result for this long.
const LOGIN_LIFETIME: Duration = Duration::from_secs(60);

/// The logins of one connection. Behind a proxy, each request can come from another user.
pub(super) struct Authentication {
    gateway: Arc<dyn Gateway>,
    connection: Arc<ConnectionInfo>,
    last: Mutex<Option<HeaderLogin>>,
    /// Counts the connection as unauthenticated until it is dropped.
    unauthenticated: Mutex<Option<Box<dyn Send>>>,
}

struct HeaderLogin {
    header: HeaderValue,
    client: Client,
    expires: WallMs,
}

impl Authentication {
    pub(super) fn new(
        gateway: Arc<dyn Gateway>,
        connection: ConnectionInfo,
        unauthenticated: Box<dyn Send>,
    ) -> Self {
        Authentication {
            unauthenticated: Mutex::new(connection.login.sasl().map(|_| unauthenticated)),
            last: Mutex::default(),
            gateway,
            connection: Arc::new(connection),
        }
    }

    pub(super) async fn client(&self, headers: &HeaderMap) -> Result<Client, RegistryError> {
        let Some(sasl) = self.connection.login.sasl() else {
            return Ok(self.connection.login.client().clone());
        };
        let header = headers.get(AUTHORIZATION).ok_or_else(|| {
            RegistryError::Unauthenticated(
                "Send the name and password of a Kafka user, or a bearer token".to_owned(),
            )
        })?;
        let now = self.gateway.clock().wall();
        if let Some(last) = self
            .last
            .lock()
            .as_ref()
            .filter(|last| last.header == header && now < last.expires)
        {
            return Ok(last.client.clone());
        }
        let login = self.log_in(sasl, header, now).await?;
        let client = login.client.clone();
        *self.last.lock() = Some(login);
        *self.unauthenticated.lock() = None;
        Ok(client)
    }

    async fn log_in(
        &self,
        sasl: &Arc<Sasl>,
        header: &HeaderValue,
        now: WallMs,
    ) -> Result<HeaderLogin, RegistryError> {
        let permit = self.gateway.handshake_permits().acquire().await;
        let (checker, image) = (sasl.clone(), self.gateway.metadata().image());
        let credentials = header.to_str().unwrap_or_default().to_owned();
        let (gateway, connection) = (self.gateway.clone(), self.connection.clone());
        // The thread goes on if the client disconnects.
        let checked = spawn_blocking(move || {
            let _permit = permit;
            checker
                .check_authorization(&credentials, &image, now)
                .inspect_err(|failure| gateway.login_failed(&connection, failure))
        });
        match checked
            .await
            .map_err(|error| RegistryError::Unavailable(error.to_string()))?
        {
            Ok((principal, credential_expires)) => {
                let longest = WallMs(
                    now.0
                        .saturating_add(i64::try_from(LOGIN_LIFETIME.as_millis()).unwrap_or(0)),
                );
                Ok(HeaderLogin {
                    header: header.clone(),
                    client: Client::new(principal, self.connection.peer.ip()),
                    expires: credential_expires.map_or(longest, |expires| expires.min(longest)),
                })
            }
            Err(failure) => {
                sleep(sasl.failure_delay()).await;
                Err(RegistryError::Unauthenticated(failure.client_message))
            }
        }
    }
}
