//! What handlers know about a client's connection, and why it is closed.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use strom_kafka_codec::FrameError;
use strom_settings::SecurityProtocol;
use strom_tasks::Shutdown;
use strom_types::{BrokerId, Mono};
use thiserror::Error;

use super::{Address, ConnectionActivity, ReplyLimit, RequestFailure, Throttle};
use crate::client_software::ClientSoftware;
use crate::coordinator_lookups::CoordinatorLookups;
use crate::login::Login;
use crate::nearest_replica::{FollowerReads, Redirects};
use crate::read_position::ReadPosition;
use crate::share_sessions::ShareSessions;

pub(crate) struct ConnectionInfo {
    pub peer: SocketAddr,
    pub opened: Mono,
    /// Closes the connection after the replies to its requests in flight.
    pub stop: Shutdown,
    /// The gateway has stepped aside, and only sends the client elsewhere.
    pub is_dismissed: bool,
    pub listener: Arc<Address>,
    pub protocol: SecurityProtocol,
    pub login: Login,
    pub software: ClientSoftware,
    pub activity: ConnectionActivity,
    /// The broker whose address the client connected to.
    pub broker: Option<BrokerId>,
    pub read_position: ReadPosition,
    pub reply_limit: ReplyLimit,
    pub follower_reads: FollowerReads,
    pub redirects: Redirects,
    pub coordinator_lookups: CoordinatorLookups,
    pub throttle: Throttle,
    pub share_sessions: ShareSessions,
}

/// Why the gateway closed a connection.
#[derive(Debug, Error)]
pub(crate) enum CloseReason {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Request(#[from] RequestFailure),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("an incomplete request arrived too slowly")]
    SlowFrame,
    #[error("idle for too long")]
    Idle,
    #[error("too many connections are unauthenticated, and this is the oldest")]
    Evicted,
    #[error("the client did not authenticate in time")]
    LoginTimeout,
    #[error("the client failed to authenticate")]
    LoginFailed,
    #[error("the TLS handshake failed: {0}")]
    Handshake(io::Error),
    #[error("the TLS handshake took too long")]
    HandshakeTimeout,
    #[error("no rule of ssl.principal.mapping.rules matches {0}")]
    UnknownSubject(String),
    #[error("the address opens more connections than its quota allows")]
    TooManyNew,
    #[error("too many connections are open")]
    TooManyOpen { client_id: String },
    #[error("the client does not read its replies")]
    SendTimeout,
    #[error(
        "the gateway is stopping, the broker of this port was removed, or another rack has a gateway again"
    )]
    Stopped,
    /// The client closed the connection, which is normal.
    #[error("end of stream")]
    EndOfStream,
}

impl CloseReason {
    /// Empty if it is unknown, or if the connection was not refused.
    pub(crate) fn refused_client_id(&self) -> &str {
        match self {
            CloseReason::TooManyOpen { client_id } => client_id,
            _ => "",
        }
    }

    /// For metrics and the diagnosis.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            CloseReason::Frame(_) => "bad_frame",
            CloseReason::Request(RequestFailure::Decode(_)) => "malformed_request",
            CloseReason::Request(RequestFailure::Unsupported { .. }) => "unsupported_request",
            CloseReason::Request(RequestFailure::UnacknowledgedProduce) => "failed_produce",
            CloseReason::Request(RequestFailure::Encode(_) | RequestFailure::Gaps(_)) => {
                "reply_not_encodable"
            }
            CloseReason::Io(_) => "io",
            CloseReason::SlowFrame => "slow_frame",
            CloseReason::Idle => "idle",
            CloseReason::SendTimeout => "send_timeout",
            CloseReason::Request(RequestFailure::NotLoggedIn(_)) => "not_authenticated",
            CloseReason::LoginTimeout => "authentication_timeout",
            CloseReason::Evicted => "too_many_unauthenticated",
            CloseReason::LoginFailed => "authentication_failed",
            CloseReason::Handshake(_) | CloseReason::HandshakeTimeout | CloseReason::UnknownSubject(_) => {
                "tls_handshake"
            }
            CloseReason::TooManyOpen { .. } => "connection_limit",
            CloseReason::TooManyNew => "connection_rate",
            CloseReason::Stopped | CloseReason::Request(RequestFailure::SteppedAside) => "stopped",
            CloseReason::EndOfStream => "end_of_stream",
        }
    }
}
