//! A client that sends any request at any version, and arbitrary bytes.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::{Buf, Bytes};
use strom_kafka_codec::{FrameReader, Request, Response, decode_response_frame, encode_request_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

/// The time limit for a reply or a closed connection. It allows for debug builds on a busy machine.
const REPLY_MAX: Duration = Duration::from_secs(40);
const REPLY_BYTES_MAX: usize = 256 << 20;
const CLIENT_ID: &str = "raw";

/// One connection to a gateway.
pub struct RawClient {
    stream: TcpStream,
    frames: FrameReader,
    next_correlation: i32,
}

impl RawClient {
    pub async fn connect(address: &str) -> Self {
        Self::try_connect(address).await.expect("a listening gateway")
    }

    /// For a gateway that may have closed its ports, because no broker has answered for a while.
    pub async fn try_connect(address: &str) -> std::io::Result<Self> {
        let first = address.split(',').next().unwrap_or(address);
        TcpStream::connect(first).await.map(Self::over)
    }

    /// Connects from another local address.
    pub async fn connect_from(from: IpAddr, address: &str) -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(SocketAddr::from((from, 0))).expect("a local address");
        let to = address.parse().expect("an address");
        Self::over(socket.connect(to).await.expect("a listening gateway"))
    }

    /// Connects with a small receive buffer, so that a large reply stalls until it is read.
    pub async fn connect_narrow(address: &str) -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_recv_buffer_size(64 << 10).expect("a socket option");
        let to = address.parse().expect("an address");
        Self::over(socket.connect(to).await.expect("a listening gateway"))
    }

    /// Waits until the beginning of a reply has arrived, and does not read it.
    pub async fn wait_for_reply(&mut self) {
        self.stream.peek(&mut [0]).await.expect("an open connection");
    }

    fn over(stream: TcpStream) -> Self {
        stream.set_nodelay(true).expect("a socket option");
        RawClient {
            stream,
            frames: FrameReader::new(REPLY_BYTES_MAX),
            next_correlation: 1,
        }
    }

    /// Sends a request without waiting for its reply; returns its correlation id.
    pub async fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        let id = self.next_correlation;
        self.next_correlation += 1;
        let frame = encode_request_frame(id, version, Some(CLIENT_ID), request);
        let mut frame = frame.expect("a request that the version can carry");
        let bytes = frame.copy_to_bytes(frame.remaining());
        self.send_bytes(&bytes).await;
        id
    }

    /// Sends arbitrary bytes. It ignores a closed connection, which the next read reports.
    pub async fn send_bytes(&mut self, bytes: &[u8]) {
        let sent = timeout(REPLY_MAX, self.stream.write_all(bytes)).await;
        let _ = sent.expect("the server reads");
    }

    /// Returns the next reply frame without its length, or `None` if the server closed the connection.
    pub async fn frame(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = self.frames.next_frame().expect("a frame within bounds") {
                return Some(frame);
            }
            let read = self.stream.read_buf(self.frames.buffer_mut());
            match timeout(REPLY_MAX, read).await.expect("a reply in time") {
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }

    /// Returns the next correlation id and reply, which must match the request's type and version.
    pub async fn receive<R: Response>(&mut self, version: i16) -> (i32, R) {
        let reply = self.try_receive(version).await;
        reply.expect("a reply, not a closed connection")
    }

    async fn try_receive<R: Response>(&mut self, version: i16) -> Option<(i32, R)> {
        let decoded = decode_response_frame(self.frame().await?, version);
        Some(decoded.expect("a reply of the version asked for"))
    }

    /// Sends a request and waits for its reply. No other request may be in flight.
    pub async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let response = self.try_call(version, request).await;
        response.expect("a reply, not a closed connection")
    }

    /// Like [`call`](Self::call), but returns `None` if the server closes the connection.
    pub async fn try_call<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        let sent = self.send(version, request).await;
        let (answered, response) = self.try_receive(version).await?;
        assert_eq!(answered, sent, "the correlation id");
        Some(response)
    }

    /// Waits until the server has closed the connection.
    ///
    /// # Panics
    ///
    /// Panics if the server replies or keeps the connection open.
    pub async fn expect_close(&mut self) {
        let frame = self.frame().await;
        assert_eq!(frame, None, "a reply instead of a closed connection");
    }

    /// Returns the next reply, or `None` if the connection closes first.
    ///
    /// # Panics
    ///
    /// Panics if neither happens within `limit`.
    pub async fn answer_within(&mut self, limit: Duration) -> Option<Bytes> {
        let answer = timeout(limit, self.frame()).await;
        answer.unwrap_or_else(|_| panic!("neither a reply nor a closed connection within {limit:?}"))
    }

    /// Sends bytes and returns `false` if the server does not accept all of them within `limit`.
    pub async fn send_within(&mut self, limit: Duration, bytes: &[u8]) -> bool {
        matches!(timeout(limit, self.stream.write_all(bytes)).await, Ok(Ok(())))
    }

    /// Closes the connection with a TCP reset.
    pub fn reset(self) {
        self.stream.set_zero_linger().expect("a socket option");
    }

    /// Shuts down the sending half of the connection.
    pub async fn hang_up(&mut self) {
        // The server may have closed the connection already.
        let _ = self.stream.shutdown().await;
    }
}
