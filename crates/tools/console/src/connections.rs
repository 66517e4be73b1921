//! Accepts connections with or without TLS, and limits them because the console of a broker shares the broker's file
//! descriptors.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::serve::Listener;
use strom_transport::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep};

use crate::tls::ConsoleTls;

/// This includes those in their TLS handshake. Further connections are accepted when one of these closes.
const CONNECTIONS_MAX: usize = 500;
/// Time without traffic after which a connection is closed. Live views send keep-alives more often than that.
const IDLE_MAX: Duration = Duration::from_secs(60);

pub(crate) struct Connections {
    listener: TcpListener,
    permits: Arc<Semaphore>,
    tls: Option<ConsoleTls>,
    handshakes: JoinSet<io::Result<(Connection, SocketAddr)>>,
}

impl Connections {
    pub(crate) fn new(listener: TcpListener, tls: Option<ConsoleTls>) -> Self {
        Connections {
            listener,
            permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            tls,
            handshakes: JoinSet::new(),
        }
    }
}

impl Listener for Connections {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            let admitted = async {
                let permit = Arc::clone(&self.permits).acquire_owned().await.ok();
                (Listener::accept(&mut self.listener).await, permit)
            };
            tokio::select! {
                ((socket, address), permit) = admitted => {
                    let Some(tls) = self.tls.clone() else {
                        return (Connection::new(socket, permit), address);
                    };
                    self.handshakes.spawn(async move {
                        Ok((Connection::new(tls.accept(socket).await?, permit), address))
                    });
                }
                Some(joined) = self.handshakes.join_next() => match joined.map_err(io::Error::other).flatten() {
                    Ok(connection) => return connection,
                    Err(error) => tracing::debug!(%error, "a TLS handshake with the console has failed"),
                },
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

pub(crate) struct Connection {
    stream: Box<dyn Socket>,
    idle: Pin<Box<Sleep>>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Connection {
    fn new(stream: impl Socket + 'static, permit: Option<OwnedSemaphorePermit>) -> Self {
        Connection {
            stream: Box::new(stream),
            idle: Box::pin(sleep(IDLE_MAX)),
            _permit: permit,
        }
    }

    fn reset_idle_timer(&mut self) {
        self.idle.set(sleep(IDLE_MAX));
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = pin!(&mut self.stream).poll_read(context, buffer) {
            self.reset_idle_timer();
            return Poll::Ready(read);
        }
        ready!(self.idle.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(pin!(&mut self.stream).poll_write(context, bytes));
        self.reset_idle_timer();
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpStream;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_is_closed_and_frees_its_permit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut connections = Connections {
            permits: Arc::new(Semaphore::new(1)),
            ..Connections::new(listener, None)
        };
        let _idle = TcpStream::connect(address).await.unwrap();
        let (mut first, _) = Listener::accept(&mut connections).await;
        let early = timeout(IDLE_MAX - Duration::from_secs(1), first.read_u8());
        assert!(early.await.is_err(), "the connection may be idle for a while");
        let error = first.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        let _next = TcpStream::connect(address).await.unwrap();
        let next = Listener::accept(&mut connections);
        assert!(futures::poll!(pin!(next)).is_pending(), "no permit is free yet");
        drop(first);
        Listener::accept(&mut connections).await;
    }
}
