//! Clients of the data path: long-lived streams to a broker that all callers in this process share.
//! Replies are matched by correlation id.

mod fetch;
mod fetch_streams;
mod pending;
mod produce;
mod share;
mod stream;
mod stream_counts;
#[cfg(test)]
mod tests;

use std::time::Duration;

use thiserror::Error;

pub use fetch::{FetchCall, FetchClient};
pub use fetch_streams::{CatchUpQuery, FetchStreams};
pub use produce::{ProduceCall, ProduceClient, ProduceClients, ProduceStream, StreamName};
pub use share::{ShareCall, ShareClient};
pub use stream_counts::StreamCounts;

/// Limits of a stream.
#[derive(Clone, Copy, Debug)]
pub struct StreamLimits {
    /// Size of the send queue. Callers wait while it is full.
    pub queue_bytes: u32,
    /// Maximum size of a message from the broker.
    pub message_bytes_max: usize,
    /// Timeout for opening the stream.
    pub connect_timeout: Duration,
}

impl Default for StreamLimits {
    fn default() -> Self {
        StreamLimits {
            queue_bytes: 32 * 1024 * 1024,
            message_bytes_max: 128 * 1024 * 1024,
            connect_timeout: Duration::from_secs(3),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum StreamFailure {
    /// The stream could not be opened, so nothing was sent.
    #[error("cannot connect to the broker: {0}")]
    Unreachable(String),
    /// The stream broke after the request may have been sent, so its outcome is unknown.
    #[error("the stream to the broker broke")]
    Broken,
}
