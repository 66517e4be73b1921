//! The internal gRPC server of a process, on TCP or a unix socket.

use std::io;
use std::time::Duration;

use http::{Request, Response};
use strom_settings::memory_limit;
use strom_tasks::Shutdown;
use tokio::net::{TcpListener, UnixListener};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tower::Service;

use crate::connector::{FRAME_BYTES_MAX, FlowControlWindows};
use crate::guard::{CallerGuard, GuardedServices};
use crate::{Endpoint, Services, UnixSocket, bind};

const STREAMS_MAX: u32 = 1024;
const HEADER_LIST_BYTES_MAX: u32 = 16 * 1024;
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A bound listener.
#[derive(Debug)]
pub enum GrpcListener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl GrpcListener {
    /// Binds the address. Replaces a unix socket that a killed process left behind.
    #[expect(clippy::disallowed_methods, reason = "removes a socket")]
    pub async fn bind(endpoint: &Endpoint) -> io::Result<Self> {
        match endpoint {
            Endpoint::Tcp(address) => Ok(GrpcListener::Tcp(bind::bind(address).await?)),
            Endpoint::Unix(path) => {
                // No other process uses the socket, because this one holds the lock on the data directory.
                match std::fs::remove_file(path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
                Ok(GrpcListener::Unix(UnixListener::bind(path)?))
            }
        }
    }

    /// Serves until the shutdown, and then drops open streams. The guard, if there is one, checks TCP connections. A
    /// unix socket is protected by its file permissions.
    pub async fn serve(
        self,
        services: &Services,
        guard: Option<CallerGuard>,
        shutdown: Shutdown,
    ) -> Result<(), tonic::transport::Error> {
        let windows = FlowControlWindows::of_memory(memory_limit());
        let mut server = Server::builder()
            .max_frame_size(FRAME_BYTES_MAX)
            .initial_stream_window_size(windows.stream)
            .initial_connection_window_size(windows.connection)
            .max_concurrent_streams(STREAMS_MAX)
            .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
            .http2_keepalive_interval(Some(KEEP_ALIVE))
            .http2_keepalive_timeout(Some(KEEP_ALIVE));
        // Long-lived streams never end by themselves, so a graceful shutdown would wait forever.
        tokio::select! {
            () = shutdown.cancelled() => Ok(()),
            served = async {
                match (self, guard) {
                    (GrpcListener::Tcp(listener), Some(guard)) => {
                        let incoming = guard.incoming(listener);
                        let services = GuardedServices { guard, services: services.clone() };
                        server.add_routes(routes(services)).serve_with_incoming(incoming).await
                    }
                    (GrpcListener::Tcp(listener), None) => {
                        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
                        server.add_routes(routes(services.clone())).serve_with_incoming(incoming).await
                    }
                    (GrpcListener::Unix(listener), _) => {
                        let incoming = UnixListenerStream::new(listener).map(|socket| UnixSocket::new(socket?));
                        server.add_routes(routes(services.clone())).serve_with_incoming(incoming).await
                    }
                }
            } => served,
        }
    }
}

/// A router with one service for all paths.
fn routes<S>(service: S) -> Routes
where
    S: Service<Request<axum::body::Body>, Response = Response<Body>, Error = !>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    Routes::from(Routes::default().into_axum_router().fallback_service(service))
}
