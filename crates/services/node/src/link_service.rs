//! `strom.v1.Links`: answers the pings for all roles of the process, and relays tunnels.

use std::pin::Pin;
use std::sync::Arc;

use strom_controller::ControllerPings;
use strom_grpc_client::{ControllerLinks, Peers, TUNNEL_MESSAGE_BYTES_MAX, TUNNEL_QUEUE, carry_tunnel};
use strom_proto::v1;
use strom_proto::v1::links_server::{Links, LinksServer};
use strom_transport::{ConnectionTimeouts, Connector};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

pub(crate) const SERVICES: &[&str] = &["strom.v1.Links"];
/// A bypassed link needs about five.
const TUNNELS_MAX: usize = 4096;

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

pub(crate) struct LinkService {
    peers: Peers,
    tunnels: Arc<Semaphore>,
}

impl LinkService {
    pub(crate) fn routes(peers: Peers) -> Routes {
        let tunnels = Arc::new(Semaphore::new(TUNNELS_MAX));
        let server = LinksServer::new(LinkService { peers, tunnels });
        Routes::new(server.max_decoding_message_size(TUNNEL_MESSAGE_BYTES_MAX))
    }
}

#[tonic::async_trait]
impl Links for LinkService {
    type PingStream = Replies<v1::PingReply>;
    type TunnelStream = Replies<v1::TunnelData>;

    async fn ping(
        &self,
        pings: Request<Streaming<v1::PingRequest>>,
    ) -> Result<Response<Self::PingStream>, Status> {
        let peers = self.peers.clone();
        let replies = pings
            .into_inner()
            .map(move |ping| Ok(peers.links().answer(ping?)));
        Ok(Response::new(Box::pin(replies)))
    }

    async fn tunnel(
        &self,
        request: Request<Streaming<v1::TunnelData>>,
    ) -> Result<Response<Self::TunnelStream>, Status> {
        let permit = self.tunnels.clone().try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted("the relay has too many tunnels"))?;
        let mut incoming = request.into_inner();
        let timeouts = ConnectionTimeouts::SERVICES;
        let first = timeout(timeouts.connect, incoming.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("the tunnel names no endpoint"))??;
        let endpoint = first.map(|first| first.endpoint).unwrap_or_default();
        let address = self.peers.links().relay_target(&endpoint);
        let connector = address.and_then(|address| Connector::new(address, None, timeouts).ok());
        let connector =
            connector.ok_or_else(|| Status::not_found("the relay knows no node at this address"))?;
        let socket = connector.open_socket().await;
        let socket =
            socket.map_err(|error| Status::unavailable(format!("the relay cannot connect: {error}")))?;
        let (outgoing, replies) = mpsc::channel(TUNNEL_QUEUE);
        tokio::spawn(async move {
            carry_tunnel(socket, incoming, outgoing).await;
            drop(permit);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(replies).map(Ok))))
    }
}

pub(crate) struct LocalController(pub(crate) ControllerPings);

impl ControllerLinks for LocalController {
    fn answer(&self) -> v1::ControllerPingReply {
        self.0.answer()
    }

    fn is_controller(&self, endpoint: &str) -> bool {
        self.0.is_controller(endpoint)
    }
}
