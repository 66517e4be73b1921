//! Counts the streams and TCP connections that a broker gets from a gateway.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use strom_locks::Mutex;
use strom_proto::splice::{self, FETCH_STREAMS_HEADER, SplicedMethods, SplicedServer};
use strom_proto::v1::{FetchHead, FetchQuery};
use strom_types::BrokerId;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::transport::Server;

use super::{FetchStreams, ProduceClients, StreamCounts, StreamLimits};
use crate::{ConnectionBudget, Peers};

const PATIENCE: Duration = Duration::from_secs(60);

/// Keeps its streams open, and never replies.
#[derive(Clone, Default)]
struct SilentBroker {
    connections: Arc<Mutex<usize>>,
    /// The value of [`FETCH_STREAMS_HEADER`] for each stream.
    streams: watch::Sender<Vec<Option<String>>>,
}

impl SplicedMethods for SilentBroker {
    const NAME: &'static str = "strom.v1.BrokerData";

    fn call(&self, _: &str, request: Request<Body>) -> Option<Response<Body>> {
        let header = request.headers().get(FETCH_STREAMS_HEADER);
        let header = header.map(|value| value.to_str().unwrap().to_owned());
        self.streams.send_modify(|streams| streams.push(header));
        let (sender, body) = splice::channel::<FetchHead>(1024);
        tokio::spawn(async move {
            sender.closed().await;
            drop(request);
        });
        Some(splice::respond(body))
    }
}

impl SilentBroker {
    async fn start() -> (Self, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (broker, endpoint) = (Self::default(), listener.local_addr().unwrap().to_string());
        let connections = broker.connections.clone();
        let incoming = TcpListenerStream::new(listener).map(move |socket| {
            *connections.lock() += 1;
            socket
        });
        let server = Server::builder().add_service(SplicedServer(broker.clone()));
        tokio::spawn(server.serve_with_incoming(incoming));
        (broker, endpoint)
    }

    fn streams_and_connections(&self) -> (usize, usize) {
        (self.streams.borrow().len(), *self.connections.lock())
    }
}

fn counts(cores: usize, brokers: usize) -> StreamCounts {
    let memory_bytes = 64 << 30;
    StreamCounts::new(ConnectionBudget { cores, memory_bytes }, brokers)
}

fn limits() -> StreamLimits {
    StreamLimits {
        connect_timeout: PATIENCE,
        ..StreamLimits::default()
    }
}

#[tokio::test]
async fn produce_streams_have_their_own_connections_except_in_large_clusters() {
    for (cores, brokers, expected) in [(2, 3, (4, 4)), (16, 3, (16, 16)), (16, 200, (4, 1))] {
        let (broker, endpoint) = SilentBroker::start().await;
        let clients = ProduceClients::new(
            &Peers::new(),
            BrokerId(1),
            &endpoint,
            limits(),
            counts(cores, brokers),
        );
        let name = clients.of_client(7).stream().await.unwrap().name();
        assert_eq!(broker.streams_and_connections(), (1, 1));
        for client in 0..40 {
            clients.of_client(client).stream().await.unwrap();
        }
        assert_eq!(broker.streams_and_connections(), expected);
        assert_eq!(clients.of_client(7).stream().await.unwrap().name(), name);
    }
}

#[tokio::test]
async fn fetch_streams_grow_with_the_cores_and_have_their_own_connections() {
    for (cores, tail, backlog) in [(2, 1, 4), (16, 8, 16)] {
        let (broker, endpoint) = SilentBroker::start().await;
        let streams = FetchStreams::new(&Peers::new(), BrokerId(1), &endpoint, limits(), counts(cores, 3));
        for _ in 0..20 {
            streams.tailing().query(FetchQuery::default()).await.unwrap();
        }
        assert_eq!(broker.streams_and_connections(), (tail, tail));
        for _ in 0..backlog {
            tokio::spawn(streams.catch_up().await.unwrap().send(FetchQuery::default()));
        }
        let all = tail + backlog;
        let mut opened = broker.streams.subscribe();
        let all_are_open = opened.wait_for(|streams| streams.len() == all);
        timeout(PATIENCE, all_are_open).await.unwrap().unwrap();
        assert_eq!(broker.streams_and_connections(), (all, all));
        assert_eq!(*broker.streams.borrow(), vec![Some(all.to_string()); all]);
    }
}
