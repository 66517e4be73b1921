//! Protects an internal TCP listener with mutual TLS, and checks the caller's role for each method.

use std::future::Future;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use futures::stream::unfold;
use http::{Request, Response};
use strom_types::Role;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::Connected;
use tower::Service;
use tracing::warn;

use crate::caller::{Caller, RefusalReason};
use crate::{InternalTls, Services};

const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// Limit on concurrent handshakes. Further connections wait in the listen queue.
const HANDSHAKES_MAX: usize = 512;
/// Pause after a failed accept, for example because the process has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Decides which callers a listener accepts and which methods they may call.
#[derive(Clone)]
pub struct CallerGuard {
    tls: InternalTls,
    callers: fn(&str) -> &'static [Role],
}

impl CallerGuard {
    /// `callers` returns the roles that may call the method at a path.
    pub fn new(tls: InternalTls, callers: fn(&str) -> &'static [Role]) -> Self {
        CallerGuard { tls, callers }
    }

    /// The connections whose handshake succeeded.
    pub(crate) fn incoming(
        &self,
        listener: TcpListener,
    ) -> impl Stream<Item = io::Result<CertifiedConnection>> + use<> {
        let state = (self.clone(), listener, JoinSet::new());
        unfold(state, |(guard, listener, mut handshakes)| async move {
            loop {
                tokio::select! {
                    accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => match accepted {
                        Ok((socket, address)) => {
                            handshakes.spawn(guard.clone().handshake(socket, address));
                        }
                        Err(error) => {
                            warn!(%error, "cannot accept a connection of another service");
                            sleep(ACCEPT_PAUSE).await;
                        }
                    },
                    Some(done) = handshakes.join_next() => if let Ok(Some(connection)) = done {
                        return Some((Ok(connection), (guard, listener, handshakes)));
                    },
                }
            }
        })
    }

    async fn handshake(self, socket: TcpStream, address: SocketAddr) -> Option<CertifiedConnection> {
        let refusals = self.tls.refusals();
        let reason = match timeout(HANDSHAKE_MAX, self.tls.accept(socket)).await {
            Ok(Ok((stream, identities))) if !identities.is_empty() => {
                let caller = Caller::certified(identities, address, refusals.clone());
                return Some(CertifiedConnection { stream, caller });
            }
            Ok(Ok(_)) => {
                refusals.record(RefusalReason::Identity, address, "the certificate names no role");
                return None;
            }
            // The caller only probed the port, or has stopped.
            Ok(Err(error))
                if matches!(
                    error.kind(),
                    ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
                ) =>
            {
                return None;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no TLS handshake in time".to_owned(),
        };
        refusals.record(RefusalReason::Handshake, address, &reason);
        None
    }
}

/// A connection whose client has shown a valid certificate.
pub(crate) struct CertifiedConnection {
    stream: TlsStream<TcpStream>,
    caller: Caller,
}

impl Connected for CertifiedConnection {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for CertifiedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for CertifiedConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

/// Services that check the role of each caller.
#[derive(Clone)]
pub(crate) struct GuardedServices {
    pub(crate) guard: CallerGuard,
    pub(crate) services: Services,
}

impl<B> Service<Request<B>> for GuardedServices
where
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    type Response = Response<Body>;
    type Error = !;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, !>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let caller = Caller::of(request.extensions());
        let path = request.uri().path();
        let checked = if caller.is_certified() {
            caller.check_role((self.guard.callers)(path), &path)
        } else {
            Err(Status::unauthenticated("the caller has no certificate"))
        };
        match checked {
            Ok(()) => self.services.call(request),
            Err(status) => Box::pin(std::future::ready(Ok(status.into_http()))),
        }
    }
}
