//! Requests of consumers of share groups. A share session always uses the same stream, and ends with it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use strom_proto::splice::{Payload, SplicedMessage};
use strom_proto::v1::{ShareReplyHead, ShareRequestHead, ShareSessionEnd};
use strom_telemetry::trace_context;
use strom_types::BrokerId;
use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinHandle;
use tonic::metadata::MetadataMap;

use super::stream::BrokerStream;
use super::{StreamCounts, StreamFailure, StreamLimits};
use crate::Peers;
use crate::connections::Purpose;

const PATH: &str = "/strom.v1.ShareData/Share";
/// A stream sends its replies one after the other, so a large one delays only the sessions on the same stream.
const STREAMS: usize = 4;

/// A request in flight. Resolves to the broker's reply.
pub type ShareCall = oneshot::Receiver<Result<SplicedMessage<ShareReplyHead>, StreamFailure>>;

type ShareStream = BrokerStream<ShareRequestHead, ShareReplyHead, SplicedMessage<ShareReplyHead>>;

/// The streams to one broker. Cheap to clone.
#[derive(Clone)]
pub struct ShareClient {
    streams: Arc<[ShareStream; STREAMS]>,
}

impl ShareClient {
    pub fn new(
        peers: &Peers,
        broker: BrokerId,
        endpoint: &str,
        limits: StreamLimits,
        counts: StreamCounts,
    ) -> Self {
        let stream = |number| BrokerStream {
            peers: peers.clone(),
            connection: Purpose::Backlog(counts.connection_of(number)),
            broker,
            endpoint: endpoint.to_owned(),
            path: PATH,
            limits,
            take: |reply: SplicedMessage<ShareReplyHead>| (reply.head.correlation, reply),
            open: Mutex::default(),
            begun: AtomicU64::new(0),
        };
        ShareClient {
            streams: Arc::new(std::array::from_fn(stream)),
        }
    }

    /// Sends a request, after waiting while the queue is full. If the stream breaks, the broker ends the session.
    pub async fn send(&self, mut head: ShareRequestHead) -> Result<ShareCall, StreamFailure> {
        let stream = self.stream(head.session).get(|_| MetadataMap::new()).await?;
        let (registered, reply) = stream.pending.register();
        head.correlation = registered.correlation;
        head.traceparent = trace_context::current_traceparent().unwrap_or_default();
        let sent = stream
            .sender
            .send(SplicedMessage::new(head, Payload::new()))
            .await;
        sent.map_err(|_| StreamFailure::Broken)?;
        registered.sent();
        Ok(reply)
    }

    /// Releases the records of a session. The task ends with the broker's reply, and callers need not wait for it.
    pub fn end_session(&self, session: u64, reason: ShareSessionEnd) -> JoinHandle<()> {
        let client = self.clone();
        tokio::spawn(async move {
            let open = client.stream(session).open.lock().await.stream.clone();
            // Sessions on earlier streams have ended with them.
            let Some(stream) = open else { return };
            let (registered, reply) = stream.pending.register();
            let head = ShareRequestHead {
                correlation: registered.correlation,
                session,
                ends_session: true,
                end_reason: reason.into(),
                ..Default::default()
            };
            let message = SplicedMessage::new(head, Payload::new());
            if stream.sender.send(message).await.is_ok() {
                registered.sent();
                let _ = reply.await;
            }
        })
    }

    fn stream(&self, session: u64) -> &ShareStream {
        let [first, ..] = &*self.streams;
        let number = usize::try_from(session % STREAMS as u64).unwrap_or(0);
        self.streams.get(number).unwrap_or(first)
    }
}
