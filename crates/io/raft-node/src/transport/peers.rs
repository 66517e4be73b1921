//! The peers of the gRPC transport. Each has a queue, and a task that keeps a stream to it open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use strom_proto::v1::RaftEnvelope;
use strom_proto::v1::raft_client::RaftClient;
use strom_transport::Connector;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use crate::error::PeerUnreachable;
use crate::identity::RaftId;
use crate::inbox::DeliveryReporter;

pub(super) const ENVELOPE_BYTES_MAX: usize = 16 << 20;
const QUEUE_ENVELOPES: usize = 256;
const QUEUE_BYTES_MAX: usize = 8 << 20;
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// All addresses of one peer.
pub(super) struct Addresses {
    pub(super) endpoints: Vec<String>,
    pub(super) connectors: Arc<[Connector]>,
}

struct Peer {
    addresses: Addresses,
    queue: mpsc::Sender<RaftEnvelope>,
    /// The other end of the queue, until the transport is attached.
    unsent: Option<mpsc::Receiver<RaftEnvelope>>,
    link: Arc<Link>,
}

/// The state of a peer's connection, shared with the raft thread.
#[derive(Default)]
struct Link {
    connected: AtomicBool,
    queued_bytes: AtomicUsize,
    /// The index of the address at which the peer responded last.
    address: AtomicUsize,
}

#[derive(Default)]
pub(super) struct Peers {
    reporter: Option<DeliveryReporter>,
    table: BTreeMap<RaftId, Peer>,
    tasks: JoinSet<()>,
}

impl Peers {
    /// Replaces the peers. A peer whose addresses are unchanged keeps its stream.
    pub(super) fn replace(&mut self, peers: BTreeMap<RaftId, Addresses>, runtime: &Handle) {
        // A sender ends once its queue is dropped.
        self.table.retain(|id, peer| {
            let new = peers.get(id);
            new.is_some_and(|new| new.endpoints == peer.addresses.endpoints)
        });
        for (id, addresses) in peers {
            self.table.entry(id).or_insert_with(|| Peer::new(addresses));
        }
        self.start(runtime);
    }

    pub(super) fn attach(&mut self, reporter: DeliveryReporter, runtime: &Handle) {
        self.reporter = Some(reporter);
        self.start(runtime);
    }

    /// Starts the senders of new peers, once the transport is attached.
    fn start(&mut self, runtime: &Handle) {
        let Some(reporter) = &self.reporter else { return };
        for (id, peer) in &mut self.table {
            if let Some(queue) = peer.unsent.take() {
                let sender = PeerSender {
                    id: *id,
                    connectors: peer.addresses.connectors.clone(),
                    link: peer.link.clone(),
                    reporter: reporter.clone(),
                };
                self.tasks.spawn_on(sender.run(queue), runtime);
            }
        }
        while self.tasks.try_join_next().is_some() {}
    }

    pub(super) fn send(&self, to: RaftId, envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        self.table.get(&to).ok_or(PeerUnreachable)?.send(envelope)
    }

    /// Runs `task` until it ends or the transport is dropped.
    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        self.tasks.spawn_on(task, runtime);
    }

    /// Connects to the address at which the peer responded last.
    pub(super) fn connector(&self, to: RaftId) -> Option<Connector> {
        let peer = self.table.get(&to)?;
        let address = peer.link.address.load(Ordering::Acquire);
        peer.addresses.connectors.get(address).cloned()
    }
}

impl Peer {
    fn new(addresses: Addresses) -> Self {
        let (queue, unsent) = mpsc::channel(QUEUE_ENVELOPES);
        Peer {
            addresses,
            queue,
            unsent: Some(unsent),
            link: Arc::default(),
        }
    }

    fn send(&self, envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        // Messages do not wait for a connection. They would be stale by then, and raft resends what matters.
        if !self.link.connected.load(Ordering::Acquire) {
            return Err(PeerUnreachable);
        }
        let bytes = message_bytes(&envelope);
        if self.link.queued_bytes.fetch_add(bytes, Ordering::AcqRel) + bytes <= QUEUE_BYTES_MAX
            && self.queue.try_send(envelope).is_ok()
        {
            return Ok(());
        }
        self.link.queued_bytes.fetch_sub(bytes, Ordering::AcqRel);
        Err(PeerUnreachable)
    }
}

fn message_bytes(envelope: &RaftEnvelope) -> usize {
    envelope.messages.iter().map(Bytes::len).sum()
}

/// Keeps one stream to a peer alive.
struct PeerSender {
    id: RaftId,
    connectors: Arc<[Connector]>,
    link: Arc<Link>,
    reporter: DeliveryReporter,
}

impl PeerSender {
    async fn run(self, mut queue: mpsc::Receiver<RaftEnvelope>) {
        let mut backoff = BACKOFF_MIN;
        let mut refused = None;
        let mut addresses = (0..self.connectors.len()).cycle();
        while !queue.is_closed() {
            let Some(address) = addresses.next() else { return };
            let Some(connector) = self.connectors.get(address) else {
                return;
            };
            if let Ok(channel) = connector.connect().await {
                self.link.address.store(address, Ordering::Release);
                backoff = BACKOFF_MIN;
                self.link.connected.store(true, Ordering::Release);
                let outcome = self.pump(channel, &mut queue).await;
                self.link.connected.store(false, Ordering::Release);
                self.drain(&mut queue);
                self.reporter.unreachable(self.id);
                match outcome {
                    Ok(()) => return,
                    Err(status) => self.log_refusal(&status, &mut refused),
                }
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Forwards the queue until the stream breaks. Returns `Ok` if the transport was dropped.
    async fn pump(&self, channel: Channel, queue: &mut mpsc::Receiver<RaftEnvelope>) -> Result<(), Status> {
        let mut client = RaftClient::new(channel).max_encoding_message_size(ENVELOPE_BYTES_MAX);
        let (feed, stream) = mpsc::channel(1);
        let call = client.send(ReceiverStream::new(stream));
        tokio::pin!(call);
        loop {
            tokio::select! {
                biased;
                ended = &mut call => return Err(ended.err().unwrap_or_else(|| Status::unavailable("stream ended"))),
                envelope = queue.recv() => {
                    let Some(envelope) = envelope else { return Ok(()) };
                    self.link.queued_bytes.fetch_sub(message_bytes(&envelope), Ordering::AcqRel);
                    // The call is also polled while the feed is full, so that a broken stream cannot block this task.
                    tokio::select! {
                        biased;
                        ended = &mut call => {
                            return Err(ended.err().unwrap_or_else(|| Status::unavailable("stream ended")));
                        }
                        sent = feed.send(envelope) => if sent.is_err() {
                            return Err(Status::unavailable("stream closed"));
                        },
                    }
                }
            }
        }
    }

    fn drain(&self, queue: &mut mpsc::Receiver<RaftEnvelope>) {
        while let Ok(envelope) = queue.try_recv() {
            self.link
                .queued_bytes
                .fetch_sub(message_bytes(&envelope), Ordering::AcqRel);
        }
    }

    /// A peer of another cluster refuses every attempt. This is logged once.
    fn log_refusal(&self, status: &Status, last: &mut Option<tonic::Code>) {
        if status.code() == tonic::Code::FailedPrecondition && *last != Some(status.code()) {
            tracing::error!(peer = ?self.id, reason = status.message(), "a raft peer refuses this node");
        }
        *last = Some(status.code());
    }
}
