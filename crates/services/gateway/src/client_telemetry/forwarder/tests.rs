//! The forwarder with an OpenTelemetry collector in this process.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use strom_tasks::Clock;
use strom_telemetry::BuildInfo;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::transport::{Endpoint, Server};
use tonic_types::ErrorDetails;

use super::*;

/// Receives metrics, and answers each request with the next code.
#[derive(Clone, Default)]
struct Collector {
    received: Arc<Mutex<Vec<Bytes>>>,
    codes: Arc<Mutex<Vec<Code>>>,
}

impl NamedService for Collector {
    const NAME: &'static str = "opentelemetry.proto.collector.metrics.v1.MetricsService";
}

impl Service<http::Request<Body>> for Collector {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, !>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            assert_eq!(request.uri().path(), format!("/{}/Export", Self::NAME));
            let mut body = request.into_body().collect().await.unwrap().to_bytes();
            let mut codes = this.codes.lock();
            let code = if codes.is_empty() {
                Code::Ok
            } else {
                codes.remove(0)
            };
            if code == Code::Ok {
                // A gRPC message starts with five bytes.
                this.received.lock().push(body.split_off(5));
            }
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", (code as i32).into());
            let frames = [
                Frame::data(Bytes::from_static(&[0; 5])),
                Frame::trailers(trailers),
            ];
            let body = StreamBody::new(stream::iter(frames.map(Ok::<_, !>)));
            let response = http::Response::builder().header("content-type", "application/grpc");
            Ok(response.body(Body::new(body)).unwrap())
        })
    }
}

impl Collector {
    /// Serves on a free port, and returns a forwarder to it.
    async fn start(&self) -> Arc<Forwarder> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let server = Server::builder().add_service(self.clone());
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        forwarder_to(&endpoint)
    }

    async fn wait_for(&self, requests: usize) -> Vec<Bytes> {
        wait_until(|| self.received.lock().len() >= requests).await;
        self.received.lock().clone()
    }
}

fn forwarder_to(endpoint: &str) -> Arc<Forwarder> {
    let channel = Endpoint::from_shared(endpoint.to_owned()).unwrap().connect_lazy();
    let build = BuildInfo {
        version: "test",
        roles: "gateway".into(),
    };
    let registry = strom_telemetry::Metrics::new(&Clock::system(), build);
    let forwarder = Arc::new(Forwarder::new(
        MetricsExporter::new(channel, Default::default()),
        &registry,
    ));
    let running = forwarder.clone();
    tokio::spawn(async move { running.run().await });
    forwarder
}

async fn wait_until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(Instant::now() < deadline, "the condition holds in time");
        sleep(Duration::from_millis(5)).await;
    }
}

fn dropped(forwarder: &Forwarder, reason: &'static str) -> u64 {
    forwarder.counters.dropped.get_or_create(&Reason { reason }).get()
}

#[tokio::test]
async fn metrics_arrive_unchanged_and_together() {
    let collector = Collector::default();
    // The first request is tried again. The others wait, and are joined.
    collector.codes.lock().push(Code::Unavailable);
    let forwarder = collector.start().await;
    forwarder.forward(vec![1, 2]);
    wait_until(|| collector.codes.lock().is_empty()).await;
    forwarder.forward(vec![3]);
    forwarder.forward(vec![4, 5]);
    let received = collector.wait_for(2).await;
    assert_eq!(received, [&[1, 2][..], &[3, 4, 5]]);
    wait_until(|| forwarder.counters.forwarded.get() == 3).await;
    assert_eq!(forwarder.memory.available_permits(), QUEUE_KIB);
}

#[tokio::test]
async fn refused_metrics_are_dropped_and_counted() {
    let collector = Collector::default();
    collector.codes.lock().push(Code::Unimplemented);
    let forwarder = collector.start().await;
    forwarder.forward(vec![1]);
    wait_until(|| dropped(&forwarder, "refused") == 1).await;
    forwarder.forward(vec![2]);
    assert_eq!(collector.wait_for(1).await, [&[2][..]]);
}

#[tokio::test]
async fn one_invalid_push_does_not_affect_the_others() {
    let collector = Collector::default();
    collector.codes.lock().extend([
        Code::Unavailable,
        Code::Ok,
        // The other pushes, first together and then one by one.
        Code::InvalidArgument,
        Code::Ok,
        Code::InvalidArgument,
        Code::Ok,
    ]);
    let forwarder = collector.start().await;
    forwarder.forward(vec![1]);
    wait_until(|| collector.codes.lock().len() == 5).await;
    for push in [2, 3, 4] {
        forwarder.forward(vec![push]);
    }
    assert_eq!(collector.wait_for(3).await, [&[1][..], &[2], &[4]]);
    wait_until(|| forwarder.counters.forwarded.get() == 3).await;
    assert_eq!(dropped(&forwarder, "refused"), 1);
}

#[test]
fn an_exhausted_collector_gets_requests_again_only_if_it_says_when() {
    let pause = |code, details| retry_pause(&Status::with_error_details(code, "", details));
    let in_seconds = |seconds| ErrorDetails::with_retry_info(Some(Duration::from_secs(seconds)));
    assert_eq!(pause(Code::ResourceExhausted, ErrorDetails::new()), None);
    assert_eq!(
        pause(Code::ResourceExhausted, in_seconds(5)),
        Some(Duration::from_secs(5))
    );
    assert_eq!(pause(Code::Unavailable, in_seconds(0)), Some(RETRY_PAUSE));
    assert_eq!(pause(Code::Unavailable, in_seconds(1_000)), Some(RETRIED_FOR));
    assert_eq!(pause(Code::Unavailable, ErrorDetails::new()), Some(RETRY_PAUSE));
    assert_eq!(pause(Code::InvalidArgument, in_seconds(5)), None);
}

#[tokio::test]
async fn a_collector_that_does_not_answer_costs_limited_memory() {
    // It accepts connections, but never reads.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let forwarder = forwarder_to(&format!("http://{}", silent.local_addr().unwrap()));
    for _ in 0..100 {
        forwarder.forward(vec![0; KIB * KIB]);
    }
    assert!(dropped(&forwarder, "queue_full") >= 84);
    assert!(forwarder.memory.available_permits() < 2 * KIB);
}
