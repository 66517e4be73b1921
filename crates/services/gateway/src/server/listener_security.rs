//! The security of one listener: TLS, client certificates and SASL.

use std::future::Future;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures::future::join;
use strom_certificates::former_subject;
use strom_metadata::Image;
use strom_security::Principal;
use strom_security::authorizer::{Client, FormerName};
use strom_security::principal_rules::{InvalidRule, PrincipalRules};
use strom_settings::{SecurityProtocol, Settings};
use strom_tasks::Shutdown;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::warn;

use crate::handshake_permits::HandshakePermits;
use crate::listener_settings::ListenerSettings;
use crate::login::{Login, Sasl, SaslError};
use crate::net::{ClientStream, CloseReason};
use crate::tls::{ListenerTls, TlsError, TlsPeer};
use crate::unsafe_settings::UnsafeSetting;

const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Error)]
pub enum ListenerSecurityError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Sasl(#[from] SaslError),
    #[error("ssl.principal.mapping.rules: {0}")]
    Rules(#[from] InvalidRule),
}

/// Checks the security settings of a listener. Reads the files that they name, and does nothing else.
pub fn check_listener(
    settings: &Settings,
    name: &str,
    protocol: SecurityProtocol,
) -> Result<Vec<UnsafeSetting>, ListenerSecurityError> {
    let security = ListenerSecurity::from_settings(settings, name, protocol)?;
    Ok(security.unsafe_settings(&Image::empty()))
}

pub(crate) struct ListenerSecurity {
    protocol: SecurityProtocol,
    tls: Option<Arc<ListenerTls>>,
    /// Maps the subjects of certificates to user names.
    rules: PrincipalRules,
    /// A warning has been logged about a client that Strom 0.2 named differently.
    has_warned: AtomicBool,
    sasl: Option<Arc<Sasl>>,
}

/// A client that has connected. With SASL, it must still log in.
pub(crate) struct AdmittedClient {
    pub stream: ClientStream,
    pub login: Login,
    /// The host name in the TLS handshake (SNI).
    pub server_name: Option<String>,
}

impl ListenerSecurity {
    pub(crate) fn from_settings(
        settings: &Settings,
        listener: &str,
        protocol: SecurityProtocol,
    ) -> Result<Self, ListenerSecurityError> {
        Self::new(&ListenerSettings::new(settings, listener, protocol))
    }

    fn new(settings: &ListenerSettings<'_>) -> Result<Self, ListenerSecurityError> {
        let protocol = settings.protocol();
        let tls = protocol.has_tls().then(|| ListenerTls::from_settings(settings));
        let sasl = protocol.has_sasl().then(|| Sasl::from_settings(settings));
        let rules = settings.text("ssl.principal.mapping.rules").unwrap_or_default();
        Ok(ListenerSecurity {
            protocol,
            tls: tls.transpose()?.map(Arc::new),
            rules: PrincipalRules::parse(&rules)?,
            has_warned: AtomicBool::new(false),
            sasl: sasl.transpose()?.map(Arc::new),
        })
    }

    /// `None` for a listener without TLS.
    pub(crate) fn tls(&self) -> Option<&Arc<ListenerTls>> {
        self.tls.as_ref()
    }

    /// A plaintext listener without authentication.
    #[cfg(test)]
    pub(crate) fn open() -> Self {
        ListenerSecurity {
            protocol: SecurityProtocol::Plaintext,
            tls: None,
            rules: PrincipalRules::default(),
            has_warned: AtomicBool::new(false),
            sasl: None,
        }
    }

    pub(crate) fn protocol(&self) -> SecurityProtocol {
        self.protocol
    }

    pub(crate) fn unsafe_settings(&self, image: &Image) -> Vec<UnsafeSetting> {
        match (&self.sasl, &self.tls) {
            // With SASL, certificates do not name clients.
            (Some(sasl), _) => sasl.unsafe_settings(image),
            (None, Some(tls)) => Vec::from_iter(tls.signing_clients()),
            (None, None) => Vec::new(),
        }
    }

    pub(crate) fn jaas_users(&self) -> impl Iterator<Item = &String> {
        self.sasl.iter().flat_map(|sasl| sasl.jaas_users())
    }

    /// Fetches the keys for checking logins.
    pub(crate) async fn prepare(&self) -> Result<(), SaslError> {
        match &self.sasl {
            Some(sasl) => sasl.prepare().await,
            None => Ok(()),
        }
    }

    /// Reloads certificates and keys until shutdown.
    pub(crate) fn watch(&self, shutdown: &Shutdown) -> impl Future<Output = ()> + use<> {
        let tls = self.tls.clone().map(|tls| tls.watch(shutdown.clone()));
        let sasl = self.sasl.clone().map(|sasl| sasl.watch(shutdown.clone()));
        async move {
            let tls = async {
                if let Some(tls) = tls {
                    tls.await;
                }
            };
            let sasl = async {
                if let Some(sasl) = sasl {
                    sasl.await;
                }
            };
            join(tls, sasl).await;
        }
    }

    pub(crate) async fn admit(
        &self,
        socket: TcpStream,
        host: IpAddr,
        permits: &HandshakePermits,
    ) -> Result<AdmittedClient, CloseReason> {
        let (stream, tls_peer) = match &self.tls {
            None => (ClientStream::Plain(socket), TlsPeer::default()),
            Some(tls) => {
                let accepted = timeout(HANDSHAKE_MAX, tls.accept(socket, permits)).await;
                let accepted = accepted.map_err(|_| CloseReason::HandshakeTimeout)?;
                let (stream, tls_peer) = accepted.map_err(|error| match error.kind() {
                    // A port check, for example by a load balancer.
                    ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => CloseReason::Io(error),
                    _ => CloseReason::Handshake(error),
                })?;
                (ClientStream::Tls(Box::new(stream)), tls_peer)
            }
        };
        let login = match (&self.sasl, &tls_peer.subject) {
            (Some(sasl), _) => Login::with_sasl(sasl.clone(), host),
            (None, None) => Login::without_sasl(Client::new(Principal::anonymous(), host)),
            (None, Some(subject)) => {
                let client = self.client(subject, host);
                Login::without_sasl(client.ok_or_else(|| CloseReason::UnknownSubject(subject.clone()))?)
            }
        };
        Ok(AdmittedClient {
            stream,
            login,
            server_name: tls_peer.server_name,
        })
    }

    /// The client with this certificate subject, or `None` if no rule matches.
    fn client(&self, subject: &str, host: IpAddr) -> Option<Client> {
        let name = self.rules.name(subject)?;
        let earlier = former_subject(subject);
        let former = self.rules.former_name(&earlier).filter(|former| *former != name);
        let former = former.map(|former| FormerName {
            is_same: self.rules.name(&earlier).as_ref() == Some(&former),
            principal: Principal::user(&former),
        });
        if let Some(former) = former.as_ref().filter(|former| !former.is_same)
            && !self.has_warned.swap(true, Relaxed)
        {
            warn!(
                name,
                former = former.principal.name(),
                "ssl.principal.mapping.rules now names a client as Kafka does, and Strom 0.2 named it differently: \
                 to keep the former name, start the pattern with ^ and end it with $"
            );
        }
        Some(Client {
            former,
            ..Client::new(Principal::user(&name), host)
        })
    }
}

#[cfg(test)]
mod tests;
