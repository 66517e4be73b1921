//! How connections reach their server: directly, through a tunnel, or not at all.

use std::fmt;
use std::future::pending;
use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::io::DuplexStream;
use tokio::sync::watch;

/// Returns a new stream of bytes to the server.
pub type OpenTunnel = Arc<dyn Fn() -> BoxFuture<'static, io::Result<DuplexStream>> + Send + Sync>;

#[derive(Clone, Default)]
pub enum Route {
    #[default]
    Direct,
    Tunnel(OpenTunnel),
    /// The server is known to be silent, so calls fail at once.
    Closed,
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Route::Direct => "Direct",
            Route::Tunnel(_) => "Tunnel",
            Route::Closed => "Closed",
        })
    }
}

/// Returns when a route is set, even the same one.
pub(crate) async fn rerouted(mut route: watch::Receiver<Route>) -> io::Error {
    if route.changed().await.is_err() {
        pending::<()>().await;
    }
    io::Error::new(
        io::ErrorKind::ConnectionAborted,
        "the link to this node has failed",
    )
}
