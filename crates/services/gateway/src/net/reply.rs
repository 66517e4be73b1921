//! The reply to one request, or the reason to close the connection instead.

use std::future::Future;
use std::pin::Pin;

use strom_kafka_codec::{Chunks, DecodeError, EncodeError};
use thiserror::Error;

use super::file_reply::GapMismatch;
use super::{FileReply, MemoryPermit};
use crate::login::NotLoggedIn;

/// The reply to a client.
#[derive(Debug)]
pub(crate) enum Reply {
    /// The encoded reply, with the memory that it uses until it has been written.
    Frame(Chunks, Option<MemoryPermit>),
    /// The same with ranges of files. Only for a connection without TLS.
    WithFiles(FileReply, Option<MemoryPermit>),
    /// A produce request with acks=0 gets no reply.
    None,
}

/// An error that closes the connection because the request cannot be answered.
#[derive(Debug, Error)]
pub(crate) enum RequestFailure {
    #[error("malformed request: {0}")]
    Decode(#[from] DecodeError),
    #[error("the reply cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    Gaps(#[from] GapMismatch),
    #[error("api {api_key} version {api_version} is not served")]
    Unsupported { api_key: i16, api_version: i16 },
    #[error("a produce request with acks=0 failed")]
    UnacknowledgedProduce,
    #[error("the gateway has stepped aside")]
    SteppedAside,
    #[error(transparent)]
    NotLoggedIn(#[from] NotLoggedIn),
}

pub(crate) type ReplyFuture = Pin<Box<dyn Future<Output = Result<Reply, RequestFailure>> + Send>>;
