//! Produce requests, which are sent in the order of submission. If the stream breaks, all requests in flight fail
//! with an unknown outcome, and the next stream fences the old one at the broker.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use strom_proto::splice::{self, Payload, SplicedMessage};
use strom_proto::v1::{ProduceHead, ProduceReplyHead};
use strom_telemetry::trace_context;
use strom_types::BrokerId;
use tokio::sync::{Mutex, oneshot};
use tonic::metadata::MetadataMap;
use uuid::Uuid;

use super::stream::{BrokerStream, OpenStream};
use super::{StreamCounts, StreamFailure, StreamLimits};
use crate::Peers;
use crate::connections::Purpose;

const PATH: &str = "/strom.v1.BrokerData/Produce";

/// A request in flight. Resolves to the broker's reply.
pub type ProduceCall = oneshot::Receiver<Result<ProduceReplyHead, StreamFailure>>;

/// Produce client for one broker. It has one open stream at a time. Cheap to clone.
#[derive(Clone)]
pub struct ProduceClient {
    inner: Arc<Inner>,
}

struct Inner {
    stream: BrokerStream<ProduceHead, ProduceReplyHead, ProduceReplyHead>,
    /// Identifies this client to the broker, which fences its older streams.
    sender_id: Uuid,
}

/// A handle to one stream. It fails when that stream has ended.
pub struct ProduceStream {
    sender_id: Uuid,
    stream: OpenStream<ProduceHead, ProduceReplyHead>,
}

/// Identifies a stream of a client. Requests on the same stream keep their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StreamName {
    sender_id: Uuid,
    number: u64,
}

impl StreamName {
    pub fn new(sender_id: Uuid, number: u64) -> Self {
        StreamName { sender_id, number }
    }
}

/// A gateway's produce streams to one broker. Cheap to clone.
#[derive(Clone)]
pub struct ProduceClients {
    first: ProduceClient,
    more: Arc<[ProduceClient]>,
}

impl ProduceClients {
    pub fn new(
        peers: &Peers,
        broker: BrokerId,
        endpoint: &str,
        limits: StreamLimits,
        counts: StreamCounts,
    ) -> Self {
        let on = |connection| {
            ProduceClient::on(
                Purpose::Produce(connection),
                peers.clone(),
                broker,
                endpoint.to_owned(),
                limits,
            )
        };
        ProduceClients {
            first: on(0),
            more: counts.bulk().skip(1).map(on).collect(),
        }
    }

    /// A client number always has the same stream, which keeps its batches in order.
    pub fn of_client(&self, client: u64) -> &ProduceClient {
        let streams = self.more.len() as u64 + 1;
        let number = usize::try_from(client % streams).unwrap_or(0);
        self.more.get(number).unwrap_or(&self.first)
    }
}

impl ProduceClient {
    /// A stream on the broker's data connection.
    pub fn new(peers: Peers, broker: BrokerId, endpoint: String, limits: StreamLimits) -> Self {
        Self::on(Purpose::Data, peers, broker, endpoint, limits)
    }

    fn on(
        connection: Purpose,
        peers: Peers,
        broker: BrokerId,
        endpoint: String,
        limits: StreamLimits,
    ) -> Self {
        let stream = BrokerStream {
            peers,
            connection,
            broker,
            endpoint,
            path: PATH,
            limits,
            take: |reply: SplicedMessage<ProduceReplyHead>| (reply.head.correlation, reply.head),
            open: Mutex::default(),
            begun: AtomicU64::new(0),
        };
        let inner = Inner {
            stream,
            sender_id: Uuid::new_v4(),
        };
        ProduceClient {
            inner: Arc::new(inner),
        }
    }

    /// Returns the open stream, or opens one.
    pub async fn stream(&self) -> Result<ProduceStream, StreamFailure> {
        let sender_id = self.inner.sender_id;
        let stream = self.inner.stream.get(|number| headers(sender_id, number)).await?;
        Ok(ProduceStream { sender_id, stream })
    }
}

impl ProduceStream {
    pub fn name(&self) -> StreamName {
        StreamName::new(self.sender_id, self.stream.number)
    }

    /// Sends a request, after waiting while the queue is full. Requests reach the broker in the order of submission.
    /// If one is lost, later ones on the stream fail, too.
    pub async fn submit(self, mut head: ProduceHead, payload: Payload) -> Result<ProduceCall, StreamFailure> {
        // If this future is dropped while the queue is full, the registration is removed, since there will be no
        // reply.
        let (registered, receiver) = self.stream.pending.register();
        head.correlation = registered.correlation;
        head.traceparent = trace_context::current_traceparent().unwrap_or_default();
        let sent = self.stream.sender.send(SplicedMessage::new(head, payload)).await;
        sent.map_err(|_| StreamFailure::Broken)?;
        registered.sent();
        Ok(receiver)
    }
}

fn headers(sender_id: Uuid, number: u64) -> MetadataMap {
    let mut headers = MetadataMap::new();
    if let Ok(value) = format!("{sender_id}/{number}").parse() {
        headers.insert(splice::PRODUCE_STREAM_HEADER, value);
    }
    headers
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use strom_proto::splice::{SplicedMethods, SplicedServer};
    use tokio::time::timeout;
    use tonic::body::Body;
    use tonic::service::Routes;

    use super::*;

    const BROKER: &str = "local:broker";

    /// A broker that never reads from its streams.
    #[derive(Clone)]
    struct UnresponsiveBroker;

    impl SplicedMethods for UnresponsiveBroker {
        const NAME: &'static str = "strom.v1.BrokerData";

        fn call(&self, _: &str, request: http::Request<Body>) -> Option<http::Response<Body>> {
            let (sender, body) = splice::channel::<ProduceReplyHead>(1024);
            tokio::spawn(async move {
                sender.closed().await;
                drop(request);
            });
            Some(splice::respond(body))
        }
    }

    #[tokio::test]
    async fn callers_that_give_up_at_a_full_queue_leave_nothing_behind() {
        let peers = Peers::new();
        let mut routes = Routes::builder();
        routes.add_service(SplicedServer(UnresponsiveBroker));
        peers.serve_local(BROKER, routes.routes());
        let limits = StreamLimits {
            queue_bytes: 1024,
            ..StreamLimits::default()
        };
        let client = ProduceClient::new(peers, BrokerId(1), BROKER.into(), limits);
        let submit = || async {
            let payload = Payload::from(Bytes::from(vec![0; 1024]));
            client
                .stream()
                .await?
                .submit(ProduceHead::default(), payload)
                .await
        };
        let first = submit().await.unwrap();
        for _ in 0..10 {
            let stuck = timeout(Duration::from_millis(5), submit()).await;
            assert!(stuck.is_err(), "the queue is full");
        }
        let open = client.inner.stream.open.lock().await;
        assert_eq!(
            open.stream.as_ref().unwrap().pending.waiting(),
            1,
            "only the first request is in flight"
        );
        drop(first);
    }
}
