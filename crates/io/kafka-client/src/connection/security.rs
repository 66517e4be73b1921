//! TLS and SASL settings from Kafka's client properties, the file of `--command-config`.

use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, ClientConfig};
use strom_certificates::Refusal;
use strom_security::jaas::{self, LoginModule};
use strom_security::scram::ScramMechanism;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::sasl_credentials::{BearerToken, Password, PasswordMechanism, SaslCredentials};
use crate::error::CertificateFault;
use crate::{Address, Deadline, KafkaError, Properties};

/// The two directions of a connection, in plain text or with TLS.
pub(super) type Reader = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type Writer = Box<dyn AsyncWrite + Send + Unpin>;
/// Both directions, and the server's certificate if TLS is used.
pub(super) type SecuredStream = (Reader, Writer, Option<CertificateDer<'static>>);

/// How connections are secured. The default is plain text without a login.
#[derive(Clone, Default)]
pub struct ClientSecurity {
    tls: Option<TlsConnector>,
    pub(crate) credentials: Option<SaslCredentials>,
}

impl fmt::Debug for ClientSecurity {
    /// Without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientSecurity")
            .field("tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}

impl ClientSecurity {
    /// Reads a properties file. Ignores keys that are not about security.
    pub fn read(path: &str) -> Result<Self, String> {
        Self::of(&Properties::read(path)?)
    }

    /// For requests that need no login, such as ApiVersions.
    #[must_use]
    pub fn without_login(&self) -> Self {
        ClientSecurity {
            tls: self.tls.clone(),
            credentials: None,
        }
    }

    /// The name and password.
    pub fn credentials(&self) -> Option<(&str, &str)> {
        match self.credentials.as_ref()? {
            SaslCredentials::Password(login) => Some((&login.username, &login.password)),
            SaslCredentials::Token(_) => None,
        }
    }

    /// The current token, if the client logs in with one.
    pub fn token(&self) -> Option<Arc<str>> {
        match self.credentials.as_ref()? {
            SaslCredentials::Password(_) => None,
            SaslCredentials::Token(token) => Some(token.current()),
        }
    }

    /// The truststore and the client certificate. `None` if connections are in plain text.
    pub fn tls_config(&self) -> Option<&ClientConfig> {
        self.tls.as_ref().map(|tls| tls.config().as_ref())
    }

    /// Ignores properties that are not about security.
    pub fn of(properties: &Properties) -> Result<Self, String> {
        let (tls, sasl) = protocol(properties)?;
        Ok(ClientSecurity {
            tls: tls.then(|| properties.tls()).transpose()?,
            credentials: sasl
                .then(|| password(properties).map(SaslCredentials::Password))
                .transpose()?,
        })
    }

    /// Does the TLS handshake if TLS is configured, and splits the stream.
    pub(super) async fn split(
        &self,
        stream: TcpStream,
        address: &Address,
        deadline: Deadline,
    ) -> Result<SecuredStream, KafkaError> {
        let Some(tls) = &self.tls else {
            let (read, write) = stream.into_split();
            return Ok((Box::new(read), Box::new(write), None));
        };
        let failed = |reason: String, fault| KafkaError::Tls {
            address: address.to_string(),
            reason,
            fault,
        };
        let name =
            ServerName::try_from(address.host.clone()).map_err(|error| failed(error.to_string(), None))?;
        let handshake = async {
            let connected = tls.connect(name, stream).await;
            connected.map_err(|error| {
                let reason =
                    Refusal::of_handshake(&error).map_or_else(|| error.to_string(), ToString::to_string);
                failed(reason, certificate_fault(&error))
            })
        };
        let what = || format!("TLS with {address}");
        let stream = deadline.run(what, handshake).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificate = chain.first().map(|own| own.clone().into_owned());
        let (read, write) = tokio::io::split(stream);
        Ok((Box::new(read), Box::new(write), certificate))
    }
}

fn certificate_fault(error: &io::Error) -> Option<CertificateFault> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let rustls::Error::InvalidCertificate(why) = error else {
        return None;
    };
    Some(match why {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => CertificateFault::Expired,
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            CertificateFault::NotYetValid
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            CertificateFault::OtherName
        }
        CertificateError::UnknownIssuer => CertificateFault::UnknownAuthority,
        _ => return None,
    })
}

/// How users log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UserLogin {
    Password(PasswordMechanism),
    Token,
}

/// How to connect to a cluster for users who log in later.
#[derive(Clone, Default)]
pub struct UserSecurity {
    tls: Option<TlsConnector>,
    login: Option<UserLogin>,
}

impl fmt::Debug for UserSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserSecurity")
            .field("tls", &self.tls.is_some())
            .field("login", &self.login)
            .finish()
    }
}

impl UserSecurity {
    /// The properties must not contain a user, since everybody could act as that user.
    pub fn of(properties: &Properties) -> Result<Self, String> {
        let (tls, sasl) = protocol(properties)?;
        if sasl && properties.get("sasl.jaas.config").is_some() {
            return Err(
                "sasl.jaas.config must not be set, because each user logs in with their own credentials"
                    .to_owned(),
            );
        }
        Ok(UserSecurity {
            tls: tls.then(|| properties.tls()).transpose()?,
            login: sasl.then(|| user_login(properties)).transpose()?,
        })
    }

    pub fn needs_login(&self) -> bool {
        self.login.is_some()
    }

    /// Whether users need a token of an identity provider, instead of a password.
    pub fn needs_token(&self) -> bool {
        self.login == Some(UserLogin::Token)
    }

    /// The settings for one user's connections. Ignores the name and password if the cluster needs none.
    pub fn for_user(&self, username: &str, password: &str) -> ClientSecurity {
        let credentials = match self.login {
            Some(UserLogin::Password(mechanism)) => Some(SaslCredentials::Password(Password {
                mechanism,
                username: username.to_owned(),
                password: password.to_owned(),
            })),
            _ => None,
        };
        ClientSecurity {
            tls: self.tls.clone(),
            credentials,
        }
    }

    /// The settings for the connections of the token's owner. Ignores the token if the cluster needs none.
    pub fn for_token(&self, token: &BearerToken) -> ClientSecurity {
        ClientSecurity {
            tls: self.tls.clone(),
            credentials: self.needs_token().then(|| SaslCredentials::Token(token.clone())),
        }
    }
}

/// Whether to use TLS, and whether to log in.
fn protocol(properties: &Properties) -> Result<(bool, bool), String> {
    let protocol = properties.get("security.protocol").unwrap_or("PLAINTEXT");
    match protocol.to_ascii_uppercase().as_str() {
        "PLAINTEXT" => Ok((false, false)),
        "SSL" => Ok((true, false)),
        "SASL_PLAINTEXT" => Ok((false, true)),
        "SASL_SSL" => Ok((true, true)),
        _ => Err(format!(
            "security.protocol={protocol}: expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
        )),
    }
}

fn user_login(properties: &Properties) -> Result<UserLogin, String> {
    match properties.get("sasl.mechanism") {
        Some("OAUTHBEARER") => Ok(UserLogin::Token),
        _ => password_mechanism(properties).map(UserLogin::Password),
    }
}

fn password_mechanism(properties: &Properties) -> Result<PasswordMechanism, String> {
    let name = properties.get("sasl.mechanism").unwrap_or("GSSAPI");
    match ScramMechanism::from_name(name) {
        Some(mechanism) => Ok(PasswordMechanism::Scram(mechanism)),
        None if name == "PLAIN" => Ok(PasswordMechanism::Plain),
        None => Err(format!(
            "sasl.mechanism={name}: strom supports PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512"
        )),
    }
}

fn password(properties: &Properties) -> Result<Password, String> {
    let mechanism = password_mechanism(properties)?;
    let text = properties
        .get("sasl.jaas.config")
        .ok_or("sasl.jaas.config is missing")?;
    let modules = jaas::parse(text).map_err(|error| format!("sasl.jaas.config: {error}"))?;
    let option = |name: &str| {
        let value = |module: &LoginModule| module.options.get(name).cloned();
        modules
            .iter()
            .find_map(value)
            .ok_or_else(|| format!("sasl.jaas.config has no {name}"))
    };
    Ok(Password {
        mechanism,
        username: option("username")?,
        password: option("password")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_read_as_java_does() {
        let text = "# a comment\n! another one\nsecurity.protocol = SASL_PLAINTEXT\nsasl.mechanism:SCRAM-SHA-512\n\n\
                    sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\n   \
                    username=\"alice\" \\\r\n password=\"a=b\";\nacks=all\n";
        let security = ClientSecurity::of(&Properties::parse(text)).unwrap();
        assert_eq!(security.credentials(), Some(("alice", "a=b")));
        assert!(matches!(
            security.credentials,
            Some(SaslCredentials::Password(Password {
                mechanism: PasswordMechanism::Scram(ScramMechanism::Sha512),
                ..
            }))
        ));
        assert!(security.tls.is_none());
        assert!(!format!("{security:?}").contains("a=b"));
    }

    #[test]
    fn only_users_that_log_in_later_can_have_a_token() {
        let properties = Properties::parse("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n");
        let security = UserSecurity::of(&properties).unwrap();
        assert!(security.needs_login() && security.needs_token());
        let owner = security.for_token(&BearerToken::new("secret"));
        assert!(matches!(owner.credentials, Some(SaslCredentials::Token(_))));
        assert!(!format!("{:?}", owner.credentials).contains("secret"));
        let anonymous = UserSecurity::default().for_token(&BearerToken::new("secret"));
        assert!(anonymous.credentials.is_none());
        let error = ClientSecurity::of(&properties).unwrap_err();
        assert!(error.contains("strom supports PLAIN"), "{error}");
    }

    #[test]
    fn errors_name_the_wrong_property() {
        for (text, reason) in [
            ("security.protocol=TLS", "expected PLAINTEXT"),
            ("security.protocol=SASL_SSL", "GSSAPI"),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN",
                "sasl.jaas.config",
            ),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=P required username=\"a\";",
                "no password",
            ),
            (
                "security.protocol=SSL\nssl.truststore.location=/nowhere/ca.pem",
                "/nowhere/ca.pem",
            ),
        ] {
            let error = ClientSecurity::of(&Properties::parse(text)).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
