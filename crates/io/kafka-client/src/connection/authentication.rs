//! SASL authentication with PLAIN, SCRAM or OAUTHBEARER, which comes before any other request.

use std::time::Duration;

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};
use strom_security::oauth_bearer::{ACKNOWLEDGEMENT, login_message};
use strom_security::scram::{ClientExchange, ScramError, ScramMechanism};
use strom_types::ErrorCode;
use tokio::time::Instant;
use uuid::Uuid;

use super::Connection;
use super::sasl_credentials::{Password, PasswordMechanism, SaslCredentials};
use crate::{Deadline, KafkaError};

fn subject(credentials: &SaslCredentials) -> String {
    match credentials {
        SaslCredentials::Password(login) => format!("logging in as {}", login.username),
        SaslCredentials::Token(_) => "logging in with a token".to_owned(),
    }
}

fn mechanism(credentials: &SaslCredentials) -> &'static str {
    match credentials {
        SaslCredentials::Token(_) => "OAUTHBEARER",
        SaslCredentials::Password(login) => match login.mechanism {
            PasswordMechanism::Plain => "PLAIN",
            PasswordMechanism::Scram(mechanism) => mechanism.name(),
        },
    }
}

/// When to use a new connection instead of one whose login was valid for this time. Java's clients authenticate again
/// at the same age.
fn renewal(lifetime_ms: i64) -> Option<Instant> {
    let lifetime = u64::try_from(lifetime_ms).ok().filter(|lifetime| *lifetime > 0)?;
    Instant::now().checked_add(Duration::from_millis(lifetime / 10 * 9))
}

impl Connection {
    pub(super) async fn authenticate(
        &mut self,
        credentials: &SaslCredentials,
        deadline: Deadline,
    ) -> Result<(), KafkaError> {
        let name = mechanism(credentials);
        let handshake = |_| SaslHandshakeRequest {
            mechanism: ByteStr::from_static(name),
        };
        let offered = self.call(deadline, handshake).await?;
        let all: Vec<&str> = offered.mechanisms.iter().map(ByteStr::as_str).collect();
        let message = format!("the server does not accept {name}, only {}", all.join(", "));
        let subject = subject(credentials);
        KafkaError::check(&subject, offered.error_code, Some(&message))?;
        let login = SaslLogin {
            connection: self,
            subject,
            deadline,
        };
        let lifetime_ms = match credentials {
            SaslCredentials::Password(password) => login.with_password(password).await?,
            SaslCredentials::Token(token) => login.with_token(&token.current()).await?,
        };
        self.renewal = renewal(lifetime_ms);
        Ok(())
    }
}

/// A login after the handshake. Its methods return how long it is valid, in milliseconds, or 0 if it does not expire.
struct SaslLogin<'a> {
    connection: &'a Connection,
    subject: String,
    deadline: Deadline,
}

impl SaslLogin<'_> {
    async fn with_password(&self, login: &Password) -> Result<i64, KafkaError> {
        let (username, password) = (&login.username, &login.password);
        match login.mechanism {
            PasswordMechanism::Plain => {
                let message = format!("\0{username}\0{password}");
                let response = self.exchange(message.into_bytes()).await?;
                Ok(response.session_lifetime_ms)
            }
            PasswordMechanism::Scram(mechanism) => self.with_scram(mechanism, username, password).await,
        }
    }

    async fn with_scram(
        &self,
        mechanism: ScramMechanism,
        username: &str,
        password: &str,
    ) -> Result<i64, KafkaError> {
        let failed = |error: ScramError| self.refusal(error.to_string());
        let nonce = Uuid::new_v4().simple().to_string();
        let (exchange, first) = ClientExchange::begin(mechanism, username, password, &nonce);
        let challenge = self.exchange(first).await?.auth_bytes;
        let (expected, proof) = exchange.prove(&challenge).map_err(failed)?;
        let response = self.exchange(proof).await?;
        expected.verify(&response.auth_bytes).map_err(failed)?;
        Ok(response.session_lifetime_ms)
    }

    async fn with_token(&self, token: &str) -> Result<i64, KafkaError> {
        let response = self.exchange(login_message(token)).await?;
        if response.auth_bytes.is_empty() {
            return Ok(response.session_lifetime_ms);
        }
        // The server has refused the token, and returns the error when the client has acknowledged this.
        self.exchange(ACKNOWLEDGEMENT.to_vec()).await?;
        Err(self.refusal(String::from_utf8_lossy(&response.auth_bytes).into_owned()))
    }

    fn refusal(&self, reason: String) -> KafkaError {
        KafkaError::Server {
            subject: self.subject.clone(),
            code: ErrorCode::SaslAuthenticationFailed,
            message: Some(reason),
        }
    }

    async fn exchange(&self, message: Vec<u8>) -> Result<SaslAuthenticateResponse, KafkaError> {
        let request = |_| SaslAuthenticateRequest {
            auth_bytes: message.into(),
        };
        let response = self.connection.call(self.deadline, request).await?;
        let message = response.error_message.as_deref();
        KafkaError::check(&self.subject, response.error_code, message)?;
        Ok(response)
    }
}
