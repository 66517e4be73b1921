//! Connects to one address like a client, and finds the reason if that fails.

use std::io::{self, ErrorKind};
use std::time::Duration;

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::{DescribeClusterRequest, DescribeClusterResponse};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::args::CLIENT_ID;
use crate::datetime::Timestamp;
use crate::kafka::{Address, ClientSecurity, Connection, Deadline, KafkaError, OtherProtocol};

/// The reply of a server.
#[derive(Debug)]
pub(super) struct DialReply {
    pub(super) cluster: DescribeClusterResponse,
    /// The broker at this address, if the server reports it.
    pub(super) broker: Option<i32>,
    /// When the certificate of the server expires; `None` without TLS.
    pub(super) certificate_ends: Option<Timestamp>,
}

/// Why a client cannot use an address.
#[derive(Debug, Error)]
pub(super) enum DialError {
    #[error("{0} is not a valid address")]
    NoAddress(String),
    #[error("cannot resolve the host name {host}: {reason}")]
    Unresolved { host: String, reason: String },
    #[error("{0} refuses the connection")]
    Refused(Address),
    #[error("{0} does not accept the connection within {1:?}")]
    Unanswered(Address, Duration),
    #[error("cannot reach {0}: {1}")]
    Unreachable(Address, io::Error),
    #[error("{0} accepts the connection, but does not reply within {1:?}")]
    Silent(Address, Duration),
    #[error("{0} expects TLS")]
    TlsExpected(Address),
    #[error("{0} speaks Kafka's protocol, but closes the connection after the first request")]
    LoginExpected(Address),
    #[error("{0}")]
    Foreign(KafkaError),
    #[error("{0}")]
    Refusal(KafkaError),
    #[error("{address} belongs to another cluster: {there} instead of {expected}")]
    OtherCluster {
        address: Address,
        there: String,
        expected: String,
    },
    #[error("{address} leads to broker {there}")]
    OtherBroker { address: Address, there: i32 },
}

impl DialError {
    pub(super) fn advice(&self) -> Option<&'static str> {
        Some(match self {
            Self::NoAddress(_) => "correct advertised.listeners",
            Self::Unresolved { .. } => {
                "if clients run on other machines, run this command there; otherwise add the name to DNS, or change advertised.listeners"
            }
            Self::Refused(_) => {
                "nothing listens there: check that a gateway is up, and that the ports of all brokers are forwarded to it, not only the first one"
            }
            Self::Unanswered(..) | Self::Unreachable(..) => {
                "check that advertised.listeners has an address for clients on this machine, and that the firewall allows the ports of all brokers"
            }
            Self::Silent(..) => {
                "a load balancer without healthy gateways can cause this: check its health checks and /readyz of the gateways"
            }
            Self::TlsExpected(_) => {
                "set security.protocol to SSL or SASL_SSL in the file for --command-config, or use a plaintext listener"
            }
            Self::LoginExpected(_) => {
                "a listener with SASL does this if the client does not log in: set sasl.* in the file for --command-config"
            }
            Self::Foreign(..) => "another program uses that port, or a proxy closes the connection",
            Self::OtherCluster { .. } => {
                "two clusters share a host name or a forwarded port: correct the forwarding or advertised.listeners"
            }
            Self::OtherBroker { .. } => {
                "ports are forwarded to the wrong brokers: forward each port to the same port of a gateway"
            }
            Self::Refusal(error) => return error.hint(),
        })
    }
}

/// Options for connecting to addresses.
pub(super) struct DialOptions {
    /// Time limit for each address.
    pub(super) limit: Duration,
    pub(super) security: ClientSecurity,
}

/// Connects to the address, and fetches the description of the server.
pub(super) async fn dial(address: &Address, how: &DialOptions) -> Result<DialReply, DialError> {
    let limit = how.limit;
    let deadline = Deadline::after(limit);
    let stream = connect(address, deadline, limit).await?;
    match describe_server(stream, address, &how.security, deadline).await {
        Ok(answer) => Ok(answer),
        Err(error) if error.is_timeout() => Err(DialError::Silent(address.clone(), limit)),
        Err(KafkaError::Lost { api, .. }) if api != ApiKey::ApiVersions => {
            Err(DialError::LoginExpected(address.clone()))
        }
        Err(error @ (KafkaError::Lost { .. } | KafkaError::Malformed { .. })) => {
            if speaks_tls(address, deadline).await {
                Err(DialError::TlsExpected(address.clone()))
            } else {
                Err(DialError::Foreign(error))
            }
        }
        Err(KafkaError::OtherProtocol {
            protocol: OtherProtocol::Tls,
            ..
        }) => Err(DialError::TlsExpected(address.clone())),
        Err(error) => Err(DialError::Refusal(error)),
    }
}

async fn connect(address: &Address, deadline: Deadline, limit: Duration) -> Result<TcpStream, DialError> {
    let unresolved = |reason: String| DialError::Unresolved {
        host: address.host.clone(),
        reason,
    };
    let look_up = lookup_host((address.host.as_str(), address.port));
    let found = match timeout(deadline.remaining(), look_up).await {
        Ok(Ok(found)) => found.collect::<Vec<_>>(),
        Ok(Err(error)) => return Err(unresolved(error.to_string())),
        Err(_) => return Err(unresolved(format!("no reply within {limit:?}"))),
    };
    match timeout(deadline.remaining(), TcpStream::connect(found.as_slice())).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            Err(DialError::Refused(address.clone()))
        }
        Ok(Err(error)) => Err(DialError::Unreachable(address.clone(), error)),
        Err(_) => Err(DialError::Unanswered(address.clone(), limit)),
    }
}

async fn describe_server(
    stream: TcpStream,
    address: &Address,
    security: &ClientSecurity,
    deadline: Deadline,
) -> Result<DialReply, KafkaError> {
    let connection = Connection::over(stream, address, CLIENT_ID, security, deadline).await?;
    let cluster: DescribeClusterResponse = connection
        .call(deadline, |version| DescribeClusterRequest {
            include_fenced_brokers: version >= 2,
            include_cluster_authorized_operations: true,
            ..Default::default()
        })
        .await?;
    KafkaError::check(
        format!("{address}: describing the cluster"),
        cluster.error_code,
        cluster.error_message.as_deref(),
    )?;
    // Strom returns the broker whose address the client used as the controller id. Kafka returns any broker.
    Ok(DialReply {
        certificate_ends: connection.certificate().and_then(end_of),
        broker: connection.is_strom().then_some(cluster.controller_id),
        cluster,
    })
}

fn end_of(certificate: &[u8]) -> Option<Timestamp> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(Timestamp(
        certificate.validity().not_after.timestamp().saturating_mul(1000),
    ))
}

/// The shortest ClientHello of TLS 1.2 (RFC 5246, section 7.4.1.2). Every TLS server replies to it, at least with an
/// alert.
const RECORD_AND_VERSION: [u8; 11] = [22, 3, 1, 0, 49, 1, 0, 0, 45, 3, 3];
const RANDOM: [u8; 32] = [0x5a; 32];
const NO_SESSION_THREE_CIPHERS: [u8; 11] = [0, 0, 6, 0xc0, 0x2b, 0xc0, 0x2f, 0, 0x2f, 1, 0];
const TLS_ALERT: u8 = 21;
const TLS_HANDSHAKE: u8 = 22;

async fn speaks_tls(address: &Address, deadline: Deadline) -> bool {
    let greet = async {
        let mut stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        let hello = [&RECORD_AND_VERSION[..], &RANDOM, &NO_SESSION_THREE_CIPHERS].concat();
        stream.write_all(&hello).await?;
        let mut start = [0; 2];
        stream.read_exact(&mut start).await?;
        Ok::<_, io::Error>(matches!(start, [TLS_ALERT | TLS_HANDSHAKE, 3]))
    };
    matches!(timeout(deadline.remaining(), greet).await, Ok(Ok(true)))
}
