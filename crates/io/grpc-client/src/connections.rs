//! The open connections by address. Connections to addresses that no node has any more are closed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_types::Identity;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::EndpointError;
use crate::unary_calls::{CallSlot, UnaryConnections};

/// How long an address without a node is kept after its last call. The metadata may not list a new node yet.
const UNUSED_MAX: Duration = Duration::from_secs(10 * 60);

/// Each purpose has its own connection, so that streams do not wait for those with another purpose. The numbers
/// distinguish the connections of one kind.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Purpose {
    /// Needed because a combined node offers its other roles at the same address.
    Controller,
    Data,
    Produce(usize),
    Tail(usize),
    /// Lagging consumers and share groups, whose large replies must not delay those for other consumers.
    Backlog(usize),
    Replication(usize),
}

#[derive(Default)]
pub(crate) struct Connections {
    /// The addresses of nodes in the metadata.
    nodes: BTreeSet<String>,
    by_address: BTreeMap<String, AddressConnections>,
}

/// By the identity that the server must have. An address can pass to another broker, and a connection is verified only for one.
struct AddressConnections {
    last_call: Instant,
    channels: BTreeMap<(Identity, Purpose), Channel>,
    unary: BTreeMap<Option<Identity>, UnaryConnections>,
}

impl Connections {
    /// Sets the current addresses of nodes.
    pub(crate) fn follow(&mut self, nodes: BTreeSet<String>) {
        self.nodes = nodes;
    }

    /// Returns the connection for a purpose, for a call that begins `now`.
    pub(crate) fn channel(
        &mut self,
        now: Instant,
        address: &str,
        server: Identity,
        purpose: Purpose,
        connect: impl FnOnce() -> Result<Channel, EndpointError>,
    ) -> Result<Channel, EndpointError> {
        let channels = &mut self.address(now, address).channels;
        if let Some(channel) = channels.get(&(server, purpose)) {
            return Ok(channel.clone());
        }
        let channel = connect()?;
        channels.insert((server, purpose), channel.clone());
        Ok(channel)
    }

    /// Returns a connection with a free slot for a unary call that begins `now`.
    pub(crate) fn unary(
        &mut self,
        now: Instant,
        address: &str,
        server: Option<Identity>,
        connect: impl FnOnce() -> Result<Channel, EndpointError>,
    ) -> Result<(Channel, CallSlot), EndpointError> {
        let unary = &mut self.address(now, address).unary;
        unary.entry(server).or_default().slot(connect)
    }

    /// Each new address removes the unused ones, so that nodes with changing addresses do not leave entries behind.
    /// Calls in flight are not affected, since a connection closes only after its last call.
    fn address(&mut self, now: Instant, address: &str) -> &mut AddressConnections {
        if !self.by_address.contains_key(address) {
            let nodes = &self.nodes;
            self.by_address.retain(|address, to| {
                nodes.contains(address) || now.duration_since(to.last_call) < UNUSED_MAX
            });
        }
        let to = self
            .by_address
            .entry(address.to_owned())
            .or_insert_with(|| AddressConnections {
                last_call: now,
                channels: BTreeMap::new(),
                unary: BTreeMap::new(),
            });
        to.last_call = now;
        to
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use strom_proto::splice::{self, Payload, SplicedMessage, SplicedMethods, SplicedServer};
    use strom_proto::v1::{ProduceHead, ProduceReplyHead};
    use strom_types::BrokerId;
    use tokio::net::TcpListener;
    use tokio::sync::watch;
    use tokio::time::timeout;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::body::Body;
    use tonic::metadata::MetadataMap;
    use tonic::transport::{Endpoint, Server};

    use super::*;
    use crate::Transport;

    const BROKER: Identity = Identity::Broker(BrokerId(1));

    fn lazy() -> Result<Channel, EndpointError> {
        Ok(Endpoint::from_static("http://127.0.0.1:1").connect_lazy())
    }

    #[tokio::test]
    async fn addresses_without_a_node_are_forgotten() {
        let mut connections = Connections::default();
        let mut now = Instant::now();
        for restart in 0..1000 {
            let broker = format!("10.0.0.{restart}:7072");
            connections.follow(["idle:7072".to_owned(), broker.clone()].into());
            connections
                .channel(now, &broker, BROKER, Purpose::Backlog(0), lazy)
                .unwrap();
            drop(connections.unary(now, &broker, Some(BROKER), lazy).unwrap());
            if restart == 0 {
                connections
                    .channel(now, "idle:7072", BROKER, Purpose::Data, lazy)
                    .unwrap();
            }
            now += UNUSED_MAX / 2;
        }
        let kept: Vec<_> = connections.by_address.keys().map(String::as_str).collect();
        assert_eq!(kept, ["10.0.0.998:7072", "10.0.0.999:7072", "idle:7072"]);
    }

    /// Answers each stream when the test sets `answer`.
    #[derive(Clone)]
    struct SlowBroker {
        answer: watch::Sender<bool>,
    }

    impl SplicedMethods for SlowBroker {
        const NAME: &'static str = "strom.v1.BrokerData";

        fn call(&self, _: &str, request: http::Request<Body>) -> Option<http::Response<Body>> {
            let (sender, body) = splice::channel::<ProduceReplyHead>(1024);
            let mut answer = self.answer.subscribe();
            tokio::spawn(async move {
                let _request = request;
                if answer.wait_for(|answer| *answer).await.is_ok() {
                    let reply = SplicedMessage::new(ProduceReplyHead::default(), Payload::from(Bytes::new()));
                    sender.send(reply).await.ok();
                }
            });
            Some(splice::respond(body))
        }
    }

    #[tokio::test]
    async fn a_call_in_flight_outlives_its_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let slow = SlowBroker {
            answer: watch::Sender::new(false),
        };
        let server = Server::builder().add_service(SplicedServer(slow.clone()));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

        let mut connections = Connections::default();
        let now = Instant::now();
        let connect = || {
            Ok(Endpoint::try_from(format!("http://{address}"))
                .unwrap()
                .connect_lazy())
        };
        let channel = connections.channel(now, &address, BROKER, Purpose::Data, connect);
        let transport = Transport::Remote(channel.unwrap(), None);
        let (requests, body) = splice::channel::<ProduceHead>(1024);
        let path = "/strom.v1.BrokerData/Produce";
        let open = splice::open(transport, path, MetadataMap::new(), body, 1024);
        let mut replies = open.await.unwrap();

        connections
            .channel(now + UNUSED_MAX, "new:1", BROKER, Purpose::Data, lazy)
            .unwrap();
        assert!(!connections.by_address.contains_key(&address));
        slow.answer.send_replace(true);
        let reply: Result<Option<Result<SplicedMessage<ProduceReplyHead>, _>>, _> =
            timeout(Duration::from_secs(20), replies.next()).await;
        assert!(matches!(reply, Ok(Some(Ok(_)))), "the reply arrives");
        drop(requests);
    }
}
