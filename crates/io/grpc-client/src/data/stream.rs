//! The stream of a data client. It is opened at the first request and again after it breaks, and passes replies to
//! the waiting callers.

use std::sync::atomic::{AtomicU64, Ordering};

use prost::Message;
use strom_proto::splice::{self, SplicedMessage, SplicedSender, SplicedStream};
use strom_types::{BrokerId, Identity};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::metadata::MetadataMap;
use tower::ServiceExt;

use super::pending::Pending;
use super::{StreamFailure, StreamLimits};
use crate::Peers;
use crate::connections::Purpose;

/// The stream of one method of a broker. `Q` is the head of requests, and `take` extracts the correlation id and the
/// needed part of a reply.
pub(super) struct BrokerStream<Q, R, A> {
    pub(super) peers: Peers,
    /// Selects the connection for the stream.
    pub(super) connection: Purpose,
    pub(super) broker: BrokerId,
    pub(super) endpoint: String,
    pub(super) path: &'static str,
    pub(super) limits: StreamLimits,
    pub(super) take: fn(SplicedMessage<R>) -> (u64, A),
    pub(super) open: Mutex<Slot<Q, A>>,
    /// Number of streams so far.
    pub(super) begun: AtomicU64,
}

/// The open stream, and the last failure to open one.
pub(super) struct Slot<Q, A> {
    pub(super) stream: Option<OpenStream<Q, A>>,
    failed: Option<(Instant, StreamFailure)>,
}

impl<Q, A> Default for Slot<Q, A> {
    fn default() -> Self {
        Slot {
            stream: None,
            failed: None,
        }
    }
}

pub(super) struct OpenStream<Q, A> {
    /// Number of the stream among those of this client, from 1.
    pub(super) number: u64,
    pub(super) sender: SplicedSender<Q>,
    pub(super) pending: Pending<A>,
}

impl<Q, A> Clone for OpenStream<Q, A> {
    fn clone(&self) -> Self {
        OpenStream {
            number: self.number,
            sender: self.sender.clone(),
            pending: self.pending.clone(),
        }
    }
}

impl<Q, R, A> BrokerStream<Q, R, A>
where
    Q: Message + Unpin + 'static,
    R: Message + Default + 'static,
    A: Send + 'static,
{
    /// Returns the open stream, or opens one with the `headers` for its number.
    pub(super) async fn get(
        &self,
        headers: impl FnOnce(u64) -> MetadataMap,
    ) -> Result<OpenStream<Q, A>, StreamFailure> {
        let called = Instant::now();
        let mut slot = self.open.lock().await;
        if let Some(stream) = &slot.stream
            && !stream.sender.is_closed()
        {
            return Ok(stream.clone());
        }
        // Callers that waited for a failed attempt get its error, instead of retrying one after the other.
        if let Some((at, error)) = &slot.failed
            && *at >= called
        {
            return Err(error.clone());
        }
        let number = self.begun.fetch_add(1, Ordering::Relaxed) + 1;
        match self.connect(number, headers(number)).await {
            Ok(stream) => {
                slot.stream = Some(stream.clone());
                Ok(stream)
            }
            Err(error) => {
                slot.failed = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    async fn connect(&self, number: u64, headers: MetadataMap) -> Result<OpenStream<Q, A>, StreamFailure> {
        let unreachable = |reason: String| StreamFailure::Unreachable(reason);
        let transport = self
            .peers
            .transport(Identity::Broker(self.broker), &self.endpoint, self.connection)
            .map_err(|e| unreachable(e.to_string()))?;
        let transport = transport.map_request(|mut request: http::Request<_>| {
            request
                .extensions_mut()
                .insert(self.peers.local_channel().clone());
            request
        });
        let (sender, body) = splice::channel(self.limits.queue_bytes);
        let open = splice::open(transport, self.path, headers, body, self.limits.message_bytes_max);
        let replies = timeout(self.limits.connect_timeout, open)
            .await
            .map_err(|_| unreachable("timed out".into()))?
            .map_err(|status| unreachable(status.to_string()))?;
        let pending = Pending::new();
        tokio::spawn(read_replies(replies, self.take, pending.clone()));
        Ok(OpenStream {
            number,
            sender,
            pending,
        })
    }
}

async fn read_replies<R: Message + Default, A>(
    mut replies: SplicedStream<R>,
    take: fn(SplicedMessage<R>) -> (u64, A),
    pending: Pending<A>,
) {
    while let Some(Ok(message)) = replies.next().await {
        let (correlation, reply) = take(message);
        pending.complete(correlation, reply);
    }
    pending.break_all();
}
