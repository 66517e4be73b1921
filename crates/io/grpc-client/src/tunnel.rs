//! Tunnels: connections whose bytes travel in a gRPC stream to a relay, which passes them on.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use strom_proto::v1::TunnelData;
use strom_proto::v1::links_client::LinksClient;
use strom_transport::{Connector, Route, Socket};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

const DATA_BYTES: usize = 64 * 1024;
pub const TUNNEL_MESSAGE_BYTES_MAX: usize = 2 * DATA_BYTES;
/// The number of messages that wait at each end. HTTP/2's windows limit the rest.
pub const TUNNEL_QUEUE: usize = 4;

/// Each connection to `endpoint` has its own connection to the relay, so a slow reader delays no other one.
pub(crate) fn through(relay: Connector, endpoint: String) -> Route {
    Route::Tunnel(Arc::new(move || Box::pin(open(relay.clone(), endpoint.clone()))))
}

async fn open(relay: Connector, endpoint: String) -> io::Result<DuplexStream> {
    let failed = |reason: String| io::Error::other(format!("cannot open a tunnel: {reason}"));
    let channel = relay.connect().await.map_err(|error| failed(error.to_string()))?;
    let mut stub = LinksClient::new(channel).max_decoding_message_size(TUNNEL_MESSAGE_BYTES_MAX);
    let (sender, requests) = mpsc::channel(TUNNEL_QUEUE);
    let first = TunnelData {
        endpoint,
        ..TunnelData::default()
    };
    sender.send(first).await.map_err(io::Error::other)?;
    let replies = stub.tunnel(ReceiverStream::new(requests)).await;
    let replies = replies.map_err(|status| failed(status.message().to_owned()))?;
    let (near, far) = duplex(DATA_BYTES * TUNNEL_QUEUE);
    tokio::spawn(carry_tunnel(Box::new(far), replies.into_inner(), sender));
    Ok(near)
}

/// Copies between a socket and a stream, until one of them ends.
pub async fn carry_tunnel(
    socket: Box<dyn Socket>,
    mut incoming: Streaming<TunnelData>,
    outgoing: mpsc::Sender<TunnelData>,
) {
    let (mut reader, mut writer) = split(socket);
    let receive = async {
        while let Ok(Some(message)) = incoming.message().await
            && writer.write_all(&message.data).await.is_ok()
            && writer.flush().await.is_ok()
        {}
    };
    let send = async {
        let mut buffer = BytesMut::new();
        loop {
            if buffer.capacity() < DATA_BYTES / 4 {
                buffer.reserve(DATA_BYTES);
            }
            let Ok(1..) = (&mut reader).take(DATA_BYTES as u64).read_buf(&mut buffer).await else {
                return;
            };
            let message = TunnelData {
                endpoint: String::new(),
                data: buffer.split().freeze(),
            };
            if outgoing.send(message).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = receive => {}
        () = send => {}
        // Otherwise, a socket that hangs would keep the tunnel open.
        () = outgoing.closed() => {}
    }
}
