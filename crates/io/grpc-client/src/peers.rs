//! Transports to other services: HTTP/2 over TCP or a unix socket, or direct calls within this process.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::{Request, Response};
use strom_links::Topology;
use strom_locks::{Mutex, RwLock};
use strom_proto::local_channel::LocalChannel;
use strom_telemetry::trace_context;
use strom_transport::{ConnectionTimeouts, Connector, Endpoint, InternalTls, Route};
use strom_types::{BrokerId, Identity};
use tokio::runtime::Handle;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Channel;
use tower::Service;
use tracing::Instrument;

use crate::EndpointError;
use crate::connections::{Connections, Purpose};
use crate::routes::PeerRoutes;
use crate::shared_links::SharedLinks;
use crate::unary_calls::CallSlot;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Endpoints with the form `local:<name>` are services of this process.
pub const LOCAL_SCHEME: &str = "local:";

/// The transports of one process. Cheap to clone. A channel connects at its first call, and reconnects after a
/// failure. With TLS, it connects only to a server whose certificate names the broker or role that is called.
#[derive(Clone, Default)]
pub struct Peers {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    tls: Option<InternalTls>,
    /// The runtime for connections to controllers.
    runtime: Option<Handle>,
    local: RwLock<BTreeMap<String, Routes>>,
    local_channel: LocalChannel,
    connections: Mutex<Connections>,
    routes: Mutex<PeerRoutes>,
    links: SharedLinks,
}

impl Peers {
    /// Transports without TLS.
    pub fn new() -> Self {
        Self::default()
    }

    /// Transports with TLS on TCP connections, if it is configured.
    pub fn secured(tls: Option<InternalTls>) -> Self {
        Peers {
            inner: Arc::new(Inner {
                tls,
                ..Inner::default()
            }),
        }
    }

    /// The same, with connections to controllers on the `control` runtime, so that client requests cannot delay
    /// heartbeats.
    pub fn of_node(tls: Option<InternalTls>, control: Handle) -> Self {
        Peers {
            inner: Arc::new(Inner {
                tls,
                runtime: Some(control),
                ..Inner::default()
            }),
        }
    }

    /// Makes a service of this process reachable without a socket. `endpoint` is `local:<name>`, or the address that a
    /// broker advertises.
    pub fn serve_local(&self, endpoint: &str, routes: Routes) {
        self.inner.local.write().insert(endpoint.to_owned(), routes);
    }

    /// From now on, calls to the services of this process fail.
    pub fn end_local_services(&self) {
        let mut local = self.inner.local.write();
        let ended = Vec::from_iter(local.values_mut().map(std::mem::take));
        let links = &self.inner.links;
        let roles = (links.broker.write().take(), links.controller.write().take());
        // A service may use these transports while it is dropped.
        drop((local, ended, roles));
    }

    pub(crate) fn local_endpoints(&self) -> BTreeSet<String> {
        self.inner.local.read().keys().cloned().collect()
    }

    /// What this process knows about its links.
    pub fn links(&self) -> &SharedLinks {
        &self.inner.links
    }

    /// Carries ranges of files beside the streams within this process.
    pub fn local_channel(&self) -> &LocalChannel {
        &self.inner.local_channel
    }

    /// Sets the nodes, unless another role of this process has set newer ones. Connections to other addresses close when
    /// they have been unused for a while.
    pub(crate) fn follow(&self, topology: Topology) {
        self.inner.links.topology.send_if_modified(|known| {
            if topology.index < known.index {
                return false;
            }
            self.inner
                .connections
                .lock()
                .follow(topology.peers.keys().cloned().collect());
            self.inner.routes.lock().follow(known, &topology);
            *known = Arc::new(topology);
            true
        });
    }

    /// Breaks the connections to the endpoint. New ones take this route.
    pub(crate) fn set_route(&self, endpoint: &str, route: Route) {
        self.inner.routes.lock().set(endpoint, route);
    }

    /// Transport for calls to a controller.
    pub(crate) fn controller(&self, endpoint: &str) -> Result<Transport, EndpointError> {
        // A connection's tasks run on the runtime where it is created.
        let _entered = self.inner.runtime.as_ref().map(Handle::enter);
        match endpoint.starts_with(LOCAL_SCHEME) {
            true => self.transport(Identity::Controller, endpoint, Purpose::Controller),
            // A controller in this process has the same address as the broker, which lacks its services.
            false => self.remote(Identity::Controller, endpoint, Purpose::Controller),
        }
    }

    /// Transport for one unary call to a broker. The call may wait for long without delaying others.
    pub fn control(&self, broker: BrokerId, endpoint: &str) -> Result<Transport, EndpointError> {
        self.unary(Some(Identity::Broker(broker)), endpoint)
    }

    /// The same for a caller that does not know which controller or broker has the address.
    pub fn any_node(&self, endpoint: &str) -> Result<Transport, EndpointError> {
        self.unary(None, endpoint)
    }

    fn unary(&self, server: Option<Identity>, endpoint: &str) -> Result<Transport, EndpointError> {
        if let Some(local) = self.local(endpoint)? {
            return Ok(local);
        }
        let connect = || self.connect(server, endpoint);
        let mut connections = self.inner.connections.lock();
        let (channel, slot) = connections.unary(Instant::now(), endpoint, server, connect)?;
        Ok(Transport::Remote(channel, Some(slot)))
    }

    /// Transport for records that brokers exchange occasionally. It has its own connection, so that large frames do not
    /// delay heartbeats.
    pub fn data(&self, broker: BrokerId, endpoint: &str) -> Result<Transport, EndpointError> {
        self.transport(Identity::Broker(broker), endpoint, Purpose::Data)
    }

    /// Transport for the replication stream with this index. Each has its own connection.
    pub fn replication(
        &self,
        broker: BrokerId,
        endpoint: &str,
        stream: usize,
    ) -> Result<Transport, EndpointError> {
        self.transport(Identity::Broker(broker), endpoint, Purpose::Replication(stream))
    }

    pub(crate) fn transport(
        &self,
        server: Identity,
        endpoint: &str,
        purpose: Purpose,
    ) -> Result<Transport, EndpointError> {
        self.local(endpoint)?
            .map_or_else(|| self.remote(server, endpoint, purpose), Ok)
    }

    fn remote(&self, server: Identity, endpoint: &str, purpose: Purpose) -> Result<Transport, EndpointError> {
        let connect = || self.connect(Some(server), endpoint);
        let mut connections = self.inner.connections.lock();
        let channel = connections.channel(Instant::now(), endpoint, server, purpose, connect)?;
        Ok(Transport::Remote(channel, None))
    }

    /// `None` if the endpoint is that of another process.
    fn local(&self, endpoint: &str) -> Result<Option<Transport>, EndpointError> {
        match self.inner.local.read().get(endpoint) {
            None if endpoint.starts_with(LOCAL_SCHEME) => {
                Err(EndpointError::NotInThisProcess(endpoint.to_owned()))
            }
            routes => Ok(routes.cloned().map(Transport::Local)),
        }
    }

    /// Creates a connection, which is opened at its first call.
    fn connect(&self, server: Option<Identity>, endpoint: &str) -> Result<Channel, EndpointError> {
        let connector = self.connector(endpoint)?.expecting(server);
        let is_for_controller = server == Some(Identity::Controller);
        let route = self.inner.routes.lock().subscribe(endpoint, is_for_controller);
        Ok(connector.with_route(route).lazy())
    }

    /// Its connections are direct.
    pub(crate) fn connector(&self, endpoint: &str) -> Result<Connector, EndpointError> {
        let malformed = |_| EndpointError::Malformed(endpoint.to_owned());
        let address: Endpoint = endpoint.parse().map_err(malformed)?;
        Connector::new(address, self.inner.tls.clone(), ConnectionTimeouts::SERVICES).map_err(malformed)
    }
}

/// The connection to a service, as a tower service for generated clients and spliced streams.
#[derive(Clone)]
pub enum Transport {
    /// Over the network. A unary call holds its slot on the connection.
    Remote(Channel, Option<CallSlot>),
    Local(Routes),
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        match self {
            Transport::Remote(channel, _) => channel.poll_ready(cx).map_err(Into::into),
            Transport::Local(routes) => Service::<Request<Body>>::poll_ready(routes, cx).map_err(Into::into),
        }
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        trace_context::inject(request.headers_mut());
        match self {
            Transport::Remote(channel, slot) => {
                let (response, slot) = (channel.call(request), slot.clone());
                Box::pin(async move {
                    let response = response.await;
                    drop(slot);
                    response.map_err(Into::into)
                })
            }
            Transport::Local(routes) => {
                let span = trace_context::span_of_call(request.headers(), request.uri().path());
                let response = routes.call(request).instrument(span);
                Box::pin(async move { response.await.map_err(Into::into) })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::net::TcpListener;
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use strom_tasks::Shutdown;
    use strom_transport::{GrpcListener, Services};
    use tokio::runtime::Builder;
    use tokio::sync::watch;
    use tokio::task::JoinSet;
    use tokio::time::timeout;
    use tonic::server::NamedService;
    use tower::ServiceExt;

    use super::*;

    /// Maximum number of concurrent calls that Strom's servers accept on one connection.
    const CALLS_PER_CONNECTION_MAX: usize = 1024;

    /// Answers all calls except `Wait`, which it counts.
    #[derive(Clone)]
    struct Coordinator {
        waiting: watch::Sender<usize>,
    }

    impl NamedService for Coordinator {
        const NAME: &'static str = "test.Coordinator";
    }

    impl Service<Request<Body>> for Coordinator {
        type Response = Response<Body>;
        type Error = !;
        type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, !>> + Send>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: Request<Body>) -> Self::Future {
            if request.uri().path().ends_with("/Wait") {
                self.waiting.send_modify(|calls| *calls += 1);
                return Box::pin(pending());
            }
            Box::pin(async { Ok(Response::new(Body::empty())) })
        }
    }

    async fn call(peers: Peers, endpoint: String, method: &str) -> Result<Response<Body>, BoxError> {
        let request = Request::post(format!("http://{endpoint}/test.Coordinator/{method}"));
        let mut transport = peers.control(BrokerId(0), &endpoint).unwrap();
        let ready = transport.ready().await?;
        ready.call(request.body(Body::empty()).unwrap()).await
    }

    #[tokio::test]
    async fn a_unary_call_does_not_queue_behind_waiting_calls() {
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = socket.local_addr().unwrap().to_string();
        let waiting = watch::Sender::new(0);
        let services = Services::default();
        let coordinator = Coordinator {
            waiting: waiting.clone(),
        };
        services.add(&[Coordinator::NAME], &Routes::new(coordinator));
        tokio::spawn(async move {
            let listener = GrpcListener::Tcp(socket);
            listener.serve(&services, None, Shutdown::new()).await
        });
        let peers = Peers::new();
        let mut calls = JoinSet::new();
        for _ in 0..CALLS_PER_CONNECTION_MAX + 100 {
            calls.spawn(call(peers.clone(), endpoint.clone(), "Wait"));
        }
        let mut waiting = waiting.subscribe();
        let patience = Duration::from_secs(60);
        let all_wait = waiting.wait_for(|calls| *calls >= CALLS_PER_CONNECTION_MAX);
        timeout(patience, all_wait)
            .await
            .expect("all calls have arrived")
            .unwrap();
        let answer = timeout(patience, call(peers, endpoint, "Answer")).await;
        assert!(answer.expect("an answer").is_ok());
    }

    #[test]
    fn connections_to_controllers_run_on_the_control_runtime() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = server.local_addr().unwrap().to_string();
        let (accepted, connected) = mpsc::channel();
        thread::spawn(move || accepted.send(server.accept().unwrap()));
        let control = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let (control, busy) = (control.unwrap(), Builder::new_current_thread().build().unwrap());
        let peers = Peers::of_node(None, control.handle().clone());
        let transport = busy.block_on(async { peers.controller(&endpoint).unwrap() });
        control.spawn(transport.oneshot(Request::new(Body::empty())));
        connected
            .recv_timeout(Duration::from_secs(20))
            .expect("a connection");
    }

    #[tokio::test]
    async fn the_own_address_is_called_without_a_socket() {
        let peers = Peers::new();
        peers.serve_local("broker-0:7072", Routes::default());
        assert!(matches!(
            peers.data(BrokerId(0), "broker-0:7072"),
            Ok(Transport::Local(_))
        ));
        assert!(matches!(
            peers.data(BrokerId(1), "broker-1:7072"),
            Ok(Transport::Remote(..))
        ));
        assert!(matches!(
            peers.controller("broker-0:7072"),
            Ok(Transport::Remote(..))
        ));
    }

    #[tokio::test]
    async fn endpoints_are_checked() {
        let peers = Peers::new();
        for good in [
            "127.0.0.1:1",
            "broker-0.brokers:7072",
            "unix:///tmp/x.sock",
            "[::1]:9",
        ] {
            assert!(peers.any_node(good).is_ok(), "{good}");
        }
        for bad in ["", "host", "host:", ":1", "host:99999", "local:nobody"] {
            assert!(peers.any_node(bad).is_err(), "{bad}");
        }
    }
}
