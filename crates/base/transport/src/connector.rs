//! Connects to internal gRPC servers over TCP, with TLS if it is configured, or over a unix socket.

use std::io;
use std::time::Duration;

use futures::TryFutureExt;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use strom_settings::memory_limit;
use strom_types::Identity;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint as Http2};
use tower::{Service, ServiceExt, service_fn};

use crate::breakable_socket::BreakableSocket;
use crate::endpoint::EndpointError;
use crate::moved_host::{GracePeriods, host_moved};
use crate::route::{Route, rerouted};
use crate::{Endpoint, InternalTls, UnixSocket};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const MIB: u32 = 1024 * 1024;
/// Large frames for the data path, on both sides of a connection.
pub(crate) const FRAME_BYTES_MAX: u32 = MIB;

/// HTTP/2 flow control: how much a peer may send before it is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FlowControlWindows {
    pub(crate) stream: u32,
    pub(crate) connection: u32,
}

impl FlowControlWindows {
    /// Containers with little memory get small windows, since each peer may fill its own.
    pub(crate) fn of_memory(limit_bytes: u64) -> Self {
        let share = u32::try_from(limit_bytes / 16).unwrap_or(u32::MAX);
        let connection = share.clamp(8 * MIB, 64 * MIB);
        FlowControlWindows {
            stream: connection / 4,
            connection,
        }
    }
}

/// Timeouts for establishing a connection, and for a peer that no longer responds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionTimeouts {
    pub connect: Duration,
    pub keep_alive_interval: Duration,
    pub keep_alive_timeout: Duration,
}

impl ConnectionTimeouts {
    /// For connections between services. One that hangs ends early enough for clients to continue within 10 s.
    pub const SERVICES: ConnectionTimeouts = ConnectionTimeouts {
        connect: Duration::from_secs(3),
        keep_alive_interval: Duration::from_secs(2),
        keep_alive_timeout: Duration::from_secs(5),
    };
    /// For connections between quorum members. They are short, so that an election does not wait for a dead host.
    pub const QUORUM: ConnectionTimeouts = ConnectionTimeouts {
        connect: Duration::from_secs(1),
        keep_alive_interval: Duration::from_secs(1),
        keep_alive_timeout: Duration::from_secs(2),
    };
}

/// Creates channels to one address. Cheap to clone. Each new connection resolves the host name again and tries all of
/// its addresses. A connection breaks when the name has moved to another server.
#[derive(Clone, Debug)]
pub struct Connector {
    address: Endpoint,
    tls: Option<InternalTls>,
    /// Empty if any controller or broker may answer.
    expected: Vec<Identity>,
    connect_timeout: Duration,
    grace_periods: GracePeriods,
    tcp: HttpConnector,
    http2: Http2,
    route: watch::Receiver<Route>,
}

impl Connector {
    /// Connects in plain text without `tls`, and always on a unix socket.
    pub fn new(
        address: Endpoint,
        tls: Option<InternalTls>,
        timeouts: ConnectionTimeouts,
    ) -> Result<Self, EndpointError> {
        let authority = match &address {
            Endpoint::Tcp(address) => address.to_string(),
            Endpoint::Unix(_) => "localhost".to_owned(),
        };
        let windows = FlowControlWindows::of_memory(memory_limit());
        let http2 = Http2::from_shared(format!("http://{authority}"))
            .map_err(|_| EndpointError(address.to_string()))?
            .connect_timeout(timeouts.connect)
            .max_frame_size(FRAME_BYTES_MAX)
            .initial_stream_window_size(windows.stream)
            .initial_connection_window_size(windows.connection)
            .http2_keep_alive_interval(timeouts.keep_alive_interval)
            .keep_alive_timeout(timeouts.keep_alive_timeout)
            .keep_alive_while_idle(true);
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(timeouts.connect));
        Ok(Connector {
            address,
            tls,
            expected: Vec::new(),
            connect_timeout: timeouts.connect,
            grace_periods: GracePeriods::default(),
            tcp,
            http2,
            route: watch::Sender::default().subscribe(),
        })
    }

    /// With TLS, connections fail unless the server's certificate contains one of these identities, also in a tunnel.
    pub fn expecting(self, identities: impl IntoIterator<Item = Identity>) -> Self {
        let expected = identities.into_iter().collect();
        Connector { expected, ..self }
    }

    /// Connections take this route, and break whenever it is set.
    pub fn with_route(self, route: watch::Receiver<Route>) -> Self {
        Connector { route, ..self }
    }

    /// Returns a channel that connects at the first call, and reconnects when the connection breaks.
    pub fn lazy(&self) -> Channel {
        self.http2.connect_with_connector_lazy(self.dialer())
    }

    /// Returns a connected channel.
    pub async fn connect(&self) -> Result<Channel, tonic::transport::Error> {
        self.http2.connect_with_connector(self.dialer()).await
    }

    fn dialer(
        &self,
    ) -> impl Service<Uri, Response = TokioIo<Box<dyn Socket>>, Error = BoxError, Future: Send> + Send + 'static
    {
        let this = self.clone();
        service_fn(move |_| this.clone().open_socket().map_ok(TokioIo::new))
    }

    /// Returns a connection without HTTP/2.
    pub async fn open_socket(mut self) -> Result<Box<dyn Socket>, BoxError> {
        let route = self.route.borrow_and_update().clone();
        let mut rerouted = Box::pin(rerouted(self.route.clone()));
        tokio::select! {
            socket = self.dial(route) => Ok(Box::new(BreakableSocket::new(socket?, rerouted))),
            error = &mut rerouted => Err(error.into()),
        }
    }

    async fn dial(&self, route: Route) -> Result<Box<dyn Socket>, BoxError> {
        let socket: Box<dyn Socket> = match (route, &self.address) {
            (Route::Closed, _) => {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the node answers no pings").into());
            }
            (Route::Tunnel(open), _) => Box::new(open().await?),
            (Route::Direct, Endpoint::Unix(path)) => Box::new(UnixSocket::connect(path).await?),
            (Route::Direct, Endpoint::Tcp(name)) => {
                let socket = self
                    .tcp
                    .clone()
                    .oneshot(self.http2.uri().clone())
                    .await?
                    .into_inner();
                let moved = host_moved(
                    name.clone(),
                    socket.peer_addr()?.ip(),
                    self.connect_timeout,
                    self.grace_periods.clone(),
                );
                Box::new(BreakableSocket::new(socket, moved))
            }
        };
        match (&self.tls, &self.address) {
            (Some(tls), Endpoint::Tcp(_)) => Ok(Box::new(
                tls.connect(socket, &self.address, &self.expected).await?,
            )),
            _ => Ok(socket),
        }
    }
}

/// A stream of bytes in both directions.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

#[cfg(test)]
mod tests {
    use http::Request;
    use strom_tasks::Shutdown;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;
    use tonic::body::Body;

    use super::*;
    use crate::{GrpcListener, Services};

    #[test]
    fn small_containers_have_small_windows() {
        let of = |mib: u64| FlowControlWindows::of_memory(mib << 20).connection / MIB;
        assert_eq!([64, 512, 1 << 20].map(of), [8, 32, 64]);
    }

    struct Server {
        stop: Shutdown,
        task: JoinHandle<()>,
    }

    impl Server {
        fn start(listener: GrpcListener) -> Self {
            let stop = Shutdown::new();
            let stopped = stop.clone();
            let task = tokio::spawn(async move {
                listener.serve(&Services::default(), None, stopped).await.unwrap();
            });
            Server { stop, task }
        }

        async fn end(self) {
            self.stop.trigger("the test ends it");
            self.task.await.unwrap();
        }
    }

    /// Whether the server responds. It has no services, so it returns an error status.
    async fn answers(channel: &mut Channel) -> bool {
        let request = Request::builder()
            .method("POST")
            .uri("/strom.v1.Nothing/Here")
            .body(Body::empty())
            .unwrap();
        match channel.ready().await {
            Ok(channel) => channel.call(request).await.is_ok(),
            Err(_) => false,
        }
    }

    #[tokio::test]
    async fn a_new_route_breaks_the_connection_and_applies_to_the_next_one() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let route = watch::Sender::new(Route::Direct);
        let connector = Connector::new(address, None, ConnectionTimeouts::SERVICES).unwrap();
        let connector = connector.with_route(route.subscribe());
        let mut socket = connector.clone().open_socket().await.unwrap();
        route.send_replace(Route::Closed);
        let broken = socket.read_u8().await.unwrap_err();
        assert_eq!(broken.kind(), io::ErrorKind::ConnectionAborted);
        assert!(connector.clone().open_socket().await.is_err());
        route.send_replace(Route::Direct);
        assert!(connector.open_socket().await.is_ok());
    }

    #[tokio::test]
    async fn every_kind_of_address_is_reached_also_after_a_server_restart() {
        let dir = tempfile::tempdir().unwrap();
        let port = TcpListener::bind("127.0.0.1:0")
            .await
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let socket = format!("unix://{}/s", dir.path().display());
        for (bound, called) in [
            (format!("127.0.0.1:{port}"), format!("localhost:{port}")),
            (format!("127.0.0.1:{port}"), format!("http://127.0.0.1:{port}")),
            (socket.clone(), socket),
        ] {
            let bound: Endpoint = bound.parse().unwrap();
            let connector =
                Connector::new(called.parse().unwrap(), None, ConnectionTimeouts::SERVICES).unwrap();
            assert!(connector.connect().await.is_err(), "{called}");
            let mut lazy = connector.lazy();
            assert!(!answers(&mut lazy).await, "{called}");
            for _ in 0..2 {
                let server = Server::start(GrpcListener::bind(&bound).await.unwrap());
                assert!(answers(&mut connector.connect().await.unwrap()).await, "{called}");
                let reached = async {
                    // The channel may not have noticed yet that its connection is broken.
                    while !answers(&mut lazy).await {
                        tokio::task::yield_now().await;
                    }
                };
                tokio::time::timeout(Duration::from_secs(20), reached)
                    .await
                    .expect(&called);
                server.end().await;
            }
        }
    }
}
