//! Fetches: long polls that a broker answers when there is enough data, when they time out, or when the caller asks
//! for the available data.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use strom_proto::splice::{FETCH_STREAMS_HEADER, Payload, SplicedMessage};
use strom_proto::v1::{FetchHead, FetchQuery, FetchRequestHead, fetch_request_head::Request};
use strom_telemetry::trace_context;
use strom_types::BrokerId;
use tokio::sync::{Mutex, oneshot};
use tonic::metadata::MetadataMap;

use super::stream::{BrokerStream, OpenStream};
use super::{StreamFailure, StreamLimits};
use crate::Peers;
use crate::connections::Purpose;

const PATH: &str = "/strom.v1.BrokerData/Fetch";

/// A fetch stream to one broker. Cheap to clone.
#[derive(Clone)]
pub struct FetchClient {
    stream: Arc<BrokerStream<FetchRequestHead, FetchHead, SplicedMessage<FetchHead>>>,
    /// The number of this process's fetch streams to the broker.
    stream_count: usize,
}

/// A query in flight. Dropping it discards the reply.
pub struct FetchCall {
    correlation: u64,
    stream: OpenStream<FetchRequestHead, SplicedMessage<FetchHead>>,
    reply: oneshot::Receiver<Result<SplicedMessage<FetchHead>, StreamFailure>>,
    answered: bool,
}

impl FetchClient {
    pub(super) fn on(
        connection: Purpose,
        peers: Peers,
        broker: BrokerId,
        endpoint: String,
        limits: StreamLimits,
        stream_count: usize,
    ) -> Self {
        let stream = BrokerStream {
            peers,
            connection,
            broker,
            endpoint,
            path: PATH,
            limits,
            take: |reply: SplicedMessage<FetchHead>| (reply.head.correlation, reply),
            open: Mutex::default(),
            begun: AtomicU64::new(0),
        };
        FetchClient {
            stream: Arc::new(stream),
            stream_count,
        }
    }

    fn headers(&self) -> MetadataMap {
        let mut headers = MetadataMap::new();
        headers.insert(FETCH_STREAMS_HEADER, self.stream_count.into());
        headers
    }

    pub async fn query(&self, mut query: FetchQuery) -> Result<FetchCall, StreamFailure> {
        let stream = self.stream.get(|_| self.headers()).await?;
        let (registered, reply) = stream.pending.register();
        let correlation = registered.correlation;
        query.correlation = correlation;
        // From here on the call removes the registration when it is dropped.
        registered.sent();
        query.traceparent = trace_context::current_traceparent().unwrap_or_default();
        let request = FetchRequestHead {
            request: Some(Request::Query(query)),
        };
        let call = FetchCall {
            correlation,
            stream: stream.clone(),
            reply,
            answered: false,
        };
        stream
            .sender
            .send(SplicedMessage::new(request, Payload::new()))
            .await
            .map_err(|_| StreamFailure::Broken)?;
        Ok(call)
    }
}

impl FetchCall {
    /// Waits for the broker's reply.
    pub async fn reply(&mut self) -> Result<SplicedMessage<FetchHead>, StreamFailure> {
        let reply = (&mut self.reply).await.unwrap_or(Err(StreamFailure::Broken));
        self.answered = true;
        reply
    }

    /// Asks the broker to reply at once with the available data.
    pub fn complete(&self) {
        let request = FetchRequestHead {
            request: Some(Request::Complete(self.correlation)),
        };
        // If the queue is full, the reply waits for the query's own timeout. If the stream is broken, the query has
        // already failed.
        let _ = self
            .stream
            .sender
            .try_send(SplicedMessage::new(request, Payload::new()));
    }
}

impl Drop for FetchCall {
    fn drop(&mut self) {
        if !self.answered {
            self.stream.pending.forget(self.correlation);
            self.complete();
        }
    }
}
