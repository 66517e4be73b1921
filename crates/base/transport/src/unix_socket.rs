//! A unix socket for HTTP/2 between two processes, with few wake-ups and system calls.

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustix::io::Errno;
use rustix::net::Shutdown;
use rustix::net::sockopt::set_socket_send_buffer_size;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::pipe::{Receiver, Sender};
use tonic::transport::server::Connected;

/// HTTP/2 reads 8 KiB at a time, but a batch of records is often larger. Larger reads bypass the buffer.
const READ_AHEAD_BYTES: usize = 32 * 1024;
/// The kernel doubles this value, if `net.core.wmem_max` allows it. With the default of 208 KiB in total, a batch of 1
/// MB needs five round trips.
const SEND_BUFFER_BYTES: usize = 512 * 1024;

/// A connected socket.
///
/// The kernel wakes a task that waits to write to a unix socket each time the other side has read something. tokio's
/// `UnixStream` always waits for that, so each sent message causes one more wake-up of the sender. tokio's types for
/// pipes wait for only one direction.
pub struct UnixSocket {
    reading: BufReader<Receiver>,
    /// Set while the other side's buffer is full.
    writing: Option<Sender>,
    /// The file descriptor for writing at other times. It is reserved, because the process may have no free descriptors
    /// later.
    spare: Option<OwnedFd>,
}

impl UnixSocket {
    pub async fn connect(path: &Path) -> io::Result<Self> {
        Self::new(UnixStream::connect(path).await?)
    }

    pub(crate) fn new(stream: UnixStream) -> io::Result<Self> {
        let socket = OwnedFd::from(stream.into_std()?);
        set_socket_send_buffer_size(&socket, SEND_BUFFER_BYTES)?;
        let spare = Some(socket.try_clone()?);
        let socket = Receiver::from_owned_fd_unchecked(socket)?;
        Ok(UnixSocket {
            reading: BufReader::with_capacity(READ_AHEAD_BYTES, socket),
            writing: None,
            spare,
        })
    }
}

impl AsyncRead for UnixSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reading).poll_read(cx, buffer)
    }
}

impl AsyncWrite for UnixSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            if let Some(writing) = &mut self.writing {
                let written = ready!(Pin::new(writing).poll_write_vectored(cx, slices))?;
                if written == slices.iter().map(|slice| slice.len()).sum::<usize>() {
                    self.spare = self.writing.take().map(Sender::into_nonblocking_fd).transpose()?;
                }
                return Poll::Ready(Ok(written));
            }
            match rustix::io::writev(self.reading.get_ref(), slices) {
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => {
                    let spare = self.spare.take().ok_or(ErrorKind::BrokenPipe)?;
                    self.writing = Some(Sender::from_owned_fd_unchecked(spare)?);
                }
                written => return Poll::Ready(written.map_err(io::Error::from)),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(rustix::net::shutdown(self.reading.get_ref(), Shutdown::Write).map_err(io::Error::from))
    }
}

impl Connected for UnixSocket {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::thread::sleep;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::runtime::{Builder, Handle};

    use super::*;

    fn pair() -> (UnixSocket, UnixSocket) {
        let (one, other) = UnixStream::pair().unwrap();
        (UnixSocket::new(one).unwrap(), UnixSocket::new(other).unwrap())
    }

    #[tokio::test]
    async fn data_that_exceeds_the_buffer_arrives_completely() {
        let (mut one, mut other) = pair();
        let sent: Vec<u8> = (0..5_000_000_u32).map(|at| (at / 7) as u8).collect();
        let expected = sent.clone();
        let sender = tokio::spawn(async move {
            for piece in sent.chunks(1_234_567) {
                one.write_all(piece).await.unwrap();
            }
            one.write_all(b"end").await.unwrap();
            assert!(one.writing.is_none());
            one.shutdown().await.unwrap();
            one
        });
        let mut received = Vec::new();
        other.read_to_end(&mut received).await.unwrap();
        assert!(received.strip_suffix(b"end") == Some(expected.as_slice()));
        let mut one = sender.await.unwrap();
        other.write_all(b"reply").await.unwrap();
        drop(other);
        let mut reply = String::new();
        one.read_to_string(&mut reply).await.unwrap();
        assert_eq!(reply, "reply");
        assert_eq!(
            one.write_all(b"late").await.unwrap_err().kind(),
            io::ErrorKind::BrokenPipe
        );
    }

    #[test]
    fn reads_of_the_other_side_wake_no_task() {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let (one, mut other) = std::os::unix::net::UnixStream::pair().unwrap();
        one.set_nonblocking(true).unwrap();
        let (written, is_written) = std::sync::mpsc::channel();
        runtime.spawn(async move {
            let mut one = UnixSocket::new(UnixStream::from_std(one).unwrap()).unwrap();
            one.write_all(b"message").await.unwrap();
            written
                .send(Handle::current().metrics().worker_park_count(0))
                .unwrap();
            one.read_u8().await
        });
        let before_reading = is_written.recv().unwrap();
        let wake_ups = || runtime.metrics().worker_park_count(0);
        let settled = || {
            let before = wake_ups();
            sleep(Duration::from_millis(200));
            (before > before_reading && before == wake_ups()).then_some(before)
        };
        let before = (0..300)
            .find_map(|_| settled())
            .expect("the runtime becomes idle");
        other.read_exact(&mut [0; 7]).unwrap();
        sleep(Duration::from_millis(100));
        assert_eq!(wake_ups(), before);
    }
}
